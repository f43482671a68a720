//! Shards are added to a running cluster.

use phalanx_client::{Error, Message, NodeChange, QueueSettings};
use phalanx_server::routing::remote_command::run_on_leader;
use phalanx_state_machine::command::{AddShards, Command, CommandKind, NewShard};

use crate::support::{SOON, TestCluster, eventually};
use crate::topics::client;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn added_shards_keep_their_messages_through_a_restart_with_the_old_configuration() {
    let mut cluster = TestCluster::started(3).await;
    let client = client(&cluster).await;
    let admin = client.admin();
    for total in [0, 257] {
        assert!(matches!(admin.add_shards(total).await, Err(Error::Invalid { .. })));
    }
    let (first, second) = tokio::join!(admin.add_shards(5), admin.add_shards(5));
    assert_eq!((first.unwrap(), second.unwrap(), admin.add_shards(2).await.unwrap()), (5, 5, 5));
    admin.create_queue("orders", QueueSettings::default()).await.unwrap();
    eventually("it takes a queue", async || admin.move_queue("orders", 5).await.ok()).await;
    client.send("orders", [Message::new("kept")]).await.unwrap();
    cluster.stop_all().await;
    cluster.start_all().await;
    assert_eq!(admin.queue_info("orders").await.unwrap().queue.shard, 5);
    let mut consumer = client.consumer("orders").open().await.unwrap();
    assert_eq!(&consumer.next().await.unwrap().unwrap().body()[..], b"kept");
    cluster.stop_all().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_shard_whose_first_founder_loses_its_disk_opens_when_that_is_replaced() {
    let mut cluster = TestCluster::started(3).await;
    let admin = client(&cluster).await.admin();
    cluster.crash(3).await;
    let shards = vec![NewShard { group: 4, nodes: vec![3, 1, 2] }];
    let add = Command::from(CommandKind::AddShards(AddShards { shards }));
    eventually("the shard is added", async || {
        run_on_leader(cluster.node(1).state(), 0, add.clone(), SOON).await.ok()
    })
    .await;
    let leader = eventually("the other founders begin the group", async || {
        [1, 2].into_iter().filter_map(|id| cluster.node(id).state().replica(4)).find(|one| one.is_leader())
    })
    .await;
    assert!(!leader.group.is_replicated());
    drop(leader);
    admin.create_queue("orders", QueueSettings::default()).await.unwrap();
    assert!(matches!(admin.move_queue("orders", 4).await, Err(Error::Invalid { .. })));

    cluster.wipe(3);
    admin.change_node(3, NodeChange::Replace).await.unwrap();
    cluster.start_some(&[3]).await;
    assert_eq!(tokio::time::timeout(SOON, admin.add_shards(4)).await.unwrap().unwrap(), 4);
    eventually("it takes a queue", async || admin.move_queue("orders", 4).await.ok()).await;
    assert_eq!(cluster.fatal_errors(), [""; 0]);
    cluster.stop_all().await;
}
