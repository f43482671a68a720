//! The implementations of the commands, in one file or folder each.

pub mod apply;
pub mod bench;
pub mod books;
pub mod cluster;
pub mod console;
pub mod consume;
pub mod context;
pub mod demo;
mod departures;
pub mod dev;
pub mod export;
pub mod import;
pub mod login;
pub mod man;
pub mod migrate;
pub mod namespace;
pub mod object;
pub mod queue;
pub mod receive;
pub mod record;
pub mod request;
pub mod send;
pub mod server;
pub mod top;
pub mod topic;

use std::time::Duration;

use phalanx_client::{Client, ClientBuilder, Error};
use tokio::time::{Instant, sleep, timeout};

use crate::absence::{self, WhenAbsent};
use crate::args::CommonArgs;
use crate::context::{ClusterConnection, Credentials, read_secret};
use crate::terminal::output::Failure;

/// Pause between two attempts to connect.
const CONNECT_PAUSE: Duration = Duration::from_millis(200);

/// Connects to the cluster that the options, the environment or a context name.
pub async fn connect(common: &CommonArgs) -> Result<Client, Failure> {
    connect_to(ClusterConnection::of(common)?).await
}

/// Connects to this cluster.
pub async fn connect_to(destination: ClusterConnection) -> Result<Client, Failure> {
    let client = tokio::select! {
        client = keep_connecting(&destination) => client?,
        failure = absence::watch(&destination) => return Err(failure),
    };
    client.map_err(|error| {
        let from = destination.context.map_or(String::new(), |name| format!(" of context {name}"));
        let servers = destination.servers.join(", ");
        let hint = if matches!(error, Error::Denied { .. }) {
            ""
        } else {
            "; is a cluster running? `phalanx dev` starts one"
        };
        Failure::new(format!("{error} (servers{from}: {servers}{hint})"))
    })
}

/// Retries connecting until `--timeout`. The client gives up after ten seconds, but a job may allow more for
/// a cluster that is starting. The outer error is for invalid options.
async fn keep_connecting(destination: &ClusterConnection) -> Result<Result<Client, Error>, Failure> {
    let begin = Instant::now();
    let mut outcome = client_builder(destination)?.connect().await;
    while destination.when_absent == WhenAbsent::Wait && matches!(outcome, Err(Error::Unavailable { .. })) {
        let builder = client_builder(destination)?;
        let attempt = async {
            sleep(CONNECT_PAUSE).await;
            builder.connect().await
        };
        match timeout(destination.timeout.saturating_sub(begin.elapsed()), attempt).await {
            Ok(next) => outcome = next,
            Err(_) => break,
        }
    }
    Ok(outcome)
}

/// The addresses, certificates and credentials of a cluster.
pub fn client_builder(destination: &ClusterConnection) -> Result<ClientBuilder, Failure> {
    let mut builder = Client::builder()
        .addresses(destination.servers.iter().cloned())
        .namespace(&destination.namespace)
        .request_deadline(destination.timeout);
    if let Some(tls) = destination.tls.read()? {
        builder = builder.tls(move |endpoint| endpoint.tls_config(tls.clone()));
    }
    Ok(match destination.login.read()? {
        Some(Credentials::Password(user, password)) => builder.user(user, password),
        // If the file cannot be read at the moment, the token is empty, and the cluster rejects it.
        Some(Credentials::Token(file)) => builder.token(move || read_secret(&file).unwrap_or_default()),
        None => match destination.saved_login.clone() {
            Some(folder) if folder.activate()? => builder.token(move || folder.token()),
            _ => builder,
        },
    })
}

/// Converts client errors. If the queue or topic does not exist, the message says how to create it.
pub fn with_create_hint(kind: &str, name: &str) -> impl FnOnce(Error) -> Failure {
    let with_hint = with_hint_if_missing(format!("`phalanx {kind} create {name}` makes it"));
    move |error| {
        let missing_name = matches!(error, Error::QueueNotFound { .. }).then(|| name.to_owned());
        Failure { missing_name, ..with_hint(error) }
    }
}

/// Converts client errors. If a queue, topic, subscription or binding does not exist, `hint` is added.
pub fn with_hint_if_missing(hint: String) -> impl FnOnce(Error) -> Failure {
    move |error| {
        let is_missing = matches!(error, Error::QueueNotFound { .. });
        let mut failure = Failure::from(error);
        if is_missing {
            failure.message.push_str(&format!(" ({hint})"));
        }
        failure
    }
}

#[cfg(test)]
mod tests {
    use clap::Parser as _;

    use super::*;
    use crate::args::Cli;

    #[tokio::test(start_paused = true)]
    async fn a_command_waits_for_its_cluster_as_long_as_its_timeout_says() {
        let silent = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        let address = silent.local_addr().unwrap().to_string();
        let cli = Cli::parse_from(["phalanx", "check", "--servers", &address, "--timeout", "35s"]);
        let begin = Instant::now();
        assert!(connect(&cli.common).await.is_err());
        assert_eq!(begin.elapsed().as_secs(), 35);
    }
}
