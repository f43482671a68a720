//! The rules for a partitioned queue cover its parts, on whichever nodes they are led.

use std::time::Duration;

use phalanx_client::{Access, AccessAction, AccessNames, AccessRule, Annotations, Extended, QueueSettings};

use crate::access::{PASSWORD, denied, rule, user, with_access_rules};
use crate::support::{TestCluster, eventually};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_rule_for_the_one_name_allows_and_denies_all_parts() {
    let dir = tempfile::tempdir().unwrap();
    let mut cluster = with_access_rules(TestCluster::new(3), 3, dir.path(), "");
    cluster.start_all().await;
    let admin = user(&cluster, 1, "administrator", PASSWORD).await.unwrap().admin();
    let mut settings = Extended::<QueueSettings>::default();
    settings.extra.parts = Some(4);
    admin.extended().create_queue("orders", "", settings, Annotations::new()).await.unwrap();
    let exactly = |action, deny| AccessRule {
        deny,
        names: AccessNames::Exactly("orders".into()),
        ..rule(&[action], "")
    };
    let rules = vec![
        exactly(AccessAction::Send, false),
        rule(&[AccessAction::Receive], "o"),
        exactly(AccessAction::Receive, true),
    ];
    admin
        .put_access(Access { name: "user:ann".into(), rules, ..Access::default() }, Some(PASSWORD))
        .await
        .unwrap();

    let ann = eventually("the node knows ann", async || user(&cluster, 2, "ann", PASSWORD).await.ok()).await;
    for _ in 0..8 {
        ann.send("orders", ["one"]).await.unwrap();
    }
    assert_eq!(ann.admin().queue_info("orders").await.unwrap().ready, 8);
    for name in ["orders", "orders~2of4"] {
        denied(ann.receiver(name).receive(1, Duration::ZERO).await, "receive from");
    }
    assert_eq!(admin.purge_queue("orders").await.unwrap(), 8);
}
