//! Access keys: every node knows the key that one of them made, until it is revoked.

use std::fs::Permissions;
use std::os::unix::fs::PermissionsExt as _;

use phalanx_client::{Access, AccessAction, AccessRule, Client, Error};
use phalanx_server::AccessKey;

use crate::access::{PASSWORD, user, with_access_rules};
use crate::support::{TestCluster, eventually};

/// A cluster with access rules, whose nodes have the same secret for access keys.
pub async fn cluster_with_keys(nodes: u64, dir: &std::path::Path) -> (TestCluster, Client) {
    let mut cluster = with_access_rules(TestCluster::new(nodes), nodes, dir, "token:ops");
    let file = dir.join("key-secret");
    std::fs::write(&file, "an example of 32 bytes, or more.\n").unwrap();
    std::fs::set_permissions(&file, Permissions::from_mode(0o600)).unwrap();
    for id in 1..=nodes {
        cluster.config_mut(id).access.key_secret.clone_from(&file);
    }
    cluster.start_all().await;
    let root = user(&cluster, 1, "administrator", PASSWORD).await.unwrap();
    (cluster, root)
}

fn find(cluster: &TestCluster, node: u64, id: &str) -> Option<AccessKey> {
    cluster.node(node).access_keys().find(id)
}

/// Waits until no node knows the key.
async fn is_gone(cluster: &TestCluster, id: &str) {
    for node in 1..=3 {
        eventually("the key is not valid any more", async || find(cluster, node, id).is_none().then_some(()))
            .await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_key_works_on_every_node_until_it_is_revoked_or_its_entry_is_deleted() {
    let dir = tempfile::tempdir().unwrap();
    let (mut cluster, root) = cluster_with_keys(3, dir.path()).await;
    let admin = root.admin();
    let ann = Access { name: "user:ann".into(), ..Access::default() };
    admin.put_access(ann.clone(), None).await.unwrap();
    let first = admin.create_access_key("user:ann").await.unwrap();
    assert_eq!(admin.create_access_key("user:ann").await.unwrap().secret, first.secret, "the same each time");
    for node in 1..=3 {
        let known = eventually("the node knows the key", async || find(&cluster, node, &first.id)).await;
        assert_eq!((known.name.as_str(), &known.secret), ("user:ann", &first.secret));
        assert!(cluster.node(node).access_keys().is_required());
    }
    assert!(!format!("{first:?}{:?}", find(&cluster, 1, &first.id)).contains(&first.secret));

    admin.revoke_access_keys("user:ann").await.unwrap();
    is_gone(&cluster, &first.id).await;
    let second = admin.create_access_key("user:ann").await.unwrap();
    assert!(second.id != first.id && second.secret != first.secret);
    admin.delete_access("user:ann").await.unwrap();
    is_gone(&cluster, &second.id).await;
    admin.put_access(ann, None).await.unwrap();
    admin.create_access_key("user:ann").await.unwrap();
    assert!(find(&cluster, 1, &second.id).is_none(), "a later user of the same name has another key");

    // An administrator needs no entry for the rules, but gets one for the key.
    let ops = admin.create_access_key("token:ops").await.unwrap();
    eventually("the node knows the key", async || find(&cluster, 2, &ops.id)).await;
    admin.revoke_access_keys("token:ops").await.unwrap();
    is_gone(&cluster, &ops.id).await;
    cluster.stop_all().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn keys_are_for_callers_with_an_entry_and_made_by_administrators() {
    let dir = tempfile::tempdir().unwrap();
    let (mut cluster, root) = cluster_with_keys(1, dir.path()).await;
    let admin = root.admin();
    let refused = |outcome: Result<(), Error>, why: &str| {
        let error = outcome.expect_err(why);
        assert!(error.to_string().contains(why), "{error}");
    };
    let role = Access { name: "role:shop".into(), ..Access::default() };
    admin.put_access(role, None).await.unwrap();
    for (name, why) in [
        ("role:shop", "must be user:NAME"),
        ("ann", "must be user:NAME"),
        ("", "must be user:NAME"),
        ("user:ann", "there is no access entry"),
    ] {
        refused(admin.create_access_key(name).await.map(drop), why);
        refused(admin.revoke_access_keys(name).await, why);
    }
    let rules = vec![AccessRule::everywhere([AccessAction::Send])];
    let ann = Access { name: "user:ann".into(), rules, ..Access::default() };
    admin.put_access(ann, Some("battery staple")).await.unwrap();
    let ann = user(&cluster, 1, "ann", "battery staple").await.unwrap();
    refused(ann.admin().create_access_key("user:ann").await.map(drop), "may not administrate");
    refused(ann.admin().revoke_access_keys("user:ann").await, "may not administrate");

    cluster.stop(1).await;
    cluster.config_mut(1).access.key_secret = std::path::PathBuf::new();
    cluster.start_all().await;
    refused(admin.create_access_key("user:ann").await.map(drop), "access.key_secret");
    cluster.stop_all().await;
}
