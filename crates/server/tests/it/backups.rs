//! A backup is a consistent snapshot of all shards, and a restore gives a cluster that applications can use.

use std::time::Duration;

use bytes::Bytes;
use futures::{StreamExt as _, TryStreamExt as _};
use phalanx_client::{
    Access, AccessAction, AccessRule, BackupOptions, Client, Conditions, Error, Policy, QueueSettings,
    Restored, TopicSettings,
};

use crate::access::{PASSWORD, user};
use crate::access_keys::cluster_with_keys;
use crate::support::{TestCluster, eventually};
use crate::topics::{client, drain};

/// Fits into a request of a test's cluster.
const CHUNK_BYTES: usize = 64 * 1024;

pub async fn back_up(client: &Client, options: BackupOptions) -> Vec<u8> {
    let chunks: Vec<_> =
        client.admin().create_backup_with(options).await.unwrap().try_collect().await.unwrap();
    chunks.concat()
}

pub async fn restore(client: &Client, backup: &[u8], options: BackupOptions) -> Restored {
    let chunks: Vec<_> = backup.chunks(CHUNK_BYTES).map(|chunk| Ok(Bytes::copy_from_slice(chunk))).collect();
    client.admin().restore_backup_with(futures::stream::iter(chunks), options).await.unwrap()
}

async fn ready(client: &Client, queue: &str) -> u64 {
    client.admin().queue_info(queue).await.unwrap().ready
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn messages_that_go_round_between_shards_while_a_backup_is_read_are_in_it_once() {
    let mut old = TestCluster::started(3).await;
    let source = client(&old).await;
    let admin = source.admin();
    let rejecting_to =
        |target: &str| QueueSettings { dead_letter: Some(target.into()), ..Default::default() };
    for queue in ["wait", "big", "work"] {
        admin.create_queue(queue, QueueSettings::default()).await.unwrap();
    }
    for (queue, target) in [("wait", "work"), ("work", "wait")] {
        admin.update_queue(queue, rejecting_to(target), None).await.unwrap();
        source.send(queue, vec![queue; 10]).await.unwrap();
    }
    // More than the buffers between a node and its client hold, so that the shard behind it is read late.
    for _ in 0..250 {
        source.send("big", [vec![7_u8; 100_000]]).await.unwrap();
    }

    let mut chunks = admin.create_backup().await.unwrap();
    let mut backup = Vec::new();
    while backup.len() < 1 << 20 {
        backup.extend(chunks.next().await.unwrap().unwrap());
    }
    for delivery in source.receiver("work").receive(10, Duration::ZERO).await.unwrap() {
        delivery.reject().await.unwrap();
    }
    eventually("they have changed their shard", async || {
        let leaving = admin.queue_info("work").await.unwrap().leaving;
        (ready(&source, "wait").await == 20 && leaving == 0).then_some(())
    })
    .await;
    backup.extend(chunks.try_collect::<Vec<_>>().await.unwrap().concat());
    old.stop_all().await;

    let mut new = TestCluster::started(1).await;
    let restored = Client::connect([new.client_address(1)]).await.unwrap();
    restore(&restored, &backup, BackupOptions::default()).await;
    assert_eq!([ready(&restored, "wait").await, ready(&restored, "work").await], [10, 10]);
    new.stop_all().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn programs_log_in_after_a_restore_with_their_passwords_and_keys_unless_access_is_left_out() {
    let dir = tempfile::tempdir().unwrap();
    let (mut old, root) = cluster_with_keys(1, dir.path()).await;
    let admin = root.admin();
    let rules = vec![AccessRule::everywhere([AccessAction::Send])];
    admin.put_access(Access { name: "role:shop".into(), rules, ..Access::default() }, None).await.unwrap();
    let ann = Access { name: "user:ann".into(), roles: vec!["role:shop".into()], ..Access::default() };
    admin.put_access(ann, Some(PASSWORD)).await.unwrap();
    admin.put_access(Access { name: "user:bob".into(), ..Access::default() }, None).await.unwrap();
    let revoked = admin.create_access_key("user:bob").await.unwrap();
    admin.revoke_access_keys("user:bob").await.unwrap();
    let keys = [
        admin.create_access_key("user:ann").await.unwrap(),
        admin.create_access_key("user:bob").await.unwrap(),
    ];
    let settings = QueueSettings { lease: Some(Duration::from_secs(77)), ..QueueSettings::default() };
    admin
        .put_policy(Policy { name: "slow".into(), pattern: "#".into(), precedence: 0, settings })
        .await
        .unwrap();
    admin.create_queue("orders", QueueSettings::default()).await.unwrap();
    let policies = admin.policies().await.unwrap();
    let (all, mut without_access) = (BackupOptions::default(), BackupOptions::default());
    without_access.without_access = true;
    let (whole, partial) = (back_up(&root, all).await, back_up(&root, without_access).await);
    assert!(!partial.windows(6).any(|bytes| bytes == b"argon2"));
    old.stop_all().await;

    for (backup, options) in [(&whole, without_access), (&partial, all)] {
        let (mut new, root) = cluster_with_keys(1, dir.path()).await;
        let restored = restore(&root, backup, options).await;
        assert_eq!((restored.policies, restored.access_entries), (1, 0));
        assert!(user(&new, 1, "ann", PASSWORD).await.is_err());
        new.stop_all().await;
    }

    let (mut new, root) = cluster_with_keys(1, dir.path()).await;
    let admin = root.admin();
    admin.put_access(Access { name: "user:bob".into(), ..Access::default() }, None).await.unwrap();
    let restored = restore(&root, &whole, all).await;
    assert_eq!((restored.access_entries, restored.names_taken), (2, 1));
    let find = |id: &str| new.node(1).access_keys().find(id);
    for key in &keys {
        assert_eq!(eventually("the key works", async || find(&key.id)).await.secret, key.secret);
    }
    assert!(find(&revoked.id).is_none());
    let ann = user(&new, 1, "ann", PASSWORD).await.unwrap();
    ann.send("orders", ["allowed"]).await.unwrap();
    assert!(matches!(ann.admin().delete_queue("orders").await, Err(Error::Denied { .. })));
    admin.revoke_access_keys("user:ann").await.unwrap();
    eventually("a restored key can be revoked", async || find(&keys[0].id).is_none().then_some(())).await;

    assert_eq!(admin.policies().await.unwrap(), policies);
    let lease = async || admin.queue_info("orders").await.unwrap().queue.settings.lease;
    assert_eq!(lease().await, Some(Duration::from_secs(77)));
    admin.delete_policy("slow").await.unwrap();
    eventually("the lease was the policy's", async || {
        (lease().await != Some(Duration::from_secs(77))).then_some(())
    })
    .await;
    new.stop_all().await;
}

/// Replaces `dest` by a queue on the shard of `far`. Fails unless that gets what was published meanwhile.
async fn replace_destination(client: &Client) {
    client.admin().delete_queue("dest").await.unwrap();
    client.send("amqp.topics", ["meanwhile"]).await.unwrap();
    client.admin().create_queue_beside("dest", "far", QueueSettings::default()).await.unwrap();
    assert_eq!(drain(client, "dest", 1).await, ["meanwhile"]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_new_queue_inherits_its_binding_on_another_shard_after_moves_and_after_a_restore() {
    let mut old = TestCluster::started(3).await;
    let source = client(&old).await;
    let admin = source.admin();
    let tree = admin.create_topic("amqp.topics", TopicSettings::default()).await.unwrap();
    let far = admin.create_queue("far", QueueSettings::default()).await.unwrap();
    assert_ne!(tree.shard, far.shard);
    admin.create_queue("dest", QueueSettings::default()).await.unwrap();
    admin.create_binding("amqp.topics", "sub", "dest", Conditions::default(), None).await.unwrap();
    let third_shard = (1..=3).find(|shard| ![tree.shard, far.shard].contains(shard)).unwrap();
    for (moved, shard) in [("dest", third_shard), ("amqp.topics", far.shard)] {
        replace_destination(&source).await;
        admin.move_queue(moved, shard).await.unwrap();
        source.send("amqp.topics", [moved]).await.unwrap();
        assert_eq!(drain(&source, "dest", 1).await, [moved]);
    }
    replace_destination(&source).await;
    source.send("amqp.topics", ["saved"]).await.unwrap();
    let backup = back_up(&source, BackupOptions::default()).await;
    old.stop_all().await;

    let mut new = TestCluster::started(3).await;
    let restored = client(&new).await;
    restore(&restored, &backup, BackupOptions::default()).await;
    restored.send("amqp.topics", ["later"]).await.unwrap();
    assert_eq!(drain(&restored, "dest", 2).await, ["saved", "later"]);
    replace_destination(&restored).await;
    new.stop_all().await;
}
