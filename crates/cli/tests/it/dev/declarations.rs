//! `export` and `apply` carry what an object is.
#![allow(clippy::unwrap_used)]

use std::path::Path;
use std::process::{Command, Stdio};

use phalanx_client::{Client, Declaration, Trait};
use phalanx_local_cluster::{ClusterOptions, LocalCluster};
use serde_json::json;
use tempfile::tempdir;

use super::Dev;
use crate::commands::Shell;

const DECLARED: &str = "
queue:
  - {name: plain}
  - {name: jobs, declaration: {gateway: sqs, kind: queue, traits: [ignores_priority]}}
topic:
  - name: events
    declaration: {gateway: other, kind: topic, traits: [limits_only_bytes, comes_in_bulk]}
    subscription: [{name: all, declaration: {gateway: other, kind: subscription}}]
subscription:
  - {name: alone, topic: events, declaration: {gateway: other, kind: snapshot, traits: [housekeeping]}}
";

fn declaration(shell: &Shell, namespace: &str, name: &str) -> Declaration {
    tokio::runtime::Runtime::new().unwrap().block_on(async {
        let client = Client::connect(shell.servers.split(',')).await.unwrap();
        client.in_namespace(namespace).admin().declaration_of(name).await.unwrap().1
    })
}

/// Copies the namespace `default` to `copy`, and checks that the copy has the same export.
fn copy(shell: &Shell, format: &str) -> String {
    let exported = shell.run(&format!("export {format}")).ok();
    shell.run_with_input("apply -f - -N copy", &exported).ok();
    let again = shell.run(&format!("export -N copy {format}")).ok();
    assert_eq!(again.replace("\"copy\"", "\"default\""), exported);
    for namespace in ["default", "copy"] {
        let applied = shell.run_with_input(&format!("apply -f - --prune -N {namespace}"), &exported);
        assert_eq!(applied.err(), "");
        assert!(applied.ok().starts_with("0 to change"));
    }
    exported
}

#[test]
fn a_copy_has_the_declarations_of_its_original() {
    for format in ["", "--output json"] {
        let dir = tempdir().unwrap();
        let dev = Dev::start(dir.path(), "--nodes 1 --gateways sqs");
        let shell = &dev.shell;
        shell.run_with_input("apply -f -", DECLARED).ok();
        // These native ones only look like older objects. The SQS gateway even lists the second as its own.
        for line in ["topic create metrics~1", "topic create news.topic", "queue create tasks.fifo"] {
            shell.run(line).ok();
        }
        copy(shell, format);
        assert_eq!(
            declaration(shell, "copy", "jobs"),
            Declaration::new("sqs", "queue", [Trait::IgnoresPriority])
        );
        for name in ["events", "events/all", "/alone"] {
            assert_eq!(declaration(shell, "copy", name).gateway, "other");
            assert_eq!(declaration(shell, "copy", name), declaration(shell, "default", name));
        }
        for name in ["plain", "metrics~1", "news.topic", "tasks.fifo"] {
            assert!(declaration(shell, "copy", name).is_native(), "{name}");
        }
        assert_eq!(shell.json("export")["queue"][1], json!({ "name": "plain" }));
        assert!(shell.run("queue info jobs").ok().contains("sqs queue"));
    }
}

#[test]
fn an_existing_object_keeps_its_declaration_and_its_messages() {
    let dir = tempdir().unwrap();
    let dev = Dev::start(dir.path(), "--nodes 1 --gateways sqs");
    let shell = &dev.shell;
    shell.run("queue create jobs").ok();
    shell.run("send jobs hello").ok();
    shell.run_with_input("apply -f -", DECLARED).ok();
    let applied = shell.run_with_input("apply -f - --prune", DECLARED);
    assert!(applied.err().contains("fixed at creation: the declaration of jobs"), "{}", applied.err());
    assert!(applied.ok().starts_with("0 to change"));
    assert!(declaration(shell, "default", "jobs").is_native());
    assert_eq!(shell.json("queue info jobs")["ready"], 1);

    let long = "g".repeat(65);
    for (file, word) in [
        ("queue: [{name: a, declaration: {gateway: g, traits: [flies]}}]", "flies"),
        ("queue: [{name: a, declaration: {kind: queue}}]", "gateway"),
        (&format!("queue: [{{name: a, declaration: {{gateway: {long}}}}}]"), "64 bytes"),
        ("topic: [{name: events, external: true, declaration: {gateway: g}}]", "external"),
    ] {
        shell.run_with_input("apply -f - --dry-run", file).fails(1, &[word]);
    }
}

#[test]
fn a_file_without_declarations_makes_native_objects_except_those_of_older_gateways() {
    let dir = tempdir().unwrap();
    let dev = Dev::start(dir.path(), "--nodes 1 --gateways sqs");
    let file = "
queue: [{name: plain}, {name: tasks.fifo}]
topic:
  - {name: metrics~1, retain: 1h}
  - {name: news.topic}
  - {name: clicks~0, length_max: 1000, body_bytes_max: 1MiB, retain_bytes: 1GiB}
";
    dev.shell.run_with_input("apply -f -", file).ok();
    let names = ["plain", "metrics~1", "tasks.fifo", "news.topic", "clicks~0"];
    let are_recognised = names.map(|name| declaration(&dev.shell, "default", name).is_recognised);
    assert_eq!(are_recognised, [false, false, true, true, true]);
}

/// Starts the node itself, because those of `dev` and of a `LocalCluster` do not inherit the variable.
fn start_at_level_10(dir: &Path) -> (LocalCluster, Dev) {
    let mut options = ClusterOptions::new(env!("CARGO_BIN_EXE_phalanx"), dir);
    (options.nodes, options.shards) = (1, 2);
    let mut cluster = LocalCluster::prepare(&options).unwrap();
    let mut command = Command::new(&options.binary);
    command.args(["server", "--until-stdin-closes", "--config"]).arg(cluster.node(1).config_path());
    command.env("PHALANX_TEST_FOUNDING_LEVEL", "10").stdin(Stdio::piped());
    let process = command.stderr(cluster.node(1).open_log().unwrap()).spawn().unwrap();
    let shell = Shell { servers: cluster.addresses().join(","), contexts: dir.join("contexts.toml") };
    super::wait_until("the node serves", || shell.run("cluster status --wait").status == 0);
    (cluster, Dev { process, announced: json!(null), shell })
}

#[test]
fn an_older_object_is_copied_with_its_traits_by_a_file_that_releases_can_read() {
    let dir = tempdir().unwrap();
    let (_ports, dev) = start_at_level_10(dir.path());
    let shell = &dev.shell;
    for line in [
        "topic create metrics~1",
        "queue create orders/$deadletterqueue",
        "queue create orders --dead-letter orders/$deadletterqueue",
        "subscription create metrics~1 retried --standalone --count-all-deliveries --ttl-retroactive \
         --dead-letter-on max-deliveries",
    ] {
        shell.run(line).ok();
    }
    let applied = shell.run_with_input("apply -f -", DECLARED);
    assert!(applied.err().contains("not stored below feature level 11"), "{}", applied.err());
    let before = shell.run("export").ok();
    assert!(!before.contains("declaration"), "{before}");

    shell.run("cluster upgrade --yes").ok();
    assert_eq!(copy(shell, ""), before);
    assert!(declaration(shell, "copy", "plain").is_native());
    // Their traits follow from their settings, so a native copy has them too.
    for name in ["/retried", "orders", "orders/$deadletterqueue"] {
        assert!(declaration(shell, "copy", name).is_native(), "{name}");
    }
    let original = declaration(shell, "default", "metrics~1");
    assert!(original.is_recognised && original.traits.iter().next().is_some());
    assert_eq!(declaration(shell, "copy", "metrics~1"), original);
}

#[test]
fn a_native_queue_that_a_gateway_has_changed_keeps_its_declaration_unless_it_needs_a_route() {
    let dir = tempdir().unwrap();
    let dev = Dev::start(dir.path(), "--nodes 1 --gateways amqp");
    let shell = &dev.shell;
    let file = "
amqp:
  queue:
    - {name: timed, arguments: {x-message-ttl: 60000}}
    - {name: routed, arguments: {x-dead-letter-exchange: amq.fanout}}
";
    shell.run_with_input("apply -f -", file).ok();
    // Give native queues the gateway's annotations, so that it lists them as its own.
    for name in ["timed", "routed"] {
        let info = shell.json(&format!("queue info {name}"));
        shell.run(&format!("queue delete {name} --yes")).ok();
        let queue = json!({
            "name": name,
            "dead_letter": info["settings"]["dead_letter"],
            "annotations": info["annotations"],
            "declaration": { "gateway": "" },
        });
        shell.run_with_input("apply -f -", &json!({ "queue": [queue] }).to_string()).ok();
    }
    let exported = shell.run("export --output json");
    assert!(exported.err().contains("the declaration of routed,"), "{}", exported.err());
    let exported: serde_json::Value = serde_json::from_str(&exported.ok()).unwrap();
    assert_eq!(exported["amqp"]["queue"].as_array().unwrap().len(), 1, "{exported}");

    let other_dir = tempdir().unwrap();
    let other = Dev::start(other_dir.path(), "--nodes 1 --gateways amqp");
    other.shell.run_with_input("apply -f -", &exported.to_string()).ok();
    assert_eq!(other.shell.json("export"), exported);
    assert!(declaration(&other.shell, "default", "timed").is_native());
    assert_eq!(declaration(&other.shell, "default", "routed").gateway, "amqp");

    // Without the annotation, the gateway has no definition that could restore the route.
    let target = &shell.json("queue info routed")["settings"]["dead_letter"];
    shell.run(&format!("queue create unmarked --dead-letter {}", super::text(target))).ok();
    assert!(shell.run("export").err().contains("routes the dead letters of unmarked"));
}

#[test]
fn a_file_keeps_the_dead_letter_exchange_that_a_client_has_given_its_queue() {
    let dir = tempdir().unwrap();
    let dev = Dev::start(dir.path(), "--nodes 1 --gateways amqp");
    let shell = &dev.shell;
    let routed = "amqp: {queue: [{name: routed, arguments: {x-dead-letter-exchange: amq.fanout}}]}";
    shell.run_with_input("apply -f -", routed).ok();
    let target = &shell.json("queue info routed")["settings"]["dead_letter"];
    shell.run(&format!("queue create work --dead-letter {}", super::text(target))).ok();
    let applied = shell.run_with_input("apply -f -", "queue: [{name: work, length_max: 7}]");
    assert!(applied.err().contains("settings of work (dead_letter)"), "{}", applied.err());
    applied.ok();
    let settings = &shell.json("queue info work")["settings"];
    assert_eq!((&settings["dead_letter"], &settings["length_max"]), (target, &json!(7)));
}

#[test]
fn a_file_keeps_only_the_added_settings_and_an_update_removes_those_that_it_names() {
    let dir = tempdir().unwrap();
    let dev = Dev::start(dir.path(), "--nodes 1 --gateways amqp");
    let shell = &dev.shell;
    let file = "queue: [{name: wait}]";
    shell.run_with_input("apply -f -", file).ok();
    // This is what a declaration with `x-message-ttl` and `x-max-length` does.
    shell
        .run("queue update wait --ttl 5s --ready-max 9 --annotation phalanx.added-settings=ttl,ready_max")
        .ok();
    shell.run("queue update wait --lease 7s").ok();
    let before = shell.json("queue info wait")["settings"].clone();
    for file in [file, "queue: [{name: wait, annotations: {team: billing}}]"] {
        let applied = shell.run_with_input("apply -f -", file);
        assert!(applied.err().contains("settings of wait ("), "{}", applied.err());
        applied.ok();
        let after = &shell.json("queue info wait")["settings"];
        assert_eq!((&after["ttl_ms"], &after["ready_max"]), (&json!(5_000), &json!(9)));
        assert_ne!(after["lease_ms"], before["lease_ms"]);
    }
    shell.run("queue update wait --ttl 0").ok();
    let after = &shell.json("queue info wait")["settings"];
    assert!(after["ttl_ms"] != 5_000 && after["ready_max"] == 9, "{after}");
}

#[test]
fn a_policy_that_matches_the_queues_of_others_is_a_note_of_the_check() {
    let dir = tempdir().unwrap();
    let dev = Dev::start(dir.path(), "--nodes 1 --gateways amqp");
    let shell = &dev.shell;
    shell.run("queue create work").ok();
    let policy = "amqp: {policy: [{name: all, pattern: '.*', definition: {max-length: 5}}]}";
    shell.run_with_input("apply -f -", policy).ok();
    let checked = shell.run("check queues").ok();
    assert!(checked.contains("lacks its full effect") && checked.contains("such as work"), "{checked}");
}

#[test]
fn the_routes_to_missing_targets_are_not_pruned_and_a_limited_one_is_only_a_note() {
    let dir = tempdir().unwrap();
    let dev = Dev::start(dir.path(), "--nodes 1");
    let shell = &dev.shell;
    let route = "declaration: {gateway: amqp10, kind: route, traits: [awaits_target]}";
    let routes = format!(
        "queue: [{{name: late, forward_to: Late, length_max: 9, overflow: drop-oldest, {route}}}]\n\
         topic: [{{name: dead, subscription: [{{name: s, forward_to: Dead, {route}}}]}}, {{name: other}}]"
    );
    shell.run_with_input("apply -f -", &routes).ok();
    shell.run("send late expired").ok();
    let pruned = shell.run_with_input("apply -f - --prune --dry-run", "queue: [{name: jobs}]").ok();
    let deleted: Vec<_> = pruned.lines().filter(|line| line.starts_with('-')).collect();
    assert_eq!(deleted, ["- topic other"]);
    let checked = shell.run("check queues").ok();
    assert!(checked.contains("queue late keeps messages for Late"), "{checked}");
}
