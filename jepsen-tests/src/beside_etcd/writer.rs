//! The one client of both systems: plain gRPC calls, without the retries of either client library.

use std::io;
use std::time::{Duration, Instant};

use tokio::task::JoinSet;
use tonic::Status;
use tonic::codegen::http::uri::PathAndQuery;
use tonic::transport::{Channel, Endpoint};

use super::{STEADY_TIME, WRITE_DEADLINE};
use crate::net::{Network, PORTS};

/// Pause between the starts of two attempts after a kill. An attempt does not wait for the earlier ones,
/// because a node may hold one that it has forwarded to the dead leader for seconds.
const ATTEMPT_INTERVAL: Duration = Duration::from_millis(25);
/// Most attempts that are open at once. With more, a node would make further calls wait.
const OPEN_ATTEMPTS_MAX: usize = 400;
/// Pause between two writes whose latency is measured.
const WRITE_PAUSE: Duration = Duration::from_millis(20);

/// Both systems listen for clients on the same port.
pub(super) async fn connect(network: &Network, node: u64) -> io::Result<Channel> {
    let endpoint = Endpoint::from_shared(format!("http://{}:{}", network.host(node), PORTS[0]));
    endpoint.map_err(io::Error::other)?.connect().await.map_err(io::Error::other)
}

pub(super) async fn call<Request, Response>(
    channel: Channel,
    path: &'static str,
    request: Request,
) -> Result<Response, Status>
where
    Request: prost::Message + 'static,
    Response: prost::Message + Default + 'static,
{
    let mut client = tonic::client::Grpc::new(channel);
    client.ready().await.map_err(|error| Status::unavailable(error.to_string()))?;
    let codec = tonic_prost::ProstCodec::default();
    let response = client.unary(tonic::Request::new(request), PathAndQuery::from_static(path), codec).await?;
    Ok(response.into_inner())
}

/// The median latency of writes that follow each other, each with its retries. `None`: one was never
/// confirmed.
pub(super) async fn steady_latency_ms<F>(write: impl Fn() -> F) -> Option<u64>
where
    F: Future<Output = Result<(), Status>>,
{
    let steady_from = Instant::now() + STEADY_TIME;
    let mut latencies = Vec::new();
    while Instant::now() < steady_from {
        let begin = Instant::now();
        let attempts = async {
            while write().await.is_err() {
                tokio::time::sleep(ATTEMPT_INTERVAL).await;
            }
        };
        tokio::time::timeout(WRITE_DEADLINE, attempts).await.ok()?;
        latencies.push(begin.elapsed());
        tokio::time::sleep(WRITE_PAUSE).await;
    }
    latencies.sort_unstable();
    latencies.get(latencies.len() / 2).map(|median| median.as_millis() as u64)
}

/// Starts numbered attempts at a fixed rate. Returns when the first was confirmed, if any was.
pub(super) async fn first_confirmation<F>(write: impl Fn(usize) -> F) -> Option<Instant>
where
    F: Future<Output = Result<(), Status>> + Send + 'static,
{
    let begin = Instant::now();
    let mut ticks = tokio::time::interval(ATTEMPT_INTERVAL);
    ticks.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
    let mut attempts = JoinSet::new();
    let mut number = 0;
    while begin.elapsed() < WRITE_DEADLINE {
        tokio::select! {
            _ = ticks.tick() => {
                let lifetime = ATTEMPT_INTERVAL * OPEN_ATTEMPTS_MAX as u32;
                attempts.spawn(tokio::time::timeout(lifetime, write(number)));
                number += 1;
            }
            Some(ended) = attempts.join_next() => {
                if matches!(ended, Ok(Ok(Ok(())))) {
                    return Some(Instant::now());
                }
            }
        }
    }
    None
}
