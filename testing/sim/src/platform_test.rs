//! The platform test: three real nodes start in a simulated world, and serve 1,000 sends while one leader is
//! killed. The same seed must give exactly the same trace.

use std::sync::Arc;
use std::time::Duration;

use futures::stream::{FuturesUnordered, StreamExt as _};
use parking_lot::Mutex;
use phalanx_client::{Client, Connector, Message, QueueSettings};
use phalanx_raft::RaftOptions;
use phalanx_storage::checkpoint::ValueLogLimits;

use crate::history::Recorder;
use crate::nemesis::FaultTarget as _;
use crate::net::{HostNetwork, Transport};
use crate::world::{Setup, World};
use crate::{determinism, trace};

/// Messages of a run.
const SENDS: u64 = 1_000;
/// The leader is killed after this many confirmations.
const KILL_AFTER: u64 = 500;
/// Sends in flight.
const WINDOW: usize = 16;
/// Simulated time between the kill and the restart.
const DOWN: Duration = Duration::from_secs(2);
/// A run that takes longer, in simulated time, has hung.
const SIMULATED_MAX: Duration = Duration::from_secs(300);

/// A cell that the simulated client and the world outside it share.
type Shared<T> = Arc<Mutex<T>>;

/// What the client tells the world outside.
#[derive(Default)]
struct Progress {
    /// The node to kill, once.
    kill: Option<u64>,
    confirmed: u64,
    consumed: u64,
    end: Option<Result<(), String>>,
}

/// The result of a run.
pub struct Outcome {
    /// Hash of the trace.
    pub hash: u64,
    /// Events in it.
    pub events: u64,
    /// Simulated milliseconds.
    pub simulated_ms: u128,
    /// Messages that were confirmed.
    pub confirmed: u64,
    /// Messages that were consumed, in order.
    pub consumed: u64,
}

fn setup() -> Setup {
    Setup {
        value_log: ValueLogLimits {
            value_bytes_min: 256,
            file_bytes_max: 16 * 1024,
            adopts_every_segment: true,
        },
        nodes: 3,
        has_spare: false,
        standbys: 0,
        empty_cluster_shards: 0,
        disk_free_bytes: 0,
        replicas: 3,
        shards: 2,
        segment_bytes: 16 * 1024 * 1024,
        budget_bytes: 128 * 1024 * 1024,
        request_bytes: 4 * 1024 * 1024,
        raft: RaftOptions::default(),
        level: phalanx_levels::LEVEL,
    }
}

/// Runs one seed, traced in detail. A process can do this only once, since entropy and clocks are replaced
/// for all of it.
///
/// # Errors
/// What went wrong in the simulated world.
pub fn run(seed: u64) -> Result<Outcome, String> {
    determinism::begin(seed);
    let _guard = trace::subscribe(tracing::Level::DEBUG);
    let mut world = World::new(seed, &setup(), Transport::Tonic, Recorder::default());
    let progress: Shared<Progress> = Arc::default();
    let (addresses, shared, network) =
        (world.addresses(), Arc::clone(&progress), world.host_network("client"));
    world.client("client", async move {
        let end =
            client(seed, addresses, network, Arc::clone(&shared)).await.map_err(|error| error.to_string());
        shared.lock().end = Some(end);
    });

    let mut restart: Option<(Duration, u64)> = None;
    loop {
        world.step()?;
        if let Some(end) = progress.lock().end.take() {
            end?;
            break;
        }
        if world.now() > SIMULATED_MAX {
            return Err(format!("not done after {SIMULATED_MAX:?}"));
        }
        if let Some(id) = progress.lock().kill.take() {
            world.kill(id);
            restart = Some((world.now() + DOWN, id));
        }
        if let Some((at, id)) = restart
            && world.now() >= at
        {
            world.start(id);
            restart = None;
        }
    }
    let (hash, events) = trace::result();
    let progress = progress.lock();
    let simulated_ms = world.now().as_millis();
    Ok(Outcome { hash, events, simulated_ms, confirmed: progress.confirmed, consumed: progress.consumed })
}

async fn client(
    seed: u64,
    addresses: Vec<String>,
    network: Arc<dyn HostNetwork>,
    progress: Shared<Progress>,
) -> Result<(), Box<dyn std::error::Error>> {
    let connector = move |endpoint| Connector::channel(network.as_ref(), endpoint);
    let client = Client::builder().addresses(addresses).connector(connector).seed(seed).build()?;
    let _queue = client.admin().create_queue("seams", QueueSettings::default()).await?;
    let producer = client.producer("seams").window(WINDOW).coalesce(1).open().await?;
    let mut in_flight = FuturesUnordered::new();
    let mut next = 0;
    loop {
        while in_flight.len() < WINDOW && next < SENDS {
            in_flight.push(producer.enqueue(Message::new(next.to_be_bytes().to_vec())).await?);
            next += 1;
        }
        let Some(confirmation) = in_flight.next().await else { break };
        let sent = confirmation?;
        let confirmed = {
            let mut progress = progress.lock();
            progress.confirmed += 1;
            progress.confirmed
        };
        trace::record(&format!("confirmed {}", sent.sequence));
        if confirmed == KILL_AFTER {
            let leader = client.admin().queue_info("seams").await?.leader_node;
            progress.lock().kill = Some(leader);
        }
    }
    producer.close().await?;
    let mut consumer = client.consumer("seams").open().await?;
    for expected in 0..SENDS {
        let delivery = consumer.next().await.ok_or("the consumer ended")??;
        let number = u64::from_be_bytes(delivery.body()[..].try_into()?);
        if number != expected {
            return Err(format!("message {number} came where {expected} was due").into());
        }
        delivery.ack().await?;
        progress.lock().consumed += 1;
    }
    consumer.close().await?;
    Ok(())
}
