//! `export` and `apply` of native things. `dev/objects.rs` and the suite `round-trip` cover those of
//! gateways.

use serde_json::json;

use crate::commands::start;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn policies_schedules_and_shared_shards_survive_an_export_and_an_older_file() {
    let dir = tempfile::tempdir().expect("a directory");
    let (mut cluster, shell) = start(dir.path(), 1).await;
    for line in [
        "topic create events",
        "queue create failed",
        "policy put slow jobs.* --precedence 3 --lease 5m --dead-letter failed",
        "queue create jobs.slow --colocate-with events",
        "queue create jobs.usual --lease 30s --colocate-with events",
        "schedule create jobs.slow daily --cron @daily --time-zone Asia/Tokyo -H a=b -p 3 report",
        "schedule pause jobs.slow daily",
        "record put tasks a b",
    ] {
        shell.run(line).ok();
    }
    let exported = shell.run("export");
    assert!(exported.err().contains("records of programs: tasks"), "{}", exported.err());
    let exported = exported.ok();
    shell.run_with_input("apply -f - -N copy", &exported).ok();
    assert!(shell.run_with_input("apply -f - -N copy --prune", &exported).ok().starts_with("0 to change, 6"));
    let shard = &shell.json("topic info events -N copy")["shard"];
    for (queue, lease_ms) in [("jobs.slow", 300_000), ("jobs.usual", 30_000)] {
        let info = shell.json(&format!("queue info {queue} -N copy"));
        assert_eq!((&info["settings"]["lease_ms"], &info["shard"]), (&json!(lease_ms), shard), "{queue}");
    }
    assert!(shell.run("export").err().contains("--all-namespaces exports: copy"));

    let older = "queue = [{ name = 'jobs.slow' }, { name = 'failed' }]";
    shell.run_with_input("apply -f - -N copy --prune --yes", older).ok();
    for line in ["policy list", "schedule list jobs.slow"] {
        assert_eq!(shell.json(&format!("{line} -N copy")), shell.json(line));
    }
    shell
        .run_with_input("apply -f - --prune --yes", &format!("covers = ['policy', 'schedule']\n{older}"))
        .ok();
    assert_eq!(shell.json("policy list"), json!([]));
    assert_eq!(shell.json("schedule list jobs.slow")["schedules"], json!([]));
    cluster.stop().await.expect("it stops");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_dry_run_refuses_what_the_real_run_refuses() {
    let dir = tempfile::tempdir().expect("a directory");
    let (mut cluster, shell) = start(dir.path(), 1).await;
    for (file, word) in [
        ("queue: [{name: a, lease: 13h}]", "lease_ms"),
        ("queue: [{name: a, strict: true, fair_by: x}]", "choose one"),
        ("queue: [{name: '~a'}]", "must not begin"),
        ("queue: [{name: a, dead_letter: nowhere}]", "nowhere"),
        ("queue: [{name: a, colocate_with: nowhere}]", "nowhere"),
        ("topic: [{name: t, subscription: [{name: s, filter: 'a ='}]}]", "filter"),
        ("topic: [{name: t, binding: [{name: b, to: nowhere}]}]", "nowhere"),
        ("policy: [{name: p, pattern: a}]", "sets nothing"),
        ("queue: [{name: a}]\nschedule: [{queue: a, name: s, cron: often, message: {body: x}}]", "often"),
        ("kafka: {topics: [{name: k}]}", "kafka.topic k"),
        ("kafka: {topik: []}", "only topic"),
        ("covers: [kafak]", "kafak"),
        ("namespaces: [{namespace: a}, {namespace: a}]", "no other one"),
    ] {
        shell.run_with_input("apply -f - --dry-run", file).fails(1, &[word]);
        shell.run_with_input("apply -f -", file).fails(1, &[word]);
    }
    cluster.stop().await.expect("it stops");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_incomplete_file_deletes_no_queue_and_resets_no_setting() {
    let dir = tempfile::tempdir().expect("a directory");
    let (mut cluster, shell) = start(dir.path(), 1).await;
    shell.run("queue create first --lease 5m").ok();
    shell.run("queue create second").ok();
    let exported = shell.run("export -A");
    assert!(exported.err().contains("only policies or schemas"), "{}", exported.err());
    let exported = exported.ok();
    let (cut, _) = exported.split_once("lease =").expect("the setting");
    for file in [cut.to_owned(), format!("\u{feff}{}", cut.replace('\n', "\r\n"))] {
        shell.run_with_input("apply -f -", &file).fails(1, &["cut off"]);
        shell.run_with_input("apply -f - --prune --yes", &file).fails(1, &["cut off"]);
    }
    shell.run("policy put old jobs.* --lease 1m").ok();
    let policies = "policy: [{name: new, pattern: jobs, lease: 2m}]";
    assert!(shell.run_with_input("apply -f - --prune --yes", policies).ok().contains("- policy old"));
    assert!(shell.run_with_input("apply -f -", &exported).ok().starts_with("0 to change, 2"));
    let pruned = shell.run_with_input("apply -f - --prune --yes", &format!("{policies}\nqueue: []")).ok();
    assert!(pruned.contains("- queue second"), "{pruned}");
    cluster.stop().await.expect("it stops");
}
