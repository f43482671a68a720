//! `jepsen standby`.

use std::path::PathBuf;
use std::time::Duration;

use clap::{Args, ValueEnum};

use super::run::{fresh_seed, results_dir};
use super::say;
use crate::check::Verdict;
use crate::regions::{Settings, outage, speed};

#[derive(Args)]
pub struct StandbyArgs {
    #[arg(value_enum, default_value = "outage")]
    part: Part,
    /// Seconds of the outage, or of each kind of sends. Default: 600, or 5.
    #[arg(long, value_parser = clap::value_parser!(u64).range(1..=86_400))]
    time: Option<u64>,
    /// Messages a second.
    #[arg(long, default_value_t = 200, value_parser = clap::value_parser!(u32).range(1..=10_000))]
    rate: u32,
    /// Delay between the regions, in each direction.
    #[arg(long, default_value_t = 80)]
    delay_ms: u64,
    /// The server binary.
    #[arg(long, default_value = "target/release/phalanx")]
    binary: PathBuf,
    /// Directory for the nodes' data and logs.
    #[arg(long)]
    out: Option<PathBuf>,
}

#[derive(Clone, Copy, PartialEq, ValueEnum)]
enum Part {
    /// Cut the link, mend it, kill the first region, promote, and check what is left.
    Outage,
    /// Measure sends in the first region beside those in a cluster without standbys.
    Speed,
}

/// Prints a line `name: value` for each figure.
pub fn standby(args: StandbyArgs) -> Result<Verdict, String> {
    let settings = Settings {
        binary: args.binary,
        dir: args.out.unwrap_or_else(|| results_dir(&format!("standby-{}", fresh_seed()))),
        delay: Duration::from_millis(args.delay_ms),
        rate: args.rate,
        length: Duration::from_secs(args.time.unwrap_or(if args.part == Part::Outage { 600 } else { 5 })),
    };
    let runtime = tokio::runtime::Runtime::new().map_err(|error| error.to_string())?;
    let outcome = match args.part {
        Part::Outage => runtime.block_on(outage::run(&settings)),
        Part::Speed => runtime.block_on(speed::run(&settings)).map(|all| (all, Vec::new())),
    };
    let (figures, violations) =
        outcome.map_err(|error| format!("{error}; see {}", settings.dir.display()))?;
    figures.iter().for_each(|(name, value)| say(&format!("{name}: {}\n", (value * 1e3).round() / 1e3)));
    violations.iter().for_each(|why| say(&format!("INVALID: {why}\n")));
    Ok(if violations.is_empty() { Verdict::Valid } else { Verdict::Invalid })
}
