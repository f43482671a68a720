//! Runs a node as `phalanx server` does.

use std::process::ExitCode;

use phalanx_canary::Canary;
use phalanx_host::Config;
use phalanx_host::node::{self, ProcessOptions};

pub fn main() -> ExitCode {
    match plant().and_then(|()| serve()) {
        Ok(()) => ExitCode::SUCCESS,
        Err(why) => {
            eprintln!("phalanx-canaries: {why}");
            ExitCode::FAILURE
        }
    }
}

fn plant() -> Result<(), String> {
    let Ok(name) = std::env::var("CANARY") else { return Ok(()) };
    let canary = Canary::ALL.into_iter().find(|canary| canary.name() == name);
    canary.ok_or_else(|| format!("there is no canary {name:?}"))?.plant();
    Ok(())
}

#[tokio::main]
async fn serve() -> Result<(), String> {
    let path = std::env::args().next_back().ok_or("no configuration is named")?;
    let text = std::fs::read_to_string(&path).map_err(|error| format!("{path}: {error}"))?;
    let config = Config::load(&text, std::env::vars().collect()).map_err(|error| error.to_string())?;
    let version = env!("CARGO_PKG_VERSION");
    let options = ProcessOptions { version, is_log_json: false, is_supervised: true, exit };
    node::run(config, options).await.map_err(|error| error.to_string())
}

fn exit(why: &str) -> ! {
    eprintln!("phalanx-canaries: {why}");
    std::process::exit(1);
}
