//! Commands destroy what gateways keep only when they are forced to.

use serde_json::{Value, json};

use crate::commands::{Shell, start};

const JOURNAL: &str = "~gateway.kafka.coordinator";
const STAGE: &str = "~gateway.kafka.stage.1";
const TRANSIT: &str = "~gateway.amqp.dead-letters.1";
/// The queues and topics of gateways, as these create them, and some of a user.
const CLUSTER: &str = "
[[queue]]
name = '~gateway.amqp.dead-letters.1'
[[queue]]
name = 'extra'
[[topic]]
name = '~gateway.kafka.coordinator'
compact = true
[[topic]]
name = 't~0'
annotations = { 'kafka.topic-id' = '7' }
[[topic.subscription]]
name = 'audit'
[[topic]]
name = 'own~0'
";

fn names(list: &Value) -> Vec<&str> {
    list.as_array().expect("a list").iter().map(|one| one["name"].as_str().expect("a name")).collect()
}

#[track_caller]
fn assert_has(shell: &Shell, queues: &[&str], topics: &[&str]) {
    assert_eq!(names(&shell.json("queue list --internal")), queues);
    assert_eq!(names(&shell.json("topic list --internal")), topics);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn pruning_keeps_what_belongs_to_gateways_and_refuses_a_file_without_objects() {
    let dir = tempfile::tempdir().expect("a directory");
    let (mut cluster, shell) = start(dir.path(), 1).await;
    shell.run_with_input("apply -f -", CLUSTER).ok();
    for empty in ["", "namespace = 'default'\nqueue = []", "{}"] {
        shell.run_with_input("apply -f - --prune --yes", empty).fails(1, &["no queue and no topic"]);
    }
    assert_has(&shell, &["extra", TRANSIT], &["own~0", "t~0", JOURNAL]);

    let plan = shell.run_with_input("apply -f - --prune --yes -o json", "[[queue]]\nname = 'mine'").ok();
    let plan: Value = serde_json::from_str(&plan).expect("JSON");
    assert_eq!(names(&plan["steps"]), ["mine", "t~0/audit", "own~0", "extra"]);
    assert_eq!(plan["of_gateways"], json!([TRANSIT, "t~0", JOURNAL]));
    assert_has(&shell, &["mine", TRANSIT], &["t~0", JOURNAL]);
    cluster.stop().await.expect("it stops");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn lists_show_the_data_of_gateways_only_with_internal() {
    let dir = tempfile::tempdir().expect("a directory");
    let (mut cluster, shell) = start(dir.path(), 1).await;
    shell.run_with_input("apply -f -", CLUSTER).ok();
    for line in ["queue list", "queue stats", "topic list", "top --once --interval 200ms", "find a"] {
        for format in ["table", "json"] {
            assert!(!shell.run(&format!("{line} -o {format}")).ok().contains("~gateway"), "{line}");
            assert!(shell.run(&format!("{line} -o {format} --internal")).ok().contains("~gateway"), "{line}");
        }
    }
    cluster.stop().await.expect("a clean end");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_information_on_a_queue_does_not_show_the_stored_name_of_its_target() {
    let dir = tempfile::tempdir().expect("a directory");
    let (mut cluster, shell) = start(dir.path(), 1).await;
    shell.run_with_input("apply -f -", CLUSTER).ok();
    shell.run(&format!("queue create mail --dead-letter {TRANSIT}")).ok();
    for line in ["queue info mail", "queue dead-letters mail"] {
        let text = shell.run(line).ok();
        assert!(text.contains("(on the way to a dead-letter exchange)") && !text.contains(TRANSIT), "{text}");
    }
    assert_eq!(shell.json("queue info mail")["settings"]["dead_letter"], TRANSIT);
    cluster.stop().await.expect("a clean end");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_export_without_the_gateway_of_an_object_needs_partial() {
    let dir = tempfile::tempdir().expect("a directory");
    let (mut cluster, shell) = start(dir.path(), 1).await;
    shell.run_with_input("apply -f -", CLUSTER).ok();
    // No gateway runs here that could say what the partition belongs to.
    let refused = shell.run("export");
    assert_eq!(refused.out, "");
    refused.fails(1, &["Kafka", "--partial"]);
    shell.run("group list").fails(1, &["kafka"]);
    let exported = shell.run("export --partial").ok();
    assert!(exported.contains("# left out: the objects of Kafka"), "{exported}");
    assert!(!exported.contains("~gateway"), "{exported}");
    cluster.stop().await.expect("a clean end");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn what_belongs_to_gateways_is_deleted_only_by_force() {
    let dir = tempfile::tempdir().expect("a directory");
    let (mut cluster, shell) = start(dir.path(), 1).await;
    shell.run_with_input("apply -f -", CLUSTER).ok();
    shell.run(&format!("topic create {STAGE} --retain 1d")).ok();
    shell.run("record put ~gateway.kafka.topic t {}").ok();
    let commands = [
        (format!("queue purge {TRANSIT} --yes"), "belongs to a gateway"),
        (format!("queue delete {TRANSIT} --yes"), "belongs to a gateway"),
        (format!("topic trim {STAGE} --before 0 --yes"), "belongs to a gateway"),
        (format!("topic delete {JOURNAL} --yes"), "belongs to a gateway"),
        ("record delete ~gateway.kafka.topic t".to_owned(), "belongs to a gateway"),
    ];
    for (line, reason) in &commands {
        shell.run(line).fails(1, &[reason, "--force"]);
    }
    shell.run("topic delete own~0 --yes").ok();
    assert_has(&shell, &["extra", TRANSIT], &["t~0", JOURNAL, STAGE]);
    shell.run("record get ~gateway.kafka.topic t").ok();
    for (line, _) in &commands {
        shell.run(&format!("{line} --force")).ok();
    }
    shell.run("topic delete t~0").fails(1, &["partition 0 of the Kafka topic t"]);
    shell.run("topic delete t~0 --yes").ok();
    assert_has(&shell, &["extra"], &[STAGE]);
    cluster.stop().await.expect("it stops");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_internal_queue_is_in_every_total_and_is_listed_while_it_is_in_trouble() {
    let dir = tempfile::tempdir().expect("a directory");
    let (mut cluster, shell) = start(dir.path(), 1).await;
    shell.run(&format!("queue create {TRANSIT} --length-max 2 --lease 1h")).ok();
    shell.run(&format!("send {TRANSIT} first")).ok();
    shell.run(&format!("receive {TRANSIT} --no-ack")).ok();
    let stats = shell.json("queue stats");
    assert_eq!((&stats["queues"], &stats["totals"]["in_flight"]), (&json!([]), &json!(1)));

    shell.run(&format!("send {TRANSIT} second")).ok();
    for line in ["queue list", "queue stats", "top --once --interval 200ms", "find dead"] {
        assert!(shell.run(&format!("{line} -o json")).ok().contains(TRANSIT), "{line}");
    }
    let (status, line) = shell.run("check queues").status_and_output();
    assert!(status == 1 && line.contains(TRANSIT) && line.contains("waiting=1"), "{line}");
    cluster.stop().await.expect("it stops");
}
