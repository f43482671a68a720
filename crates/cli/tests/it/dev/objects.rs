//! The objects of gateways in commands and files. The suite `round-trip` adds their real clients.

use std::fs;
use std::path::Path;

use serde_json::{Value, json};
use tempfile::tempdir;

use super::{Dev, refusal};

const FILE: &str = "
queue: [{name: mine}]
topic: [{name: clicks~1, external: true, subscription: [{name: audit}]}]
kafka:
  topic: [{name: clicks, partitions: 3}]
amqp:
  exchange: [{name: orders, type: topic}]
  queue: [{name: shipping}]
";

fn start(dir: &Path) -> Dev {
    fs::write(dir.join("all.yaml"), FILE).expect("a file");
    Dev::start(dir, "--nodes 1 --gateways kafka,amqp --apply all.yaml")
}

fn titles(list: &Value) -> Vec<String> {
    let title = |one: &Value| format!("{} {}", super::text(&one["kind"]), super::text(&one["name"]));
    list.as_array().expect("a list").iter().map(title).collect()
}

#[test]
fn a_partitioned_topic_is_listed_found_and_deleted_as_one() {
    let dir = tempdir().unwrap();
    let dev = start(dir.path());
    let shell = &dev.shell;
    assert_eq!(shell.run("topic list").ok().matches("clicks").count(), 1);
    assert_eq!(shell.json("topic list")[2]["object"]["part"], "partition 2");
    assert_eq!(shell.json("topic info clicks")["fields"]["partitions"], 3);
    assert_eq!(titles(&shell.json("find CLICK")), ["topic clicks", "subscription clicks~1/audit"]);

    shell.run("object delete topic clicks --dry-run").ok();
    assert_eq!(shell.run("object delete topic clicks").status, 2);
    shell.run("object run topic clicks delete partition=1 --yes").fails(2, &["no input"]);
    shell.run("topic delete clicks --yes -N other").fails(1, &["clicks"]);
    assert_eq!(titles(&shell.json("object list kafka.topics")), ["topic clicks"]);
    shell.run("topic delete clicks --yes").ok();
    assert_eq!(shell.json("object list kafka.topic"), json!([]));
}

#[test]
fn pruning_deletes_only_objects_that_the_file_could_have_named() {
    let dir = tempdir().unwrap();
    let dev = start(dir.path());
    let prune = |file: &str| {
        let plan = dev.shell.run_with_input("apply -f - --prune --yes -o json", file).ok();
        titles(&serde_json::from_str::<Value>(&plan).unwrap()["steps"])
    };
    assert!(prune(FILE).is_empty());
    assert!(prune(&dev.shell.run("export").ok()).is_empty());
    dev.shell.run_with_input("apply -f - --prune --yes", "covers: [kafka]").fails(1, &["no queue"]);
    assert_eq!(prune("queue: [{name: mine}]"), ["subscription clicks~1/audit"]);
    assert_eq!(prune("queue: [{name: mine}]\namqp: {exchange: []}"), ["amqp.exchange orders"]);
    assert_eq!(prune("queue: [{name: mine}]\ncovers: [kafka]"), ["kafka.topic clicks"]);
    dev.shell.run("exchange info orders").fails(1, &["orders"]);
    dev.shell.run("object info amqp.queue shipping").ok();
}

#[test]
fn a_definition_that_its_gateway_refuses_stops_all_before_any_change() {
    let dir = tempdir().unwrap();
    let dev = start(dir.path());
    let file = "queue: [{name: new}]\nkafka: {topic: [{name: clicks, partitions: 2}]}";
    for line in ["apply -f - --dry-run", "apply -f -"] {
        dev.shell.run_with_input(line, file).fails(1, &["kafka.topic clicks", "nothing was changed"]);
    }
    let unbound = "amqp: {binding: [{name: lost -> shipping, source: lost, destination: shipping}]}";
    let file = format!("queue: [{{name: new}}]\n{unbound}");
    dev.shell.run_with_input("apply -f -", &file).fails(1, &["lost", "nothing was changed"]);
    dev.shell.run("queue info new").fails(1, &["new"]);
    let misspelt = "amqp: {queue: [{name: failed}]}\nqueue: [{name: jobs, dead_letter: faild}]";
    dev.shell.run_with_input("apply -f - --dry-run", misspelt).fails(1, &["faild"]);
    dev.shell.run_with_input("apply -f - --dry-run", &misspelt.replace("faild", "failed")).ok();
    let without_gateway = refusal(dir.path(), "--nodes 1 --gateways amqp --apply all.yaml");
    assert!(without_gateway.err().contains("kafka.topic clicks"), "{}", without_gateway.err());
}
