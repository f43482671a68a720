//! `standby`: one run with two regions.

use std::process::ExitCode;

use super::{Options, print};
use crate::{standby, trace};

pub(super) fn command(words: &[&str]) -> Result<ExitCode, String> {
    let mut options = Options::new(words);
    let seed = options.number("--seed")?.unwrap_or(1);
    let transport = options.transport()?;
    if let Some(path) = options.value("--trace")? {
        trace::write_to(path.as_ref()).map_err(|error| format!("{path}: {error}"))?;
    }
    options.end()?;
    match standby::run(seed, transport) {
        Ok(summary) => {
            print(&format!("seed {seed}: {summary}"));
            Ok(ExitCode::SUCCESS)
        }
        Err(why) => {
            eprintln!("phalanx-sim: seed {seed}, trace {:016x}: {why}", trace::result().0);
            Ok(ExitCode::FAILURE)
        }
    }
}
