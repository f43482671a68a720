//! A cluster inside the test process. It speaks the real API over an in-memory network, and fails as the test
//! tells it to.

mod messages;
mod net;
mod queue;
mod rest;

use std::collections::{BTreeMap, HashMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use parking_lot::{Mutex, MutexGuard};
use phalanx_client::{Client, ClientBuilder};
use phalanx_proto::v1::cluster_server::ClusterServer;
use phalanx_proto::v1::messages_server::MessagesServer;
use phalanx_proto::v1::queues_server::QueuesServer;
use tokio::sync::Notify;
use tokio_stream::wrappers::UnboundedReceiverStream;
use tonic::transport::Server;
use tonic::{Code, Status};
use tonic_types::{ErrorDetails, StatusExt as _};

pub use net::Net;
pub use queue::{LEASE, Queue};

/// Concurrent calls that a node accepts on one connection, as real nodes do.
pub const STREAMS_MAX: u32 = 256;

/// What goes wrong with one call, one batch, or one frame of settles.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fault {
    /// Nothing.
    None,
    /// The connection breaks before the call is carried out.
    BreakBefore,
    /// The call is carried out, then the connection breaks before the reply.
    BreakAfter,
    /// The call is carried out but never answered.
    Swallow,
    /// The call is refused with this reason. The batch number can be used again.
    Refuse(&'static str),
    /// The call is refused with this reason. The batch number is used up.
    Consume(&'static str),
}

#[derive(Default)]
pub struct State {
    pub queues: BTreeMap<String, Queue>,
    pub leader: u64,
    /// The leader and term that a node reports; without an entry it reports `leader`.
    pub views: HashMap<u64, (u64, u64)>,
    /// Whether nodes that do not lead forward calls. Otherwise they refuse them.
    pub forwarding: bool,
    /// How long a send, an attach, a frame of settles and a close take.
    pub commit_time: Duration,
    /// One fault for each of the next unary sends and batches of streams.
    pub send_faults: VecDeque<Fault>,
    /// Batches of streams that contain this body are refused, and their numbers used up.
    pub refused_body: Option<&'static str>,
    /// One fault for each of the next calls or frames of settles.
    pub settle_faults: VecDeque<Fault>,
    pub receive_faults: VecDeque<Fault>,
    pub purges: usize,
    pub sifts: usize,
    /// What every peek shows.
    pub peeked: Vec<phalanx_proto::v1::PeekedMessage>,
    /// What every list of groups shows.
    pub groups: Vec<phalanx_proto::v1::QueueGroup>,
    /// With `BreakAfter`, someone else creates the queue again at once.
    pub delete_faults: VecDeque<Fault>,
    /// How often the queue was created again. The uid of every queue is one higher.
    pub recreated_count: u64,
    /// The versions of the settings that updates have replaced. The current version is one more than their
    /// number.
    pub updates: Vec<u64>,
    /// How many of the next updates are preceded by an update of someone else.
    pub updates_between: u64,
    pub purge_faults: VecDeque<Fault>,
    /// Calls of the `Messages` service, by node.
    pub calls: HashMap<u64, usize>,
    /// Open streams of producers.
    pub send_streams: usize,
    pub consume_streams: usize,
    /// `authorization` headers of the unary sends; empty: none.
    pub authorizations: Vec<String>,
    /// User agents of the calls for the topology.
    pub user_agents: Vec<String>,
    /// Addresses that nodes advertise instead of their real ones.
    pub advertised: HashMap<u64, String>,
}

pub struct Shared {
    pub state: Mutex<State>,
    pub changed: Notify,
    pub net: Net,
    pub nodes: u64,
}

#[derive(Clone)]
pub struct Cluster(pub Arc<Shared>);

/// One node of the cluster.
#[derive(Clone)]
pub struct Node {
    pub cluster: Arc<Shared>,
    pub id: u64,
}

impl Cluster {
    /// Starts the nodes n1, n2, ... and creates the queue `q`. The first node leads.
    pub fn start(nodes: u64) -> Self {
        let state = State { leader: 1, forwarding: true, ..State::default() };
        let shared =
            Arc::new(Shared { state: Mutex::new(state), changed: Notify::new(), net: Net::default(), nodes });
        let cluster = Self(shared);
        cluster.lock().queues.insert("q".into(), Queue::default());
        for id in 1..=nodes {
            let incoming = UnboundedReceiverStream::new(cluster.0.net.listen(&name(id)));
            let node = Node { cluster: cluster.0.clone(), id };
            let server = Server::builder()
                .max_concurrent_streams(STREAMS_MAX)
                .add_service(MessagesServer::new(node.clone()))
                .add_service(QueuesServer::new(node.clone()))
                .add_service(ClusterServer::new(node));
            tokio::spawn(server.serve_with_incoming(incoming));
        }
        let expiry = cluster.clone();
        tokio::spawn(async move {
            loop {
                tokio::time::sleep(Duration::from_millis(50)).await;
                expiry.with(Queue::expire);
            }
        });
        cluster
    }

    pub fn lock(&self) -> MutexGuard<'_, State> {
        self.0.state.lock()
    }

    pub fn net(&self) -> &Net {
        &self.0.net
    }

    /// Changes the queue `q`, then delivers what has become ready.
    pub fn with<T>(&self, f: impl FnOnce(&mut Queue) -> T) -> T {
        let mut state = self.lock();
        let queue = state.queues.get_mut("q").expect("the queue of the test");
        let result = f(queue);
        queue.dispatch();
        drop(state);
        self.0.changed.notify_waiters();
        result
    }

    pub fn bodies(&self) -> Vec<String> {
        self.with(|queue| queue.log.iter().map(|body| String::from_utf8_lossy(body).into_owned()).collect())
    }

    pub fn builder(&self) -> ClientBuilder {
        let addresses = (1..=self.0.nodes).map(|id| format!("http://{}", name(id)));
        Client::builder().addresses(addresses).connector(self.0.net.connector()).seed(42)
    }

    pub async fn client(&self) -> Client {
        self.builder().connect().await.expect("the fake cluster is there")
    }

    /// Waits until the condition is true.
    pub async fn until(&self, condition: impl Fn(&State) -> bool) {
        for _ in 0..10_000 {
            if condition(&self.lock()) {
                return;
            }
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
        panic!("the condition never held");
    }
}

pub fn name(id: u64) -> String {
    format!("n{id}")
}

/// A status like those of real nodes.
pub fn refusal(reason: &str, retry: Option<Duration>) -> Status {
    let code = match reason {
        "QUEUE_NOT_FOUND" => Code::NotFound,
        "OVERLOADED" | "QUEUE_FULL" => Code::ResourceExhausted,
        "CONSUMER_REPLACED" => Code::Aborted,
        "NOT_LEADER" => Code::Unavailable,
        _ => Code::Unknown,
    };
    let mut details = ErrorDetails::new();
    details.set_error_info(reason, "phalanx", HashMap::new());
    if retry.is_some() {
        details.set_retry_info(retry);
    }
    Status::with_error_details(code, reason.to_lowercase(), details)
}
