//! Tests of feeds on a forwarding node, with stalled clients and cluster failures.

use std::ops::Range;
use std::time::Duration;

use futures::future::join_all;
use phalanx_client::{
    Annotations, Client, EncodedDelivery, Extended, Message, QueueSettings, SettleItem, SettleOutcome,
};
use phalanx_memory::MemoryCluster;
use tokio::time::{sleep, timeout};

use super::*;
use crate::MemoryPool;

const KIB: usize = 1024;
const FLOWS: [Flow; 3] = [Flow::Window, Flow::Prefetch(100), Flow::Credit];

struct Fixture {
    cluster: MemoryCluster,
    client: Client,
    pool: MemoryPool,
}

impl Fixture {
    async fn start() -> Self {
        let cluster = MemoryCluster::start().await;
        Self { client: cluster.client(1), cluster, pool: MemoryPool::new(1024 * KIB, None) }
    }

    /// Opens a feed on a new queue with a lease of 5 s.
    async fn open(&self, queue: &str, flow: Flow) -> Feed {
        let settings = QueueSettings { lease: Some(Duration::from_secs(5)), ..QueueSettings::default() };
        self.client.admin().create_queue(queue, settings).await.unwrap();
        self.attach(queue, flow).await
    }

    async fn attach(&self, queue: &str, flow: Flow) -> Feed {
        let tenure = if matches!(flow, Flow::Window) { Tenure::Deadline } else { Tenure::Connection };
        let feed = Feed::open(self.client.consumer(queue), flow, tenure, &self.pool).await.unwrap();
        feed.set_credit(1000, false, true);
        feed
    }

    /// Messages of one ordering group.
    async fn send(&self, queue: &str, numbers: Range<u8>, bytes: usize) {
        self.client
            .send(queue, numbers.map(|number| Message::new(vec![number; bytes]).group("key")))
            .await
            .unwrap();
    }

    /// Returns the counts of ready and leased messages.
    async fn counts(&self, queue: &str) -> (u64, u64) {
        let info = self.client.admin().queue_info(queue).await.unwrap();
        (info.ready, info.leased)
    }
}

async fn pass_seconds(seconds: u64) {
    sleep(Duration::from_secs(seconds)).await;
}

async fn next(feed: &Feed) -> EncodedDelivery {
    feed.resume();
    timeout(Duration::from_secs(30), feed.until(|feed| feed.ready_count() > 0)).await.unwrap().unwrap();
    feed.take(1, 0).remove(0)
}

fn ack(feed: &Feed, delivery: EncodedDelivery) {
    feed.finish(delivery.size(), Some(SettleItem::ack(delivery.token())));
}

/// Acknowledges these messages, which must come in order, each in its first attempt.
async fn expect(feed: &Feed, numbers: Range<u8>) {
    for number in numbers {
        let delivery = next(feed).await;
        assert_eq!((delivery.decode().message.body[0], delivery.attempt()), (number, 1));
        ack(feed, delivery);
    }
    feed.flush().await;
}

#[tokio::test(start_paused = true)]
async fn what_a_stalled_client_does_not_take_is_released_in_order_and_costs_no_attempt() {
    let fixture = Fixture::start().await;
    for (queue, flow) in ["a", "b", "c"].into_iter().zip(FLOWS) {
        let feed = fixture.open(queue, flow).await;
        fixture.send(queue, 0..4, 300 * KIB).await;
        pass_seconds(1).await;
        assert_eq!(feed.ready_count(), 1);
        pass_seconds(20).await;
        assert_eq!((fixture.counts(queue).await, fixture.pool.used_bytes()), ((4, 0), 0), "{flow:?}");
        expect(&feed, 0..4).await;
        pass_seconds(1).await;
        assert_eq!((fixture.counts(queue).await, fixture.pool.used_bytes()), ((0, 0), 0), "{flow:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn nothing_arrives_without_memory_and_the_wait_costs_no_attempt_and_completes_no_drain() {
    let fixture = Fixture::start().await;
    for (queue, flow) in ["a", "b", "c"].into_iter().zip(FLOWS) {
        let all = fixture.pool.reserve(1024 * KIB).await;
        let feed = fixture.open(queue, flow).await;
        feed.set_credit(0, false, true);
        fixture.send(queue, 0..3, 100 * KIB).await;
        feed.set_credit(10, true, true);
        pass_seconds(30).await;
        assert_eq!(
            (feed.ready_count(), feed.is_drained(), fixture.pool.used_bytes()),
            (0, false, all.bytes())
        );
        drop(all);
        expect(&feed, 0..3).await;
        pass_seconds(1).await;
        assert_eq!(feed.is_drained(), matches!(flow, Flow::Credit));
    }
}

#[tokio::test(start_paused = true)]
async fn clients_that_never_read_stay_within_the_pool_and_do_not_starve_one_that_does() {
    let fixture = Fixture::start().await;
    let queues: Vec<_> = (0..40).map(|number| format!("q{number}")).collect();
    let stalled = join_all(queues.iter().map(|queue| fixture.open(queue, Flow::Window))).await;
    assert_eq!(fixture.pool.used_bytes(), 0);
    join_all(queues.iter().map(|queue| fixture.send(queue, 0..1, 300 * KIB))).await;
    for _ in 0..12 {
        pass_seconds(1).await;
        assert!(stalled.iter().map(Feed::ready_count).sum::<usize>() <= 1 && !fixture.pool.is_full());
    }
    let reader = fixture.open("read", Flow::Window).await;
    fixture.send("read", 0..3, 300 * KIB).await;
    expect(&reader, 0..3).await;
    assert!(stalled.iter().filter(|feed| !feed.is_paused()).count() > 20, "it has passed most of them");
}

#[tokio::test(start_paused = true)]
async fn a_change_of_the_leader_neither_loses_nor_repeats_nor_reorders() {
    let fixture = Fixture::start().await;
    for ((queue, leader), flow) in [("a", 3), ("b", 1), ("c", 2)].into_iter().zip(FLOWS) {
        let feed = fixture.open(queue, flow).await;
        fixture.send(queue, 0..50, 4 * KIB).await;
        expect(&feed, 0..10).await;
        let held = next(&feed).await;
        fixture.cluster.move_leader(leader).await;
        ack(&feed, held);
        expect(&feed, 11..50).await;
        assert_eq!(fixture.counts(queue).await, (0, 0));
    }
}

#[tokio::test(start_paused = true)]
async fn feeds_and_their_settles_outlast_ten_minutes_without_a_majority() {
    let mut fixture = Fixture::start().await;
    let idle = fixture.open("idle", Flow::Window).await;
    let busy = fixture.open("busy", Flow::Prefetch(2)).await;
    let awaiting = fixture.open("awaiting", Flow::Credit).await;
    fixture.send("busy", 0..5, 1).await;
    fixture.send("awaiting", 0..3, 1).await;
    let held = next(&busy).await;
    let items = [SettleItem::ack(next(&awaiting).await.token())];
    fixture.cluster.lose_majority().await;
    ack(&busy, held);
    let settle =
        outlast_outage(|| true, |_| fixture.client.settle_as("awaiting", awaiting.consumer(), &items));
    let (outcomes, ()) = tokio::join!(settle, async {
        pass_seconds(600).await;
        fixture.cluster.heal().await;
    });
    assert_eq!(outcomes.unwrap(), [SettleOutcome::Acked]);
    fixture.send("idle", 0..2, 1).await;
    expect(&idle, 0..2).await;
    expect(&busy, 1..5).await;
    expect(&awaiting, 1..3).await;
    assert_eq!(fixture.counts("busy").await, (0, 0));
}

#[tokio::test(start_paused = true)]
async fn a_full_dead_letter_queue_stops_no_feed_and_gets_every_reject_later() {
    let fixture = Fixture::start().await;
    let admin = fixture.client.admin();
    admin
        .create_queue("dead", QueueSettings { length_max: Some(1), ..QueueSettings::default() })
        .await
        .unwrap();
    admin
        .create_queue("q", QueueSettings { dead_letter: Some("dead".into()), ..QueueSettings::default() })
        .await
        .unwrap();
    let feed = fixture.attach("q", Flow::Prefetch(1)).await;
    fixture.send("q", 0..5, 1).await;
    for _ in 0..3 {
        let delivery = next(&feed).await;
        feed.finish(delivery.size(), Some(SettleItem::reject(delivery.token())));
    }
    expect(&feed, 3..5).await;
    expect(&fixture.attach("dead", Flow::Window).await, 0..3).await;
}

#[tokio::test(start_paused = true)]
async fn a_connection_keeps_its_message_until_it_is_lost_and_only_a_deleted_queue_ends_a_feed() {
    let fixture = Fixture::start().await;
    let first = fixture.open("q", Flow::Credit).await;
    fixture.send("q", 0..1, 1).await;
    next(&first).await;
    let second = fixture.attach("q", Flow::Prefetch(1)).await;
    pass_seconds(60).await;
    assert_eq!(second.ready_count(), 0);
    drop(first);
    pass_seconds(11).await;
    assert_eq!(second.ready_count(), 1);
    fixture.client.admin().delete_queue("q").await.unwrap();
    assert!(second.until(|_| false).await.unwrap_err().is_queue_missing());
}

#[tokio::test(start_paused = true)]
async fn the_parts_of_a_queue_share_one_prefetch_count_and_a_pause_releases_in_all() {
    let fixture = Fixture::start().await;
    let mut settings = Extended::<QueueSettings>::default();
    settings.extra.parts = Some(4);
    fixture.client.admin().extended().create_queue("q", "", settings, Annotations::new()).await.unwrap();
    for number in 0..60_u8 {
        fixture.client.send("q", [Message::new(vec![number]).group(vec![number % 10])]).await.unwrap();
    }
    let feed = fixture.attach("q", Flow::Prefetch(20)).await;
    pass_seconds(1).await;
    assert_eq!(fixture.counts("q").await, (40, 20));
    feed.pause();
    feed.flush().await;
    assert_eq!(fixture.counts("q").await, (60, 0));
    let mut expected: Vec<u8> = (0..10).collect();
    for _ in 0..60 {
        let delivery = next(&feed).await;
        let number = delivery.decode().message.body[0];
        assert_eq!(std::mem::replace(&mut expected[usize::from(number % 10)], number + 10), number);
        ack(&feed, delivery);
    }
    feed.detach().await;
    assert_eq!((fixture.counts("q").await, fixture.pool.used_bytes()), ((0, 0), 0));
}

/// Uses a short lease, since simulating hours of a cluster would take too long.
#[tokio::test(start_paused = true)]
async fn one_renewal_extends_all_leases_of_a_stream() {
    let fixture = Fixture::start().await;
    fixture.open("q", Flow::Credit).await.detach().await;
    fixture.send("q", 0..3, 1).await;
    let mut stream = fixture.client.consumer("q").open_encoded(3).await.unwrap();
    for _ in 0..5 {
        let _ = timeout(Duration::from_secs(3), async { while stream.next().await.is_ok() {} }).await;
        stream.extend_leases();
    }
    assert_eq!(fixture.counts("q").await, (0, 3));
}

#[tokio::test(start_paused = true)]
async fn prefetched_messages_keep_their_leases_when_the_leader_changes() {
    let fixture = Fixture::start().await;
    let feed = fixture.open("q", Flow::Prefetch(100)).await;
    fixture.send("q", 0..10, 1).await;
    expect(&feed, 0..2).await;
    fixture.cluster.move_leader(fixture.cluster.leader().await % 3 + 1).await;
    pass_seconds(5).await;
    assert!(feed.was_interrupted());
    let rest = feed.take(100, usize::MAX);
    assert!(rest.iter().map(|delivery| delivery.decode().message.body[0]).eq(2..10));
    assert!(rest.iter().all(|delivery| delivery.redelivery().is_none()));
}

#[tokio::test(start_paused = true)]
async fn a_buffer_is_not_redelivered_when_the_leader_changes_whatever_the_flow_and_the_parts() {
    let fixture = Fixture::start().await;
    for (number, flow) in FLOWS.into_iter().enumerate() {
        for parts in [None, Some(3)] {
            let queue = format!("q{number}-{}", parts.unwrap_or(0));
            let mut settings = Extended::<QueueSettings>::default();
            settings.extra.parts = parts;
            let admin = fixture.client.admin();
            admin.extended().create_queue(&queue, "", settings, Annotations::new()).await.unwrap();
            let feed = fixture.attach(&queue, flow).await;
            for body in 0..12 {
                let message = Message::new(vec![body]).group(format!("key{body}"));
                fixture.client.send(&queue, [message]).await.unwrap();
            }
            feed.until(|feed| feed.ready_count() > 0).await.unwrap();
            sleep(Duration::from_millis(200)).await;
            fixture.cluster.move_leader(fixture.cluster.leader().await % 3 + 1).await;
            feed.until(Feed::was_interrupted).await.unwrap();
            let mut bodies = Vec::new();
            while bodies.len() < 12 {
                let delivery = next(&feed).await;
                assert!(delivery.redelivery().is_none(), "{flow:?} with {parts:?} parts");
                bodies.push(delivery.decode().message.body[0]);
                ack(&feed, delivery);
            }
            bodies.sort_unstable();
            assert!(bodies.into_iter().eq(0..12));
            pass_seconds(10).await;
            assert!(feed.ready_count() == 0 && !feed.was_cut_off());
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_feed_that_finds_no_leader_says_that_it_is_cut_off() {
    let mut fixture = Fixture::start().await;
    let feed = fixture.open("q", Flow::Window).await;
    fixture.cluster.lose_majority().await;
    timeout(Duration::from_secs(60), feed.until(Feed::was_cut_off)).await.unwrap().unwrap();
}

#[tokio::test(start_paused = true)]
async fn after_an_overdraft_a_window_is_fetched_in_steps_and_in_order() {
    use phalanx_client::DeliveryMemory as _;

    let fixture = Fixture::start().await;
    let feed = fixture.open("q", Flow::Window).await;
    feed.memory().overdraw(1);
    feed.memory().free(1);
    feed.pause();
    feed.flush().await;
    fixture.send("q", 0..50, 1).await;
    feed.resume();
    pass_seconds(1).await;
    assert_eq!(fixture.counts("q").await, (18, 32));
    expect(&feed, 0..50).await;
}

#[tokio::test(start_paused = true)]
async fn both_ways_to_outlast_a_short_grace_keep_a_message_and_then_return_it() {
    let fixture = Fixture::start().await;
    let settings = QueueSettings { resume: Some(Duration::from_secs(1)), ..QueueSettings::default() };
    for (queue, tenure) in [("a", Tenure::Connection), ("b", Tenure::Renewed)] {
        fixture.client.admin().create_queue(queue, settings.clone()).await.unwrap();
        let mut consumer = fixture.client.consumer(queue);
        if tenure == Tenure::Connection {
            consumer = consumer.resume_min(Duration::from_secs(10));
        }
        let feed = Feed::open(consumer, Flow::Window, tenure, &fixture.pool).await.unwrap();
        fixture.send(queue, 0..1, 1).await;
        next(&feed).await;
        pass_seconds(45).await;
        drop(feed);
        pass_seconds(8).await;
        assert_eq!(fixture.counts(queue).await, (0, 1), "{tenure:?}");
        pass_seconds(30).await;
        assert_eq!(fixture.counts(queue).await, (1, 0), "{tenure:?}");
    }
}
