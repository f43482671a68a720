//! `export` and `apply` of native resources. `dev/objects.rs` and the suite `round-trip` cover the objects of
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
        ("topic: [{name: t, binding: [{name: b, to: u}]}, {name: u, binding: [{name: b, to: t}]}]", "round"),
        ("topic: [{name: t, subscription: [{name: s, dead_letter: t}]}]", "own topic"),
        ("queue: [{name: a, dead_letter: b}, {name: b, parts: 2}]", "partitioned"),
        ("queue: [{name: a, colocate_with: b}, {name: b, colocate_with: a}]", "colocate_with"),
        ("queue: [{name: a}, {name: b, annotations: {'': x}}]", "annotation"),
        ("queue: [{name: a}]\npolicy: [{name: p, pattern: a, bytes_max: 1KiB}]", "must fit"),
        ("queue: [{name: a}]\nsubscription: [{name: s, topic: a}]", "not a topic"),
        ("queue: [{name: a}]\nsubscription: [{name: s, topic: far, topic_namespace: b}]", "far"),
        ("kafka: {topics: [{name: k}]}", "kafka.topic k"),
        ("kafka: {topik: []}", "only topic"),
        ("covers: [kafak]", "kafak"),
        ("namespaces: [{namespace: a}, {namespace: a}]", "no other one"),
    ] {
        shell.run_with_input("apply -f - --dry-run", file).fails(1, &[word]);
        shell.run_with_input("apply -f -", file).fails(1, &[word]);
    }
    assert_eq!((shell.json("queue list"), shell.json("topic list")), (json!([]), json!([])));
    shell.run("queue create a").ok();
    shell.run_with_input("apply -f -", "topic: [{name: t}, {name: a}]").fails(1, &["nothing was changed"]);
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

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn applying_a_fresh_export_keeps_all_that_it_leaves_out() {
    let dir = tempfile::tempdir().expect("a directory");
    let (mut cluster, shell) = start(dir.path(), 1).await;
    let check = || {
        for export in ["export", "export -o json", "export -A"] {
            let plan = shell.run_with_input("apply -f - --prune --yes", &shell.run(export).ok()).ok();
            assert!(plan.starts_with("0 to change"), "{export}: {plan}");
        }
    };
    check();
    for line in [
        "queue create work --delay-retroactive",
        "queue create audit --owner work",
        "topic create log",
        "topic create gone",
        "binding create log feed --to audit",
        "binding create log stale --to gone",
        "subscription create gone orphan --standalone",
        "subscription create log reader --dead-letter gone",
        "queue create jobs --dead-letter audit",
        "policy put only a.* --dead-letter audit",
        "policy put more b.* --dead-letter gone --lease 1m",
        "schedule create audit yearly --cron @yearly report",
        "send gone x",
        "topic delete gone --yes",
    ] {
        shell.run(line).ok();
    }
    check();
    cluster.stop().await.expect("it stops");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_file_resets_only_the_settings_that_it_knows() {
    let dir = tempfile::tempdir().expect("a directory");
    let (mut cluster, shell) = start(dir.path(), 1).await;
    shell.run("queue create q --count-all-deliveries --ready-max 2 --delay-retroactive").ok();
    let all = ["count_all_deliveries", "ready_max", "delay_retroactive"];
    for (file, count) in [
        ("known_level = 1\nqueue = [{ name = 'q' }]", 0),
        ("queue = [{ name = 'q' }]", 1),
        ("queue = [{ name = 'q', overflow = 'drop-oldest' }]", 2),
        ("queue = [{ name = 'q', count_all_deliveries = false }]", 1),
        ("queue = [{ name = 'q', forward_to = '' }]", 2),
        ("covers = ['policy']\nqueue = [{ name = 'q' }]", 2),
        ("known_level = 10\nqueue = [{ name = 'q' }]", 3),
    ] {
        let plan = shell.run_with_input("apply -f - --dry-run", file).ok();
        let reset: Vec<_> = all.into_iter().filter(|key| plan.contains(*key)).collect();
        assert_eq!(reset, &all[..count], "{file}");
    }
    shell.run_with_input("apply -f -", "queue = [{ name = 'q', lease = '45s' }]").ok();
    assert_eq!(shell.json("queue info q")["settings"]["ready_max"], 2);
    cluster.stop().await.expect("it stops");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_deleted_line_turns_its_setting_off_whatever_else_the_file_has() {
    let dir = tempfile::tempdir().expect("a directory");
    let (mut cluster, shell) = start(dir.path(), 1).await;
    for (file, line) in [
        ("queue = [{ name = 'new' }, { name = 'old'LINE }]", "forward_to = 'new'"),
        ("queue = [{ name = 'o.fifo'LINE }]", "ready_max = 2"),
        ("topic = [{ name = 't', subscription = [{ name = 's'LINE }] }]", "backoff_on_expiry = true"),
        ("policy = [{ name = 'p', pattern = 'x.*', lease = '9s'LINE }]", "delay_retroactive = true"),
        ("namespaces = [{ namespace = 'shop', queue = [{ name = 'q'LINE }] }]", "forward_paused = true"),
    ] {
        shell.run_with_input("apply -f -", &file.replace("LINE", &format!(", {line}"))).ok();
        let without = file.replace("LINE", "");
        let plan = shell.run_with_input("apply -f -", &without).ok();
        assert!(plan.contains(line.split(' ').next().expect("a key")), "{line}: {plan}");
        assert!(shell.run_with_input("apply -f -", &without).ok().starts_with("0 to change"), "{line}");
    }
    assert_eq!(shell.json("record list"), json!([]), "nothing is left to remember");
    cluster.stop().await.expect("it stops");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_record_of_applied_settings_keeps_its_form_and_disturbs_nothing() {
    const STORED: &str = r#"{"policy p":["delay_retroactive"],"queue q":["forward_paused","ready_max"]}"#;
    let dir = tempfile::tempdir().expect("a directory");
    let (mut cluster, shell) = start(dir.path(), 1).await;
    let stored = || shell.json("record get phalanx.apply settings")["value"].clone();
    let file = "queue = [{ name = 'q', ready_max = 2, forward_paused = true }]\n\
                policy = [{ name = 'p', pattern = 'x.*', delay_retroactive = true }]";
    shell.run_with_input("apply -f - --dry-run", file).ok();
    assert_eq!(shell.json("record list"), json!([]));
    shell.run_with_input("apply -f -", file).ok();
    assert_eq!(stored(), STORED);
    assert!(!shell.run("export").err().contains("records"), "it is no record of a program");

    // To a caller with narrow rights, the queues of others look deleted.
    shell.run("queue delete q --yes").ok();
    shell.run_with_input("apply -f -", "queue = [{ name = 'plain' }]").ok();
    assert_eq!(stored(), STORED);

    shell.run("record put phalanx.apply settings foreign").ok();
    assert!(shell.run_with_input("apply -f -", file).err().contains("another form"));
    assert_eq!(stored(), "foreign");
    cluster.stop().await.expect("it stops");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_queue_that_keeps_a_setting_is_not_reported_as_declared() {
    let dir = tempfile::tempdir().expect("a directory");
    let (mut cluster, shell) = start(dir.path(), 1).await;
    shell.run("queue create new").ok();
    shell.run("queue create old --forward-to new").ok();
    let file = "queue = [{ name = 'new' }, { name = 'old' }]";
    let text = shell.run_with_input("apply -f -", file).ok();
    assert_eq!(text.trim(), "0 to change, 1 as declared, 1 with settings that the file omits");
    let plan = shell.run_with_input("apply -f - -o json", file).ok();
    let plan: serde_json::Value = serde_json::from_str(&plan).expect("JSON");
    assert_eq!(plan["kept"], json!([{ "kind": "queue", "name": "old", "settings": ["forward_to"] }]));

    // A file adopts the setting, although it changes nothing.
    shell.run_with_input("apply -f -", "queue = [{ name = 'old', forward_to = 'new' }]").ok();
    assert!(shell.run_with_input("apply -f -", file).ok().contains("1 to change, 1 as declared"));
    cluster.stop().await.expect("it stops");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_file_may_change_a_source_and_create_the_target_that_it_waits_for() {
    let dir = tempfile::tempdir().expect("a directory");
    let (mut cluster, shell) = start(dir.path(), 1).await;
    shell.run("topic create t").ok();
    shell.run("subscription create t s --forward-to next").ok();
    let file =
        "queue: [{name: next}]\ntopic: [{name: t, subscription: [{name: s, forward_to: next, ttl: 1h}]}]";
    shell.run_with_input("apply -f -", file).ok();
    assert!(shell.run_with_input("apply -f -", file).ok().starts_with("0 to change"));
    cluster.stop().await.expect("it stops");
}
