//! Searching a queue: by state and by a part of the body, newest first, with cut bodies; the oldest groups.

use std::time::Duration;

use phalanx_client::{
    Admin, Client, Error, Message, MessageState, Peek, PeekPage, QueueSettings, Selection, SelectionAction,
    TopicSettings,
};
use phalanx_state_machine::limits::PEEK_STEPS_MAX;
use phalanx_state_machine::machine::Machine;

use crate::support::{TestCluster, eventually};
use crate::topics::{client, settings_for};

const MIB: u64 = 1024 * 1024;

async fn all_pages(admin: &Admin, queue: &str, mut peek: Peek) -> Vec<PeekPage> {
    let mut pages = Vec::new();
    loop {
        let page = admin.peek(queue, peek.clone()).await.unwrap();
        let next = page.next_sequence;
        pages.push(page);
        let Some(next) = next else { return pages };
        peek.from_sequence = next;
    }
}

fn sequences(pages: &[PeekPage]) -> Vec<u64> {
    pages.iter().flat_map(|page| &page.messages).map(|one| one.sequence).collect()
}

/// Checks what the pages show in both directions, and how many messages they have examined.
async fn expect(admin: &Admin, queue: &str, peek: Peek, mut expected: Vec<u64>, looked_at: u64) {
    for newest_first in [false, true] {
        let peek = Peek { newest_first, max_messages: 7, ..peek.clone() };
        let pages = all_pages(admin, queue, peek.clone()).await;
        assert_eq!(sequences(&pages), expected, "{queue}: {peek:?}");
        assert_eq!(pages.iter().map(|page| page.looked_at).sum::<u64>(), looked_at, "{queue}: {peek:?}");
        expected.reverse();
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn pages_find_each_message_once_in_both_directions_in_queues_and_subscriptions() {
    let mut cluster = TestCluster::started(3).await;
    let client = client(&cluster).await;
    let admin = client.admin();
    admin.create_queue("jobs", QueueSettings::default()).await.unwrap();
    admin.create_topic("news", TopicSettings::default()).await.unwrap();
    admin.create_subscription("news", "all", settings_for("", "")).await.unwrap();
    admin.create_subscription("news", "even", settings_for("", "odd = 0")).await.unwrap();
    let message = |n: u64| {
        let message = Message::new(format!("number <{n}>")).header("odd", (n % 2).to_string());
        message.group(if n.is_multiple_of(3) { "third" } else { "" })
    };
    for name in ["jobs", "news"] {
        client.send(name, (1..=150).map(message)).await.unwrap();
    }
    for (queue, step) in [("jobs", 1), ("news/all", 1), ("news/even", 2)] {
        let held = client.receiver(queue).receive(10, Duration::ZERO).await.unwrap();
        let all: Vec<u64> = (1..=150).filter(|n| n % step == 0).collect();
        let those = |keep: fn(&u64) -> bool| all.iter().copied().filter(keep).collect::<Vec<_>>();
        let (count, any) = (all.len() as u64, Peek::default());
        expect(&admin, queue, any.clone(), all.clone(), count).await;
        let in_state = |state| Peek { state: Some(state), ..any.clone() };
        expect(&admin, queue, in_state(MessageState::Leased), all[..10].to_vec(), 10).await;
        expect(&admin, queue, in_state(MessageState::Ready), all[10..].to_vec(), count - 10).await;
        expect(&admin, queue, in_state(MessageState::Parked), Vec::new(), 0).await;
        let of_group = Peek { group: "third".into(), ..any.clone() };
        expect(&admin, queue, of_group, those(|n| n % 3 == 0), count / 3).await;
        let by_body = Peek { body_contains: "0>".into(), body_bytes_max: Some(2), ..any.clone() };
        expect(&admin, queue, by_body, those(|n| n % 10 == 0), count).await;
        expect(&admin, queue, Peek { sequences: vec![150, 2, 999, 64], ..any }, vec![2, 64, 150], 3).await;
        drop(held);
    }
    cluster.stop_all().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_search_of_large_bodies_on_disk_reads_a_bounded_amount_for_each_call() {
    const BODY_BYTES: u64 = MIB / 2;
    const COUNT: u64 = 64;
    let mut cluster = TestCluster::new(1);
    let config = cluster.config_mut(1);
    (config.limits.payload_memory_bytes, config.limits.request_bytes) = (MIB, 768 * 1024);
    (config.wal.segment_bytes, config.wal.budget_bytes) = (4 * MIB, 32 * MIB);
    cluster.start_all().await;
    let client = Client::connect([cluster.client_address(1)]).await.unwrap();
    let admin = client.admin();
    admin.create_queue("large", QueueSettings::default()).await.unwrap();
    for n in 1..=COUNT {
        let mut body = vec![b'.'; BODY_BYTES as usize];
        body[400_000] = if n % 30 == 0 { b'!' } else { b'.' };
        client.send("large", [Message::new(body).header("n", n.to_string())]).await.unwrap();
    }
    let replicas = cluster.node(1).state().replicas();
    let resident = || replicas.iter().map(|replica| replica.group.read(Machine::resident_bytes)).sum::<u64>();
    eventually("the bodies are only on disk", async || (resident() <= MIB).then_some(())).await;
    drop(replicas);

    let list = Peek { max_messages: 1_000, newest_first: true, body_bytes_max: Some(200), ..Peek::default() };
    for (body_bytes_max, read_bytes_max) in [(None, 3 * MIB), (Some(0), 27 * MIB)] {
        let search = Peek { body_contains: "!".into(), body_bytes_max, ..list.clone() };
        let pages = all_pages(&admin, "large", search).await;
        assert_eq!(sequences(&pages), [60, 30]);
        assert!(pages.iter().all(|page| page.looked_at * BODY_BYTES <= read_bytes_max));
    }
    let pages = all_pages(&admin, "large", list.clone()).await;
    assert!(pages[0].messages.len() >= 40, "cut bodies leave room for more messages");
    assert!(sequences(&pages).into_iter().eq((1..=COUNT).rev()));
    let newest = &pages[0].messages[0];
    assert_eq!((newest.message.body.len(), newest.body_len), (200, BODY_BYTES));
    assert_eq!(newest.message.headers["n"], "64");
    // An answer stays within its size even if nothing is cut off.
    let pages = all_pages(&admin, "large", Peek { body_bytes_max: Some(u32::MAX), ..list }).await;
    assert!(pages.iter().all(|page| page.messages.len() as u64 * BODY_BYTES <= 3 * MIB));
    assert!(sequences(&pages).into_iter().eq((1..=COUNT).rev()));
    cluster.stop_all().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_delete_by_state_or_body_takes_only_what_matches() {
    let mut cluster = TestCluster::started(1).await;
    let client = Client::connect([cluster.client_address(1)]).await.unwrap();
    let admin = client.admin();
    admin.create_queue("jobs", QueueSettings::default()).await.unwrap();
    let later = |body| Message::new(body).delay(Duration::from_secs(3_600));
    client
        .send("jobs", ["a test".into(), later("a test"), later("an order"), "an order".into()])
        .await
        .unwrap();
    let delete =
        async |which| admin.run_on_selection("jobs", which, SelectionAction::Delete).await?.finish().await;
    let delayed = Selection { state: Some(MessageState::Delayed), ..Selection::default() };
    let contradiction = delete(Selection { parked: true, ..delayed.clone() }).await;
    assert!(matches!(contradiction, Err(Error::Invalid { .. })), "{contradiction:?}");
    for (which, left) in [
        (Selection { body_contains: "test".into(), ..delayed.clone() }, vec![1, 3, 4]),
        (delayed, vec![1, 4]),
        (Selection { body_contains: "ord".into(), ..Selection::default() }, vec![1]),
    ] {
        assert_eq!(delete(which).await.unwrap().done, 1);
        assert_eq!(sequences(&all_pages(&admin, "jobs", Peek::default()).await), left);
    }
    cluster.stop_all().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_oldest_groups_come_first_also_behind_a_very_long_one() {
    let mut cluster = TestCluster::started(1).await;
    let client = Client::connect([cluster.client_address(1)]).await.unwrap();
    let admin = client.admin();
    admin.create_queue("jobs", QueueSettings::default()).await.unwrap();
    assert_eq!(admin.oldest_groups("jobs", 5).await.unwrap(), []);
    let long = PEEK_STEPS_MAX as u64;
    let message = |n: u64| Message::new("m").group(if n <= long { "long".to_owned() } else { n.to_string() });
    let messages: Vec<Message> = (1..=long + 9_000).map(message).collect();
    for some in messages.chunks(1_000) {
        client.send("jobs", some.to_vec()).await.unwrap();
    }
    for expected in [vec![], vec![1], vec![1, long + 1, long + 2, long + 3]] {
        let oldest = admin.oldest_groups("jobs", expected.len() as u32).await.unwrap();
        assert_eq!(oldest.iter().map(|group| group.first_sequence).collect::<Vec<_>>(), expected);
    }
    cluster.stop_all().await;
}
