//! Reports early that no node is listening, where the client would otherwise retry silently.
//!
//! A node binds its ports before it reads its disk or elects a leader. So if all addresses refuse
//! connections, no node is running there.

use std::io::ErrorKind;
use std::time::Duration;

use futures::future::{join_all, pending};
use tokio::net::{TcpStream, lookup_host};
use tokio::time::sleep;
use tonic::transport::Uri;

use crate::context::ClusterConnection;
use crate::terminal::output::{Failure, is_attended, note};

/// Delay before the first probe. Most clusters have responded by then, and so get no extra connection.
const PROBE_DELAY: Duration = Duration::from_millis(200);
/// Further time for a node to bind its port, as in `phalanx dev & phalanx queue list`.
const START_GRACE: Duration = Duration::from_millis(800);

/// What a command does while no node listens.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum WhenAbsent {
    /// No cluster was specified, so there probably is none: fail if a user is watching. A cron job on a node
    /// must ride out a restart instead.
    FailIfAttended,
    /// The cluster may be restarting.
    NoteAndWait,
    /// The user has specified how long to wait.
    Wait,
}

/// Runs concurrently with the first call of a command. Resolves only if the command should give up.
pub async fn watch(destination: &ClusterConnection) -> Failure {
    sleep(PROBE_DELAY).await;
    if destination.when_absent != WhenAbsent::Wait
        && let Some(why) = reason(&destination.servers).await
    {
        let absent = format!("no cluster at {}: {why}", destination.servers.join(", "));
        if destination.when_absent == WhenAbsent::NoteAndWait || !is_attended() {
            note(&format!("phalanx: {absent}; waiting in case it is starting"));
        } else {
            sleep(START_GRACE).await;
            if reason(&destination.servers).await.is_some() {
                let hint = "`phalanx dev` starts one, --servers names another, --timeout waits longer";
                return Failure::new(format!("{absent} ({hint})"));
            }
        }
    }
    pending().await
}

/// Why none of the servers is reachable; `None` if one may be.
async fn reason(servers: &[String]) -> Option<&'static str> {
    let reasons = join_all(servers.iter().map(|server| probe(server))).await;
    reasons.into_iter().reduce(Option::and).flatten()
}

async fn probe(server: &str) -> Option<&'static str> {
    let uri: Uri = server.parse().ok()?;
    let port = uri.port_u16().unwrap_or(if uri.scheme_str() == Some("https") { 443 } else { 80 });
    let Ok(addresses) = lookup_host(format!("{}:{port}", uri.host()?)).await else {
        return Some("unknown host");
    };
    match TcpStream::connect(Vec::from_iter(addresses).as_slice()).await.err()?.kind() {
        ErrorKind::ConnectionRefused => Some("connection refused"),
        ErrorKind::HostUnreachable | ErrorKind::NetworkUnreachable => Some("no route to the host"),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use tokio::net::TcpListener;

    use super::*;

    #[tokio::test]
    async fn a_cluster_is_absent_only_if_no_node_listens() {
        let starting = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let listening = starting.local_addr().unwrap();
        // Nothing listens on the port of an outgoing connection, and no other test can take it.
        let outgoing = TcpStream::connect(listening).await.unwrap();
        let closed = outgoing.local_addr().unwrap();
        let absent = [closed.to_string(), format!("https://{closed}")];
        assert_eq!(reason(&absent).await, Some("connection refused"));
        assert_eq!(reason(&[listening.to_string(), closed.to_string()]).await, None);
        assert_eq!(reason(&[closed.to_string(), listening.to_string()]).await, None);
    }
}
