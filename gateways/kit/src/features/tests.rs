use futures::FutureExt as _;
use phalanx_memory::{MemoryBroker, MemoryCluster};
use tokio::time::timeout;

use super::*;

/// Longer than any election and retry.
const RECOVERY: Duration = Duration::from_secs(120);

#[tokio::test(start_paused = true)]
async fn the_first_read_gives_the_level_of_a_cluster_that_was_just_founded() {
    let broker = MemoryBroker::start().await.unwrap();
    let client = broker.client_builder().build().unwrap();
    let features = Features::read_or_assume(&client).await.unwrap();
    assert!(Feature::ALL.iter().all(|feature| features.has(*feature)));
    assert!(!features.is_assumed());
}

#[tokio::test(start_paused = true)]
async fn a_node_without_a_quorum_tells_the_level_that_it_knows() {
    let mut cluster = MemoryCluster::start().await;
    let client = cluster.client(1);
    Features::read(&client).await.unwrap();
    cluster.lose_majority().await;
    assert!(Features::read(&client).await.unwrap().is_complete());
}

#[tokio::test(start_paused = true)]
async fn a_cluster_that_does_not_answer_is_not_taken_for_an_old_one() {
    let mut broker = MemoryBroker::start().await.unwrap();
    let client = broker.client().await.unwrap();
    broker.crash().await;
    assert!(Features::read_or_assume(&client).await.is_err());
}

#[test]
fn a_rise_reaches_all_clones_and_wakes_only_those_who_wait_for_its_features() {
    let features = Features::at(Feature::Migration.level());
    let clone = features.clone();
    let mut holds = Box::pin(clone.wait_for(Feature::Holds));
    let mut books = Box::pin(clone.wait_for(Feature::Books));
    assert_eq!(((&mut holds).now_or_never(), (&mut books).now_or_never()), (None, None));
    features.raise(Feature::Holds.level());
    assert_eq!((holds.now_or_never(), books.now_or_never()), (Some(()), None));
    // A node that lags behind may report an earlier level.
    features.raise(1);
    assert!(clone.has(Feature::Holds) && !clone.has(Feature::Books));
}

#[tokio::test(start_paused = true)]
async fn following_outlasts_an_outage_and_ends_at_the_newest_level() {
    let mut broker = MemoryBroker::start().await.unwrap();
    let client = broker.client().await.unwrap();
    broker.crash().await;
    let features = Features::at(Feature::Holds.level());
    let following = tokio::spawn(features.clone().follow(client));
    sleep(RECOVERY).await;
    assert!(features.has(Feature::Holds) && !features.has(Feature::Books));
    broker.restart().await.unwrap();
    timeout(RECOVERY, features.wait_for(Feature::Books)).await.unwrap();
    timeout(RECOVERY, following).await.unwrap().unwrap();
}

#[tokio::test(start_paused = true)]
async fn the_newest_level_and_unknown_higher_ones_are_not_polled() {
    let broker = MemoryBroker::start().await.unwrap();
    let client = broker.client().await.unwrap();
    for level in [LEVEL, LEVEL + 1] {
        assert_eq!(Features::at(level).follow(client.clone()).now_or_never(), Some(()));
    }
}
