//! A cluster whose commits take longer than the client's timeouts still serves.

use std::time::Duration;

use futures::future::try_join_all;

use crate::fake::Cluster;

fn slow_cluster(commit_s: u64) -> Cluster {
    let cluster = Cluster::start(3);
    cluster.lock().commit_time = Duration::from_secs(commit_s);
    cluster
}

#[tokio::test(start_paused = true)]
async fn a_call_outlasts_a_commit_that_is_slower_than_its_first_attempt() {
    let cluster = slow_cluster(8);
    cluster.client().await.send("q", ["a"]).await.unwrap();
    assert_eq!(cluster.bodies(), ["a"]);
}

#[tokio::test(start_paused = true)]
async fn a_producer_outlasts_commits_that_are_slower_than_the_stall_timeout() {
    let cluster = slow_cluster(8);
    let producer = cluster.client().await.producer("q").open().await.unwrap();
    for body in ["a", "b"] {
        producer.send(body).await.unwrap();
    }
    assert_eq!(cluster.bodies(), ["a", "b"]);
}

#[tokio::test(start_paused = true)]
async fn consumers_attach_settle_and_close_although_each_step_is_slower_than_the_stall_timeout() {
    const COUNT: usize = 20;
    let cluster = slow_cluster(8);
    let client = cluster.client().await;
    client.send("q", ["a"; COUNT]).await.unwrap();
    let consume = async || {
        let mut consumer = client.consumer("q").window(1).open().await?;
        consumer.next().await.expect("nobody closed it")?.ack().await?;
        consumer.close().await
    };
    try_join_all((0..COUNT).map(|_| consume())).await.unwrap();
}
