//! An object is what its creator has declared, and only an older one is recognised by its name.

use std::time::Duration;

use bytes::Bytes;
use phalanx_client::{
    Annotations, BackupOptions, Client, Declaration, Error, Extended, QueueSettings, TopicSettings, Trait,
};
use phalanx_levels::{Feature, LEVEL};
use phalanx_proto::v1;

use crate::backups::{back_up, restore};
use crate::deletions::start_at;
use crate::support::TestCluster;

async fn declaration_of(client: &Client, name: &str) -> Declaration {
    client.admin().declaration_of(name).await.unwrap().1
}

/// Whether an update by a released program that may know `forward_to` clears it.
async fn old_update_clears(cluster: &TestCluster, name: &str) -> bool {
    let update = v1::UpdateQueueRequest { name: name.to_owned(), ..Default::default() };
    cluster.queues(1).update_queue(update).await.unwrap().into_inner().settings.unwrap().forward_to.is_empty()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_name_makes_an_object_a_gateways_only_if_it_is_older_than_declarations() {
    let (mut cluster, client) = start_at(Feature::Declarations.level() - 1).await;
    let admin = client.admin();
    let declared = Declaration::new("line", "queue", [Trait::Housekeeping]);
    let mut forwarding = Extended::<QueueSettings>::default();
    forwarding.extra.forward_to = Some("next".into());
    for age in ["old", "new"] {
        admin.create_topic(&format!("{age}~1"), TopicSettings::default()).await.unwrap();
        let fifo = format!("{age}.fifo");
        admin.extended().create_queue(&fifo, "", forwarding.clone(), Annotations::new()).await.unwrap();
        admin.declaring(declared.clone()).create_queue(age, QueueSettings::default()).await.unwrap();
        admin.upgrade().await.unwrap();
    }
    let old = declaration_of(&client, "old~1").await;
    assert!(old.is_recognised && old.traits.has(Trait::LimitsOnlyBytes));
    assert_eq!(declaration_of(&client, "new~1").await, Declaration::default());
    for name in ["old.fifo", "new.fifo"] {
        assert!(old_update_clears(&cluster, name).await, "only a mark keeps the settings of {name}");
    }
    assert_eq!(declaration_of(&client, "old").await, Declaration::recognised());
    assert_eq!(declaration_of(&client, "new").await, declared);

    // These are copies of what an older gateway has made.
    let marked = Annotations::from([("kafka.topic-id".to_owned(), "1".into())]);
    admin.create_topic_with("marked~0", TopicSettings::default(), marked).await.unwrap();
    let copying = admin.declaring(Declaration::recognised());
    copying.create_topic("copied~0", TopicSettings::default()).await.unwrap();
    for name in ["marked~0", "copied~0"] {
        assert_eq!(declaration_of(&client, name).await, old, "{name}");
    }
    cluster.stop_all().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_declared_trait_outlasts_updates_moves_restarts_restores_and_the_deletion() {
    let (mut cluster, client) = start_at(LEVEL).await;
    let admin = client.admin();
    let declared = Declaration::new("line", "cache", [Trait::Housekeeping]);
    let queue = admin.declaring(declared.clone()).create_queue("q", QueueSettings::default()).await.unwrap();
    admin.create_queue("q", QueueSettings::default()).await.unwrap();
    admin.create_queue("plain", QueueSettings::default()).await.unwrap();
    let changed = QueueSettings { lease: Some(Duration::from_secs(5)), ..QueueSettings::default() };
    admin.update_queue("q", changed, None).await.unwrap();
    admin.move_queue("q", if queue.shard == 1 { 2 } else { 1 }).await.unwrap();
    cluster.stop_all().await;
    cluster.start_all().await;
    let backup = back_up(&crate::topics::client(&cluster).await, BackupOptions::default()).await;
    cluster.stop_all().await;

    let (mut cluster, client) = start_at(LEVEL).await;
    let admin = client.admin();
    restore(&client, &backup, BackupOptions::default()).await;
    assert_eq!(*admin.extended().queue_info("q").await.unwrap().queue().declaration(), declared);
    for (name, discarded) in [("q", 0), ("plain", 1)] {
        client.send(name, ["m"]).await.unwrap();
        admin.purge_queue(name).await.unwrap();
        assert_eq!(admin.books(name).await.unwrap().discarded, discarded, "{name}");
        client.send(name, ["m"]).await.unwrap();
        admin.delete_queue(name).await.unwrap();
    }
    let deleted = admin.list_books(&phalanx_client::BooksQuery::default()).await.unwrap().books;
    let discarded: u64 = deleted.iter().map(|books| books.discarded).sum();
    assert_eq!(discarded, 2, "only those of the plain queue: {deleted:?}");
    cluster.stop_all().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_unknown_trait_or_an_overlong_kind_is_refused_by_name() {
    let (mut cluster, client) = start_at(LEVEL).await;
    let declaration = Some(v1::Declaration { traits: vec!["flies".into()], ..Default::default() });
    let create = v1::CreateQueueRequest { name: "q".into(), declaration, ..Default::default() };
    let refusal = cluster.queues(1).create_queue(create).await.unwrap_err();
    assert!(refusal.message().contains("\"flies\", which is no trait"), "{refusal}");
    let admin = client.admin().declaring(Declaration::new("line", &"k".repeat(65), []));
    let refusal = admin.create_queue("q", QueueSettings::default()).await.unwrap_err();
    assert!(matches!(refusal, Error::Invalid { .. }) && refusal.to_string().contains("declaration.kind"));
    cluster.stop_all().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_restore_below_their_level_stores_no_declarations_and_refuses_traits() {
    let (mut cluster, client) = start_at(LEVEL).await;
    client.admin().create_queue("plain", QueueSettings::default()).await.unwrap();
    let plain = back_up(&client, BackupOptions::default()).await;
    let admin = client.admin().declaring(Declaration::new("line", "queue", [Trait::IgnoresPriority]));
    admin.create_queue("q", QueueSettings::default()).await.unwrap();
    let with_trait = back_up(&client, BackupOptions::default()).await;
    cluster.stop_all().await;

    let (mut cluster, client) = start_at(Feature::Declarations.level() - 1).await;
    let admin = client.admin();
    let chunks = futures::stream::iter([Ok(Bytes::from(with_trait))]);
    let refusal = admin.restore_backup_with(chunks, BackupOptions::default()).await.unwrap_err();
    assert!(refusal.to_string().contains("declare need feature level 11"), "{refusal}");
    restore(&client, &plain, BackupOptions::default()).await;
    assert_eq!(declaration_of(&client, "plain").await, Declaration::recognised());
    client.send("plain", ["m"]).await.unwrap();
    cluster.stop_all().await;
}
