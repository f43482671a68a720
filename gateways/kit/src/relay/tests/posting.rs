use std::sync::atomic::AtomicUsize;
use std::sync::atomic::Ordering::Relaxed;

use bytes::Bytes;
use http::{HeaderMap, StatusCode};
use http_body_util::BodyExt as _;
use parking_lot::Mutex;
use phalanx_client::{Delivery, SubscriptionSettings, TopicSettings};

use super::*;
use crate::push::{AllowedHosts, PushError};
use crate::relay::posting::{Transport, Upload};

const TIME_LIMIT: Duration = Duration::from_secs(600);
const OPTIONS: PostOptions =
    PostOptions { is_ordered: true, window_min: 4, window_max: 3_000, pauses: true, copies: 2 };

#[derive(Clone, Copy, Debug)]
enum Behaviour {
    AcceptsAfter(Duration),
    Down,
    NeverReads,
    NeverResponds,
}

struct Endpoint {
    behaviour: Behaviour,
    pool: MemoryPool,
    /// The first bytes of each body, in the order of arrival.
    seen: Mutex<Vec<String>>,
    /// Each open request has a clone.
    open: Arc<()>,
    open_peak: AtomicUsize,
    memory_peak: AtomicUsize,
}

struct Gateway {
    client: Client,
    pool: MemoryPool,
    poster: Arc<Poster>,
    relays: Relays,
}

struct TestRelay {
    client: Client,
    queue: String,
    poster: Arc<Poster>,
    endpoint: Arc<Endpoint>,
}

impl Endpoint {
    async fn serve(&self, mut body: Upload) -> Result<StatusCode, PushError> {
        let open = Arc::clone(&self.open);
        self.open_peak.fetch_max(Arc::strong_count(&open) - 1, Relaxed);
        self.memory_peak.fetch_max(self.pool.used_bytes(), Relaxed);
        if matches!(self.behaviour, Behaviour::AcceptsAfter(_) | Behaviour::NeverResponds) {
            let first = body.frame().await.unwrap().unwrap().into_data().unwrap();
            while body.frame().await.is_some() {}
            self.seen.lock().push(String::from_utf8_lossy(&first[..first.len().min(5)]).into_owned());
        }
        let failure = Err(PushError::NoResponse("test".to_owned()));
        let (delay, response) = match self.behaviour {
            Behaviour::AcceptsAfter(delay) => (delay, Ok(StatusCode::OK)),
            Behaviour::Down => (SECOND, failure),
            Behaviour::NeverReads | Behaviour::NeverResponds => (TIME_LIMIT, failure),
        };
        sleep(delay).await;
        response
    }

    async fn until_seen(&self, count: usize) -> Vec<String> {
        until(async || self.seen.lock().len() >= count).await;
        self.seen.lock().clone()
    }
}

impl Gateway {
    fn new(client: &Client) -> Self {
        let pool = pool();
        let requests = MemoryPool::new(256 << 20, None);
        let poster = Poster::new(
            AllowedHosts::default(),
            RelayMemory::new(pool.clone()),
            requests,
            CancellationToken::new(),
        );
        Self { client: client.clone(), pool, poster: Arc::new(poster), relays: relays() }
    }

    fn push(&mut self, queues: &[impl AsRef<str>], behaviour: Behaviour) -> Arc<Endpoint> {
        let endpoint = Arc::new(Endpoint {
            behaviour,
            pool: self.pool.clone(),
            seen: Mutex::default(),
            open: Arc::default(),
            open_peak: AtomicUsize::new(0),
            memory_peak: AtomicUsize::new(0),
        });
        for queue in queues.iter().map(AsRef::as_ref) {
            self.relays.start(queue, || TestRelay {
                client: self.client.clone(),
                queue: queue.to_owned(),
                poster: Arc::clone(&self.poster),
                endpoint: Arc::clone(&endpoint),
            });
        }
        endpoint
    }
}

impl Relay for TestRelay {
    fn name(&self) -> String {
        self.queue.clone()
    }

    async fn run(&mut self, stop: &CancellationToken) -> Result<(), Interruption> {
        let source = Source { client: &self.client, queue: &self.queue, consumer_name: "test" };
        let host = format!("{:?}", self.endpoint.behaviour);
        let transport: &Transport<'_> = &|request| Box::pin(self.endpoint.serve(request.body));
        self.poster.run_over(source, &host, transport, &*self, OPTIONS, stop).await
    }
}

impl PushProtocol for TestRelay {
    type Context = ();

    async fn encode(&self, delivery: &mut Delivery) -> Result<Option<(Request, ())>, Interruption> {
        let body = RequestBody::default().plain(delivery.body().clone());
        Ok(Some((Request { headers: HeaderMap::new(), body, time_limit: TIME_LIMIT }, ())))
    }

    async fn judge(
        &self,
        _: &Delivery,
        (): (),
        response: Result<StatusCode, PushError>,
    ) -> Result<Verdict, Interruption> {
        Ok(if response.is_ok() { Verdict::Accepted } else { Verdict::Retry(SECOND) })
    }
}

/// A gateway that pushes the queue `q`, whose own leases would last for long.
async fn start(client: &Client, behaviour: Behaviour) -> (Gateway, Arc<Endpoint>) {
    create(client, "q", QueueSettings { lease: Some(OUTAGE), resume: Some(OUTAGE), ..Default::default() })
        .await;
    let mut gateway = Gateway::new(client);
    let endpoint = gateway.push(&["q"], behaviour);
    (gateway, endpoint)
}

fn of_one_key(count: usize) -> impl Iterator<Item = Message> {
    numbers(0..count).into_iter().map(|body| Message::new(body).group("a"))
}

#[tokio::test(start_paused = true)]
async fn one_busy_key_holds_up_no_other() {
    let (_broker, client) = single_node().await;
    let (_gateway, endpoint) = start(&client, Behaviour::AcceptsAfter(SECOND)).await;
    client.send("q", of_one_key(300)).await.unwrap();
    client.send("q", [Message::new("b").group("b"), Message::new("c")]).await.unwrap();
    let mut seen = endpoint.until_seen(5).await;
    seen[..3].sort();
    assert_eq!(seen, ["0", "b", "c", "1", "2"]);
}

#[tokio::test(start_paused = true)]
async fn the_window_grows_exponentially_also_with_large_messages() {
    // A limit of 1,024 open files leaves a relay 96 requests.
    for (count, bytes, open_min) in [(1_000, 1, 90), (60, 600_000, 20)] {
        let (_broker, client) = single_node().await;
        let (gateway, endpoint) = start(&client, Behaviour::AcceptsAfter(3 * SECOND)).await;
        for _ in 0..10 {
            client.send("q", vec![Message::new(vec![b'm'; bytes]); count / 10]).await.unwrap();
        }
        until_empty(&client, "q").await;
        assert_eq!(endpoint.seen.lock().len(), count);
        assert!(endpoint.open_peak.load(Relaxed) >= open_min, "{:?}", endpoint.open_peak);
        until(async || gateway.pool.used_bytes() == 0).await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_large_message_for_many_broken_endpoints_stays_in_the_pool_and_a_healthy_one_is_served() {
    let large = Bytes::from(vec![b'L'; 9_000_000]);
    // An endpoint that reads gets the message for each subscription at once, which takes time.
    for (behaviour, count) in
        [(Behaviour::NeverReads, 100), (Behaviour::Down, 100), (Behaviour::NeverResponds, 10)]
    {
        let (_broker, client) = single_node().await;
        let admin = client.admin();
        admin
            .create_topic("t", TopicSettings { body_bytes_max: Some(10_000_000), ..Default::default() })
            .await
            .unwrap();
        let mut queues = Vec::new();
        for name in numbers(0..count + 1) {
            admin.create_subscription("t", &name, SubscriptionSettings::default()).await.unwrap();
            queues.push(format!("t/{name}"));
        }
        client.send("t", [Message::new(large.clone())]).await.unwrap();
        let mut gateway = Gateway::new(&client);
        let broken = gateway.push(&queues[1..], behaviour);
        sleep(SECOND).await;
        let healthy = gateway.push(&queues[..1], Behaviour::AcceptsAfter(Duration::ZERO));
        healthy.until_seen(1).await;
        client.send("t", ["small"]).await.unwrap();
        assert_eq!(healthy.until_seen(2).await, ["LLLLL", "small"], "{behaviour:?}");
        let peak = broken.memory_peak.load(Relaxed);
        assert!((2 * large.len()..=POOL_BYTES).contains(&peak), "{behaviour:?}: {peak}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_relay_that_is_stopped_finishes_its_open_request_and_begins_no_other() {
    let (_broker, client) = single_node().await;
    let (mut gateway, old) = start(&client, Behaviour::AcceptsAfter(20 * SECOND)).await;
    client.send("q", of_one_key(3)).await.unwrap();
    old.until_seen(1).await;
    gateway.relays.stop("q");
    let new = gateway.push(&["q"], Behaviour::AcceptsAfter(SECOND));
    assert_eq!(new.until_seen(2).await, ["1", "2"]);
    assert_eq!(*old.seen.lock(), ["0"]);
}

#[tokio::test(start_paused = true)]
async fn a_key_keeps_its_order_over_a_new_leader_and_a_long_outage() {
    let mut cluster = MemoryCluster::start().await;
    let client = cluster.client(1);
    let (_gateway, endpoint) = start(&client, Behaviour::AcceptsAfter(SECOND)).await;
    client.send("q", of_one_key(12)).await.unwrap();
    endpoint.until_seen(3).await;
    cluster.move_leader(3).await;
    assert_eq!(endpoint.until_seen(8).await, numbers(0..8));
    cluster.lose_majority().await;
    sleep(OUTAGE).await;
    cluster.heal().await;
    until_empty(&client, "q").await;
    let mut seen = endpoint.seen.lock().clone();
    assert!(seen.len() <= 13, "only the open request is repeated: {seen:?}");
    seen.dedup();
    assert_eq!(seen, numbers(0..12));
}

#[tokio::test(start_paused = true)]
async fn the_key_of_a_killed_node_goes_to_another_without_waiting_for_the_lease_of_its_queue() {
    let mut cluster = MemoryCluster::start().await;
    let (_killed, stalled) = start(&cluster.client(2), Behaviour::NeverResponds).await;
    let client = cluster.client(1);
    client.send("q", of_one_key(3)).await.unwrap();
    stalled.until_seen(1).await;
    let (_survivor, endpoint) = start(&client, Behaviour::AcceptsAfter(Duration::ZERO)).await;
    sleep(40 * SECOND).await;
    assert!(endpoint.seen.lock().is_empty(), "an open request keeps its key");
    cluster.crash(2).await;
    assert_eq!(endpoint.until_seen(3).await, numbers(0..3));
}
