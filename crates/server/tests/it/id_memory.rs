//! The memory of a shard's smallest node bounds the ids that its queues remember.

use phalanx_client::{Error, Message, QueueSettings};
use phalanx_state_machine::limits::ID_BYTES;

use crate::support::{TestCluster, eventually};
use crate::topics::{client, drain};

const MIB: u64 = 1024 * 1024;
const BATCH: u64 = 2_048;

async fn wait_until_entries_name(cluster: &TestCluster, nodes: &[u64], bytes: u64) {
    eventually("the nodes know the bound", async || {
        let mut replicas = nodes.iter().flat_map(|node| cluster.node(*node).state().replicas());
        replicas.all(|replica| replica.clock.batch(Vec::new()).memory_bytes_max == bytes).then_some(())
    })
    .await;
}

fn message(number: u64) -> Message {
    Message::new("a body").deduplication_id(format!("order-{number:012}"))
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_small_node_stops_only_new_ids_of_the_largest_queue_and_only_while_it_is_there() {
    let mut cluster = TestCluster::new(3);
    cluster.config_mut(3).limits.memory_bytes = 128 * MIB;
    let room_of = |cluster: &TestCluster, node| cluster.config(node).limits.id_memory_bytes() / 4 * 3;
    cluster.start_all().await;
    let client = client(&cluster).await;
    for queue in ["large", "small"] {
        client.admin().create_queue(queue, QueueSettings::default()).await.unwrap();
    }
    wait_until_entries_name(&cluster, &[1, 2, 3], room_of(&cluster, 3)).await;

    // The request ids take a little of what is free, so the last batch would fit only by luck.
    let count = room_of(&cluster, 3) / ID_BYTES - BATCH;
    for start in (0..count).step_by(BATCH as usize) {
        client.send("large", (start..start + BATCH).map(message)).await.unwrap();
    }
    let too_many = || (count..=count + BATCH).map(message);
    let error = client.send("large", too_many()).await.unwrap_err();
    assert!(matches!(&error, Error::DedupFull { message, .. } if message.contains("limits.memory_bytes")));
    assert!(client.send("large", [message(0)]).await.unwrap()[0].duplicate);
    client.send("small", [message(0)]).await.unwrap();
    assert_eq!(drain(&client, "small", 1).await, ["a body"]);

    cluster.stop(3).await;
    wait_until_entries_name(&cluster, &[1, 2], room_of(&cluster, 1)).await;
    assert!(client.send("large", too_many()).await.unwrap().iter().all(|sent| !sent.duplicate));
    cluster.stop_all().await;
}
