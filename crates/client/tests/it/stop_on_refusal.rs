//! Producers that stop at the first refusal: the queue has no gap, whichever node leads.

use std::time::Duration;

use futures::future::join_all;
use futures::stream::{self, StreamExt as _};
use phalanx_client::{Error, Producer, Sent};
use rand::rngs::SmallRng;
use rand::{RngExt as _, SeedableRng as _};

use crate::fake::{Cluster, Fault};

fn numbers(count: usize) -> Vec<String> {
    (0..count).map(|number| number.to_string()).collect()
}

async fn producer(cluster: &Cluster) -> Producer {
    let builder = cluster.client().await.producer("q").stop_on_refusal();
    builder.open().await.expect("the queue is there")
}

/// Sends `count` messages as fast as the window allows, and returns the result of each.
async fn send(producer: &Producer, count: usize) -> Vec<Result<Sent, Error>> {
    let mut confirmations = Vec::new();
    for number in numbers(count) {
        confirmations.push(producer.enqueue(number).await);
    }
    join_all(confirmations.into_iter().map(async |entered| entered?.await)).await
}

#[tokio::test(start_paused = true)]
async fn nothing_behind_the_first_refusal_is_stored_over_leader_changes_and_broken_streams() {
    for seed in 0..10 {
        let mut rng = SmallRng::seed_from_u64(seed);
        let cluster = Cluster::start(3);
        cluster.lock().refused_body = Some("1500");
        let choices = [Fault::BreakBefore, Fault::Refuse("NOT_LEADER"), Fault::Refuse("OVERLOADED")];
        let script = (0..500).map(|_| match rng.random_ratio(1, 3) {
            true => choices[rng.random_range(0..3)],
            false => Fault::None,
        });
        cluster.lock().send_faults.extend(script);
        let moved = cluster.clone();
        let moves = tokio::spawn(async move {
            for leader in [2, 3, 1, 2, 3, 1] {
                tokio::time::sleep(Duration::from_millis(rng.random_range(1..40))).await;
                moved.lock().leader = leader;
            }
        });
        let results = send(&producer(&cluster).await, 3_000).await;
        assert!(results[..1_500].iter().all(Result::is_ok), "seed {seed}");
        assert!(matches!(results[1_500], Err(Error::QueueFull { .. })), "seed {seed}: {:?}", results[1_500]);
        let not_sent = |result: &_| matches!(result, Err(Error::BatchRefused { .. } | Error::Closed));
        assert!(results[1_501..].iter().all(not_sent), "seed {seed}");
        assert_eq!(cluster.bodies(), numbers(1_500), "seed {seed}");
        moves.await.unwrap();
    }
}

#[tokio::test(start_paused = true)]
async fn nothing_is_sent_behind_a_message_whose_outcome_is_unknown() {
    let cluster = Cluster::start(1);
    let producer = producer(&cluster).await;
    producer.send("a").await.unwrap();
    cluster.lock().send_faults.extend([Fault::Swallow; 1_000]);
    let unknown = producer.enqueue("b").await.unwrap();
    cluster.until(|state| state.queues["q"].log.len() == 2).await;
    let behind = producer.enqueue("c").await.unwrap();
    assert!(unknown.await.unwrap_err().is_outcome_unknown());
    assert!(matches!(behind.await, Err(Error::BatchRefused { .. })));
    assert!(matches!(producer.send("d").await, Err(Error::Closed)));
    cluster.lock().send_faults.clear();
    tokio::time::sleep(Duration::from_secs(60)).await;
    assert_eq!(cluster.bodies(), ["a", "b"]);
}

#[tokio::test(start_paused = true)]
async fn what_was_enqueued_before_closing_ends_at_its_first_refusal_too() {
    let cluster = Cluster::start(1);
    cluster.lock().refused_body = Some("30");
    let producer = producer(&cluster).await;
    for number in numbers(50) {
        drop(producer.enqueue(number).await.unwrap());
    }
    assert!(matches!(producer.close().await, Err(Error::QueueFull { .. })));
    assert_eq!(cluster.bodies(), numbers(30));
}

#[tokio::test(start_paused = true)]
async fn a_message_that_the_client_refuses_is_the_last_one_too() {
    let cluster = Cluster::start(1);
    let producer = producer(&cluster).await;
    let before = producer.enqueue("before").await.unwrap();
    assert!(matches!(producer.enqueue(vec![0; 19 << 20]).await, Err(Error::Invalid { .. })));
    assert!(matches!(producer.enqueue("behind").await, Err(Error::Closed)));
    before.await.unwrap();
    assert_eq!(cluster.bodies(), ["before"]);
}

#[tokio::test(start_paused = true)]
async fn send_all_ends_with_it() {
    let cluster = Cluster::start(1);
    cluster.lock().refused_body = Some("7");
    let producer = producer(&cluster).await;
    let results: Vec<_> = producer.send_all(stream::iter(numbers(100_000))).collect().await;
    assert!(results.len() < 10_000, "{}", results.len());
    assert_eq!(results.iter().position(Result::is_err), Some(7));
    assert_eq!(cluster.bodies(), numbers(7));
}
