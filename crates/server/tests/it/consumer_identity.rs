//! A queue reports who its consumers are, and who the last one was.

use std::net::SocketAddr;

use phalanx_client::QueueSettings;

use crate::access::{PASSWORD, user, with_access_rules};
use crate::support::{TestCluster, eventually};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_consumer_is_known_by_user_and_address_through_every_node_and_after_it_left() {
    let dir = tempfile::tempdir().unwrap();
    let mut cluster = with_access_rules(TestCluster::new(3), 3, dir.path(), "");
    cluster.start_all().await;
    let root = user(&cluster, 1, "administrator", PASSWORD).await.unwrap();
    let admin = root.admin();
    admin.create_queue("jobs", QueueSettings::default()).await.unwrap();
    assert_eq!(admin.queue_info("jobs").await.unwrap().last_consumer, None);
    for node in 1..=3 {
        let name = format!("worker-{node}");
        let worker = user(&cluster, node, "administrator", PASSWORD).await.unwrap();
        let mut consumer = worker.consumer("jobs").name(name.clone()).open().await.unwrap();
        root.send("jobs", ["done", "done", "worthless"]).await.unwrap();
        for _ in 0..2 {
            consumer.next().await.unwrap().unwrap().ack().await.unwrap();
        }
        consumer.next().await.unwrap().unwrap().reject().await.unwrap();
        let info = admin.queue_info("jobs").await.unwrap();
        let listed = info.consumers.iter().find(|one| one.attached).unwrap();
        assert_eq!((&listed.name, &*listed.user, listed.acked_total), (&name, "user:administrator", 2));
        assert!(listed.address.parse::<SocketAddr>().unwrap().ip().is_loopback());
        assert!(listed.since.is_some() && info.last_consumer.is_none());

        consumer.close().await.unwrap();
        let (last, left) = eventually("it is the last consumer", async || {
            let info = admin.queue_info("jobs").await.unwrap();
            info.last_consumer.filter(|last| last.name == name).zip(info.last_consumer_left)
        })
        .await;
        assert_eq!((&last.address, last.acked_total, last.attached), (&listed.address, 2, false));
        assert!(Some(left) >= last.since);
    }
    cluster.stop_all().await;
}
