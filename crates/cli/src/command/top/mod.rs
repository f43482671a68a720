//! `phalanx top`: a live view of message rates, leaders, queue depths and replication lag.

mod sample;
mod screen;
mod terminal;

use std::time::Duration;

use phalanx_client::QueueStatsReader;

use crate::args::{CommonArgs, TopArgs};
use crate::command::connect;
use crate::terminal::output::{self, Failure, Outcome};

use sample::Sample;
use screen::Screen;

/// Shortest time between two updates.
const INTERVAL_MIN: Duration = Duration::from_millis(200);
/// Width of the screen when it is printed as text, columns.
const TEXT_WIDTH: u16 = 110;

/// Runs `phalanx top`.
pub async fn run(args: TopArgs, common: &CommonArgs) -> Outcome {
    let admin = connect(common).await?.admin();
    let interval = Duration::from_millis(args.interval).max(INTERVAL_MIN);
    if args.once {
        let reader = QueueStatsReader::default();
        let before = Sample::take(&admin, &reader, args.sort, args.internal).await?;
        tokio::time::sleep(interval).await;
        let screen = Screen::of(
            Some(&before),
            &Sample::take(&admin, &reader, args.sort, args.internal).await?,
            args.sort,
        );
        return output::show(common.output, &screen, || screen.text(TEXT_WIDTH));
    }
    if !output::is_terminal() {
        return Err(Failure::usage(
            "standard output is not a terminal: `phalanx top --once` prints one screen",
        ));
    }
    terminal::run(&admin, interval, args.sort, args.internal).await
}
