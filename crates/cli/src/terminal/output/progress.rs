//! Progress bars on standard error, for terminals only.

use std::time::Duration;

use indicatif::{ProgressBar, ProgressDrawTarget, ProgressStyle};
use phalanx_formats::escape::escape_line;

/// Redraws of the bar per second.
const DRAWS_PER_SECOND: u8 = 8;
/// Time between two steps of the spinner, even when nothing else changes.
const TICK: Duration = Duration::from_millis(120);

/// Creates a bar up to `total`, or a counter if the total is unknown. It is hidden when standard error is not
/// a terminal.
pub fn bar(total: Option<u64>, what: &str) -> ProgressBar {
    let target = ProgressDrawTarget::stderr_with_hz(DRAWS_PER_SECOND);
    let (bar, template) = match total {
        Some(total) => (
            ProgressBar::with_draw_target(Some(total), target),
            "{msg} {bar:32} {human_pos} of {human_len}, {per_sec}, {eta} left",
        ),
        None => {
            (ProgressBar::with_draw_target(None, target), "{spinner} {msg} {human_pos}, {per_sec}, {elapsed}")
        }
    };
    let style = ProgressStyle::with_template(template).unwrap_or_else(|_| ProgressStyle::default_bar());
    bar.set_style(style);
    bar.set_message(escape_line(what));
    bar.enable_steady_tick(TICK);
    bar
}
