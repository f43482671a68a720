//! Annotations as people and scripts use them.

use serde_json::json;

use crate::commands::start;

const FILE: &str = "[[queue]]
name = 'orders'
[queue.annotations]
team = 'billing'
raw_base64 = '/wA='
[[topic]]
name = 'events'
[topic.annotations]
team = 'news'
[[topic.subscription]]
name = 'eu'
annotations = { region = 'eu' }
[[topic.binding]]
name = 'orders'
to = 'orders'
annotations = { why = 'audit' }
";

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn annotations_are_set_shown_and_kept_in_files() {
    let dir = tempfile::tempdir().unwrap();
    let (mut cluster, shell) = start(dir.path(), 1).await;
    shell.run("queue create orders --annotation team=a --annotation pager=1=2").ok();
    let again = "queue create orders --annotation team=b";
    shell.run(again).fails(1, &["other annotations"]);
    shell.run("queue create orders --annotation team").fails(2, &["KEY=VALUE"]);
    shell.run("queue update orders --lease 45s").ok();
    shell.run("queue update orders --annotation team=b --annotation pager=").ok();
    let queue = shell.json("queue info orders");
    assert_eq!(
        (&queue["annotations"], &queue["settings"]["lease_ms"]),
        (&json!({ "team": "b" }), &json!(45_000))
    );
    assert!(shell.run("queue info orders").ok().contains("\nannotation team: b\n"));

    shell.run_with_input("apply -f -", FILE).ok();
    let exported = shell.run("export").ok();
    assert!(
        shell.run_with_input("apply -f - --prune", &exported).ok().starts_with("0 to change"),
        "{exported}"
    );
    let info = shell.run("queue info orders").ok();
    assert!(info.contains("annotation raw: 2 bytes") && info.contains("annotation team: billing"), "{info}");
    let unnamed = shell.run_with_input("apply -f -", "[[queue]]\nname = 'orders'\n").ok();
    assert!(unnamed.starts_with("0 to change"), "{unnamed}");
    shell.run("subscription update events eu --annotation region=us").ok();
    assert_eq!(shell.json("subscription list events")[0]["annotations"], json!({ "region": "us" }));
    assert!(shell.run("topic info events").ok().contains("annotation team: news"));
    assert!(shell.run("binding info events orders").ok().contains("annotation why: audit"));
    cluster.stop().await.unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn json_has_the_limits_of_a_rabbitmq_queue_under_the_names_of_both_releases() {
    let dir = tempfile::tempdir().unwrap();
    let (mut cluster, shell) = start(dir.path(), 1).await;
    let limits = "--length-max 1000000000 --bytes-max 65536GiB --ready-max 2 --ready-bytes-max 1KiB";
    for (name, length, bytes) in [("amqp", 2_u64, 1_024_u64), ("other", 1_000_000_000, 64 << 40)] {
        shell.run(&format!("queue create {name} {limits} --annotation {name}=x")).ok();
        let info = shell.json(&format!("queue info {name}"));
        for (key, value) in [("length_max", length), ("bytes_max", bytes), ("ready_max", 2)] {
            assert_eq!(info["settings"][key], value, "{key} of {name}");
        }
    }
    cluster.stop().await.unwrap();
}
