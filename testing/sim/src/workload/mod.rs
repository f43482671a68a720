//! What clients do in a run, drawn from a seed: the mix of producers and consumers, and the queues they use.
//!
//! Clients know a cluster by its addresses, and nothing of the world around them. Whatever they do and see
//! goes into the history.

mod backlog;
mod backups;
mod consumer;
mod dead_letters;
mod delivery_options;
mod exclusive;
mod fan_out;
mod holds;
mod incarnations;
mod ledger;
mod log_transactions;
mod nodes;
mod outcome;
mod parts;
mod producer;
mod reader;
mod receiver;
mod shared_state;
mod single_attempt;
mod single_client;
mod traffic;
mod unary;

use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use futures::future::{BoxFuture, join_all};
use phalanx_client::{Client, ClientBuilder, Connector, Error, Message, QueueSettings};

pub use backups::Backup;
pub use ledger::{LARGE_BODIES_BYTES, Ledger};
pub use shared_state::{Phase, SharedState};
pub use traffic::PROBE_DEADLINE;

use crate::history::{
    AT_MOST_ONCE_QUEUE, DROP_OLDEST_QUEUE, FAIR_QUEUE, Flow, GROUP_STATES_QUEUE, ONE_ACTIVE_QUEUE, Recorder,
    SCHEDULED_QUEUE, SentMessage,
};
use crate::mix::{Feature, Mix, Weather};
use crate::random::Random;

/// How long a lost consumer keeps its leases, and the server its answers to repeated calls.
pub const RESUME: Duration = Duration::from_secs(2);
/// Longer than any run, and than what clocks jump by.
const DEDUP_WINDOW: Duration = Duration::from_secs(3_600);
/// More deliveries than any run has. Messages are only parked in the queue of `delivery_options`.
const NEVER_PARKED: u32 = 1_000_000;
/// Bodies are padded up to this, bytes.
const PADDING_MAX: u64 = 400;
/// Deduplication ids that all clients share.
pub const DEDUP_IDS: u64 = 12;
/// Groups of a grouped queue.
const GROUPS: u64 = 4;
/// Messages in groups have a delay if their number is a multiple of this.
const DELAYED_EVERY: u64 = 9;
/// Delays are shorter than this, ms.
const DELAY_MAX_MS: u64 = 700;
/// Number of the queue that is deleted and created again. The other queues are numbered from 1.
const RECREATED_QUEUE: u64 = 9;
/// The number of the topic.
const TOPIC: u64 = 10;
/// The number of the queues whose dead letters go to one another.
const DEAD_LETTER_QUEUES: u64 = 11;
/// Number of the queue whose messages have delivery options.
const DELIVERY_OPTIONS_QUEUE: u64 = 12;
/// Number of the exclusive queue that ends with its consumer.
const EXCLUSIVE_QUEUE: u64 = 17;
/// Number of the queue or topic whose groups are held.
const HOLDS_QUEUE: u64 = 30;
/// Number of the partitioned queue.
const PARTS_QUEUE: u64 = 73;
/// Deadline of a call, retries included.
const CALL_DEADLINE: Duration = Duration::from_secs(4);
/// A client leaves a node that has owed it an answer for this long.
const STALL: Duration = Duration::from_millis(1_500);
/// Interval of pings, and how long one may go unanswered.
const KEEPALIVE: Duration = Duration::from_secs(1);

/// A queue of the run.
#[derive(Clone, Debug)]
pub struct QueueShape {
    number: u64,
    grouped: bool,
    strict: bool,
    lease: Duration,
}

impl QueueShape {
    fn name(&self) -> String {
        format!("queue-{}", self.number)
    }
}

/// What one client does.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Role {
    Producer,
    Unary,
    Consumer,
    Receiver,
    Reader,
    Incarnations,
    FanOut,
    DeadLetters,
    DeliveryOptions,
    SingleClient,
    Exclusive,
    GroupSender,
    Holder,
    PartSender,
    PartConsumer,
    Ledger(Flow),
    /// Of so many nodes.
    Probe(u64),
    Busy,
    Backup,
}

impl Role {
    /// Whether it counts among [`SharedState::sending`].
    fn sends(self) -> bool {
        !matches!(self, Self::Consumer | Self::Receiver | Self::Reader | Self::Holder | Self::PartConsumer)
    }
}

/// The context of one client.
struct Actor {
    queue: QueueShape,
    random: Random,
    recorder: Recorder,
    shared: SharedState,
    client: Client,
    network: Arc<dyn Connector>,
    addresses: Vec<String>,
}

impl Actor {
    async fn pause(&mut self, ms: std::ops::Range<u64>) {
        let ms = self.random.within(ms);
        tokio::time::sleep(Duration::from_millis(ms)).await;
    }

    /// A new message, with what the history says of it.
    fn message(&mut self) -> (SentMessage, Message) {
        let number = self.shared.new_message_number();
        let mut body = number.to_be_bytes().to_vec();
        let padding = self.random.within(0..PADDING_MAX);
        body.resize(body.len() + padding as usize, number as u8);
        let mut message = Message::new(body);
        let (mut group, mut dedup) = (None, None);
        if self.queue.strict {
            group = Some(0);
        } else if self.queue.grouped && self.random.chance(85) {
            let key = self.random.within(1..GROUPS + 1);
            group = Some(key);
            message = message.group(key.to_be_bytes().to_vec());
        }
        if self.random.chance(12) {
            let id = self.random.within(0..DEDUP_IDS);
            dedup = Some(id);
            message = message.deduplication_id(format!("dedup-{id}"));
        }
        // The number decides, not a draw, so that a seed draws the same with delays as without. The group
        // waits for the message.
        if !self.queue.strict && group.is_some() && number.is_multiple_of(DELAYED_EVERY) {
            message = message.delay(Duration::from_millis(number % DELAY_MAX_MS));
        }
        (SentMessage { message: number, group, dedup }, message)
    }
}

/// The number that a body carries, or `u64::MAX` if no client wrote that body.
pub fn number_of(body: &[u8]) -> u64 {
    let number = body.first_chunk().map_or(u64::MAX, |bytes| u64::from_be_bytes(*bytes));
    if body[8.min(body.len())..].iter().all(|byte| *byte == number as u8) { number } else { u64::MAX }
}

/// The number of a feature's queue, and its clients. They alternate between the hosts.
fn clients_of(feature: Feature) -> (u64, &'static [Role]) {
    match feature {
        Feature::Incarnations => (RECREATED_QUEUE, &[Role::Incarnations]),
        Feature::FanOut => (TOPIC, &[Role::FanOut]),
        Feature::DeadLetters => (DEAD_LETTER_QUEUES, &[Role::DeadLetters]),
        Feature::DeliveryOptions => (DELIVERY_OPTIONS_QUEUE, &[Role::DeliveryOptions]),
        Feature::OneActive => (ONE_ACTIVE_QUEUE, &[Role::Producer, Role::Consumer, Role::Consumer]),
        Feature::DropOldest => (DROP_OLDEST_QUEUE, &[Role::SingleClient]),
        Feature::AtMostOnce => (AT_MOST_ONCE_QUEUE, &[Role::SingleClient]),
        Feature::GroupStates => (GROUP_STATES_QUEUE, &[Role::SingleClient]),
        Feature::Schedule => (SCHEDULED_QUEUE, &[Role::SingleClient]),
        Feature::Fair => (FAIR_QUEUE, &[Role::SingleClient]),
        Feature::Exclusive => (EXCLUSIVE_QUEUE, &[Role::Exclusive]),
        Feature::Holds => (HOLDS_QUEUE, &[Role::GroupSender, Role::Holder, Role::Holder]),
        Feature::Parts => (PARTS_QUEUE, &[Role::PartSender, Role::PartConsumer, Role::PartConsumer]),
        Feature::RetryLoop => (0, &[Role::Ledger(Flow::RetryLoop)]),
        Feature::Forwarding => (0, &[Role::Ledger(Flow::Forwarding)]),
        Feature::Binding => (0, &[Role::Ledger(Flow::Binding)]),
        Feature::Selectors => (0, &[Role::Ledger(Flow::Selectors)]),
        Feature::Transactions => (0, &[Role::Ledger(Flow::Transactions)]),
        Feature::LogTransactions => (0, &[Role::Ledger(Flow::LogTransactions)]),
        Feature::AutoAckStream => (0, &[Role::Ledger(Flow::AutoAck)]),
        Feature::LargeBodies => (0, &[Role::Ledger(Flow::LargeBodies)]),
        Feature::Backup => (0, &[Role::Backup]),
        Feature::Balancer => (0, &[Role::Busy]),
        // It gets the clients of the plain queues.
        Feature::Strict => (0, &[]),
        Feature::Moves | Feature::Shards | Feature::Members | Feature::Standby | Feature::ColdCopy => {
            (0, &[])
        }
        Feature::LargeSegments | Feature::SmallDisks | Feature::FailOver | Feature::Slowness => (0, &[]),
    }
}

/// The clients of a run.
pub struct Workload {
    seed: u64,
    queues: Vec<QueueShape>,
    hosts: Vec<Vec<(QueueShape, Role)>>,
    recorder: Recorder,
    shared: SharedState,
    addresses: Vec<String>,
}

impl Workload {
    /// Draws the clients of a seed. `lease` is the range of the queues' leases, ms. The first `founders` of
    /// the addresses serve from the beginning.
    pub fn new(
        (seed, mix): (u64, &Mix),
        lease: Range<u64>,
        (addresses, founders): (Vec<String>, u64),
        recorder: Recorder,
        shared: SharedState,
    ) -> Self {
        let mut random = Random::new(seed, 2);
        let shape = |number, random: &mut Random| QueueShape {
            number,
            grouped: number == 2,
            strict: number == 3,
            lease: Duration::from_millis(random.within(lease.clone())),
        };
        let mut queues = vec![shape(1, &mut random), shape(2, &mut random)];
        queues.extend(mix.has(Feature::Strict).then(|| shape(3, &mut random)));
        let mut hosts = vec![Vec::new(), Vec::new()];
        for queue in &queues {
            let mut roles = vec![Role::Producer, Role::Consumer, Role::Reader];
            roles.push(*random.pick(&[Role::Unary, Role::Producer]));
            roles.push(*random.pick(&[Role::Receiver, Role::Consumer]));
            if random.chance(50) {
                roles.push(*random.pick(&[Role::Receiver, Role::Consumer, Role::Unary]));
            }
            for role in roles {
                hosts[random.within(0..2) as usize].push((queue.clone(), role));
            }
        }
        for feature in Feature::ALL.iter().filter(|feature| mix.has(**feature)) {
            // Each has random numbers of its own, so the others draw the same with and without it.
            let mut random = Random::new(seed, 200 + *feature as u64);
            let (number, roles) = clients_of(*feature);
            let queue = shape(number, &mut random);
            let first_host = random.within(0..2) as usize;
            for (at, role) in roles.iter().enumerate() {
                hosts[(first_host + at) % 2].push((queue.clone(), *role));
            }
            queues.extend((number == ONE_ACTIVE_QUEUE).then_some(queue));
        }
        if mix.weather != Weather::Stormy {
            hosts[0].push((shape(0, &mut random), Role::Probe(founders)));
        }
        Self { seed, queues, hosts, recorder, shared, addresses }
    }

    /// The tasks of each client host, by host name.
    pub fn hosts(
        self,
        mut connector_of: impl FnMut(&str) -> Arc<dyn Connector>,
    ) -> Vec<(String, BoxFuture<'static, ()>)> {
        let mut futures: Vec<(String, BoxFuture<'static, ()>)> = Vec::new();
        for (host, roles) in self.hosts.iter().enumerate() {
            let senders = roles.iter().filter(|(_, role)| role.sends()).count();
            self.shared.sending.fetch_add(senders, Relaxed);
            let prepares = host == 0;
            let actors: Vec<_> = roles
                .iter()
                .enumerate()
                .map(|(at, (queue, role))| {
                    let seed = self.seed.wrapping_mul(1_000).wrapping_add(host as u64 * 100 + at as u64);
                    (seed, queue.clone(), *role)
                })
                .collect();
            let (recorder, shared, addresses) =
                (self.recorder.clone(), self.shared.clone(), self.addresses.clone());
            let (queues, all_roles) = (self.queues.clone(), self.hosts.concat());
            let mut random = Random::new(self.seed, 19);
            let name = format!("clients-{host}");
            let network = connector_of(&name);
            let has_backlog = self.seed.is_multiple_of(3);
            let future = async move {
                if prepares && has_backlog {
                    let client = client(&addresses, &network, u64::MAX - 72);
                    backlog::prepare(&client).await;
                    tokio::spawn(backlog::grow(client, shared.clone()));
                }
                if prepares {
                    let client = client(&addresses, &network, u64::MAX - 1);
                    for (queue, role) in all_roles {
                        match role {
                            Role::Ledger(flow) => {
                                let (client, recorder, shared) =
                                    (client.clone(), recorder.clone(), shared.clone());
                                Ledger { flow, client, recorder, shared }
                                    .prepare(queue.lease, &mut random)
                                    .await;
                            }
                            Role::Probe(_) => traffic::prepare(&client, &traffic::PROBED_QUEUES).await,
                            Role::Busy => traffic::prepare(&client, &traffic::BUSY_QUEUES).await,
                            _ => {}
                        }
                    }
                    prepare(client, &queues, &shared).await;
                }
                while shared.phase() == Phase::Prepare {
                    tokio::time::sleep(Duration::from_millis(20)).await;
                }
                let actors = actors.into_iter().map(|(seed, queue, role)| {
                    let actor = Actor {
                        queue,
                        random: Random::new(seed, 5),
                        recorder: recorder.clone(),
                        shared: shared.clone(),
                        client: client(&addresses, &network, seed),
                        network: Arc::clone(&network),
                        addresses: addresses.clone(),
                    };
                    act(role, actor)
                });
                join_all(actors).await;
            };
            futures.push((name, Box::pin(future)));
        }
        futures
    }
}

fn client(addresses: &[String], network: &Arc<dyn Connector>, seed: u64) -> Client {
    client_builder(addresses, network, seed).build().expect("the addresses are well-formed")
}

fn client_builder(addresses: &[String], network: &Arc<dyn Connector>, seed: u64) -> ClientBuilder {
    let network = Arc::clone(network);
    Client::builder()
        .addresses(addresses.to_vec())
        .connector(move |endpoint| Connector::channel(network.as_ref(), endpoint))
        .request_deadline(CALL_DEADLINE)
        .stall_timeout(STALL)
        .keepalive(KEEPALIVE, KEEPALIVE)
        .seed(seed)
}

async fn act(role: Role, actor: Actor) {
    match role {
        Role::Producer => producer::run(actor).await,
        Role::Unary => unary::run(actor).await,
        Role::Consumer => consumer::run(actor).await,
        Role::Receiver => receiver::run(actor).await,
        Role::Reader => reader::run(actor).await,
        Role::Incarnations => incarnations::run(actor).await,
        Role::FanOut => fan_out::run(actor).await,
        Role::DeadLetters => dead_letters::run(actor).await,
        Role::DeliveryOptions => delivery_options::run(actor).await,
        Role::SingleClient => single_client::run(actor).await,
        Role::Exclusive => exclusive::run(actor).await,
        Role::GroupSender => holds::send(actor).await,
        Role::Holder => holds::hold(actor).await,
        Role::PartSender => parts::send(actor).await,
        Role::PartConsumer => parts::consume(actor).await,
        Role::Ledger(flow) => ledger::run(actor, flow).await,
        Role::Probe(nodes) => traffic::probe(actor, nodes).await,
        Role::Busy => traffic::keep_busy(actor).await,
        Role::Backup => backups::run(actor).await,
    }
}

/// Creates the queues. Tries until it succeeds.
async fn prepare(client: Client, queues: &[QueueShape], shared: &SharedState) {
    for queue in queues {
        let settings = QueueSettings {
            lease: Some(queue.lease),
            strict: queue.strict,
            single_active: queue.number == ONE_ACTIVE_QUEUE,
            dedup_window: Some(DEDUP_WINDOW),
            resume: Some(RESUME),
            max_deliveries: Some(NEVER_PARKED),
            ..QueueSettings::default()
        };
        loop {
            match client.admin().create_queue(&queue.name(), settings.clone()).await {
                Ok(_) | Err(Error::AlreadyExists { .. }) => break,
                Err(error) => crate::trace::record(&format!("create {}: {error}", queue.name())),
            }
            tokio::time::sleep(Duration::from_millis(200)).await;
        }
    }
    shared.prepared.store(true, Relaxed);
}
