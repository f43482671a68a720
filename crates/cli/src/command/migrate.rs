//! `phalanx migrate`: executes the separate program that has the other systems' clients (docs/adr/0067).

use std::env;
use std::ffi::OsString;
use std::io::ErrorKind;
use std::os::unix::process::CommandExt as _;
use std::path::Path;
use std::process::{Command, Stdio};

use clap::{CommandFactory as _, Parser as _};

use crate::args::{Cli, OutputFormat};
use crate::context::ClusterConnection;
use crate::terminal::output::{Failure, Outcome};

const PROGRAM: &str = "phalanx-migrate";
const HOW_TO_INSTALL: &str = "install it with `pipx install ./phalanx_migrate-*.whl` from a release, or \
    with `pipx install ./migrate` in a checkout. In a virtual environment, `pip install` works too \
    (docs/start/install.md#the-migration-tool)";

/// Runs `phalanx migrate WORDS`. Returns only if the program cannot be started.
pub fn run(words: &[OsString]) -> Outcome {
    // The parser has left all that follows the first word, including options such as `--context`.
    let (shared, own) = split_shared_options(words);
    let before = env::args_os().take(env::args_os().len() - words.len());
    let common = Cli::try_parse_from(before.chain(shared)).unwrap_or_else(|error| error.exit()).common;

    let binary = env::current_exe().map_err(|error| Failure::new(format!("cannot find phalanx: {error}")))?;
    let beside = binary.with_file_name(PROGRAM);
    let mut command = Command::new(if beside.is_file() { beside } else { PROGRAM.into() });
    command.args(own).env("PHALANX_BINARY", &binary);
    if matches!(common.output, OutputFormat::Json) {
        command.arg("--output=json");
    }
    let mut connection = ClusterConnection::of(&common)?;
    use_saved_login(&mut connection, &binary)?;
    pass_connection(&mut command, connection);
    // Not a child process: signals, and a kill, must reach the program.
    let error = command.exec();
    Err(Failure::new(match error.kind() {
        ErrorKind::NotFound => format!("{PROGRAM} is not next to phalanx or on PATH: {HOW_TO_INSTALL}"),
        _ => format!("cannot start {PROGRAM}: {error}"),
    }))
}

/// Splits the arguments into the global options, each of which takes a value, and all other arguments.
fn split_shared_options(words: &[OsString]) -> (Vec<OsString>, Vec<OsString>) {
    let cli = Cli::command();
    let mut shared = Vec::new();
    let mut own = Vec::new();
    let mut words = words.iter();
    while let Some(word) = words.next() {
        let text = word.to_string_lossy();
        let attached_value = cli.get_arguments().find_map(|option| match text.strip_prefix("--") {
            Some(long) => {
                long.strip_prefix(option.get_long()?).filter(|rest| rest.is_empty() || rest.starts_with('='))
            }
            None => text.strip_prefix('-')?.strip_prefix(option.get_short()?),
        });
        match attached_value {
            Some("") => shared.extend([word].into_iter().chain(words.next()).cloned()),
            Some(_) => shared.push(word.clone()),
            None => own.push(word.clone()),
        }
    }
    (shared, own)
}

/// Passes the token of `phalanx login` as a file, which the program reads before each request. A child
/// process refreshes the token until the program exits.
fn use_saved_login(connection: &mut ClusterConnection, binary: &Path) -> Outcome {
    let Some(folder) = &connection.saved_login else { return Ok(()) };
    if connection.login.names_caller() || folder.fresh_token()?.is_none() {
        return Ok(());
    }
    let mut refresher = Command::new(binary);
    refresher.arg("login").arg(format!("--context={}", folder.context));
    refresher.arg(format!("--refresh-for={}", std::process::id()));
    if let Some(ca) = &connection.tls.ca {
        refresher.arg("--ca").arg(ca);
    }
    // In a group of its own, so that the program still has a token while it winds down after Ctrl-C.
    refresher.process_group(0).stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::null());
    refresher.spawn().map(drop)?;
    connection.login.token_file = Some(folder.token_file());
    Ok(())
}

fn pass_connection(command: &mut Command, connection: ClusterConnection) {
    let variables: [(&str, Option<OsString>); 9] = [
        ("PHALANX_SERVERS", Some(connection.servers.join(",").into())),
        ("PHALANX_NAMESPACE", Some(connection.namespace.into())),
        ("PHALANX_MIGRATE_TIMEOUT_S", Some(connection.timeout.as_secs().to_string().into())),
        ("PHALANX_CA", connection.tls.ca.map(Into::into)),
        ("PHALANX_CERTIFICATE", connection.tls.certificate.map(Into::into)),
        ("PHALANX_KEY", connection.tls.key.map(Into::into)),
        ("PHALANX_USER", connection.login.user.map(Into::into)),
        ("PHALANX_PASSWORD_FILE", connection.login.password_file.map(Into::into)),
        ("PHALANX_TOKEN_FILE", connection.login.token_file.map(Into::into)),
    ];
    for (name, value) in variables {
        match value {
            Some(value) => command.env(name, value),
            // An inherited value may belong to another cluster than the chosen context.
            None => command.env_remove(name),
        };
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn shared_options_count_wherever_they_stand() {
        let words = |line: &str| line.split(' ').map(OsString::from).collect::<Vec<_>>();
        let split = split_shared_options(&words("sqs --context prod --to x -ojson --keys --user=ann --help"));
        assert_eq!(split, (words("--context prod -ojson --user=ann"), words("sqs --to x --keys --help")));
    }
}
