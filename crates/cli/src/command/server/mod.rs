//! `phalanx server`: runs a node.

pub mod cert;
pub mod recover;
mod revoke;

use phalanx_host::Config;
use phalanx_host::node::{self, ProcessOptions};

use crate::args::ServerArgs;
use crate::files;
use crate::terminal::output::{self, Failure, Outcome};

/// Runs `phalanx server`.
pub async fn run(args: ServerArgs) -> Outcome {
    let config = read(&args)?;
    if args.check {
        // These are only warnings, because the node may run on another machine or as another user.
        for problem in config.unreadable_files() {
            output::note(&format!("warning: {problem}"));
        }
        output::print_line("configuration is valid");
        return Ok(());
    }
    files::restrict_umask();
    let options = ProcessOptions {
        version: crate::VERSION,
        is_log_json: args.log_json,
        is_supervised: args.until_stdin_closes,
        exit,
    };
    Ok(node::run(config, options).await?)
}

fn read(args: &ServerArgs) -> Result<Config, Failure> {
    let path = args.config.display();
    let text = files::read_text(Some(&args.config))?;
    let mut environment: Vec<(String, String)> = std::env::vars().collect();
    if args.insecure {
        environment.push(("PHALANX_INSECURE".to_owned(), "true".to_owned()));
    }
    if let Some(seeds) = &args.join {
        environment.retain(|(name, _)| name != "PHALANX_CLUSTER_JOIN" && name != "PHALANX_CLUSTER__JOIN");
        environment.push(("PHALANX_CLUSTER_JOIN".to_owned(), seeds.clone()));
    }
    Config::load(&text, environment).map_err(|error| Failure::new(format!("{path}: {error}")))
}

/// Terminates the process of a node that must not continue.
pub fn exit(why: &str) -> ! {
    output::note(&format!("phalanx: {why}"));
    std::process::exit(i32::from(output::EXIT_FAILED));
}
