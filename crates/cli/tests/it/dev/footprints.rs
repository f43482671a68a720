//! `apply` knows the queues and topics that gateways are about to make.

use tempfile::tempdir;

use super::Dev;

const GATEWAYS: &str = "--nodes 1 --gateways sqs,kafka,amqp,pubsub,servicebus";

fn assert_refused(dev: &Dev, file: &str, why: &str) {
    for line in ["apply -f - --dry-run", "apply -f -"] {
        dev.shell.run_with_input(line, file).fails(1, &[why, "nothing was changed"]);
    }
}

fn apply(dev: &Dev, file: &str) {
    dev.shell.run_with_input("apply -f -", file).ok();
}

#[test]
fn a_taken_name_or_a_missing_reference_stops_all_before_any_change() {
    let dir = tempdir().unwrap();
    let dev = Dev::start(dir.path(), GATEWAYS);
    apply(&dev, "queue: [{name: old}]");
    for file in [
        "queue: [{name: jobs}]\namqp: {queue: [{name: jobs}]}",
        "queue: [{name: jobs.topic}]\nsqs: {topic: [{name: jobs}]}",
        "topic: [{name: jobs}]\nkafka: {topic: [{name: jobs}]}",
        "amqp: {queue: [{name: jobs}]}\nservicebus: {queue: [{name: Jobs}]}",
        "servicebus: {queue: [{name: jobs}], topic: [{name: jobs}]}",
        "pubsub: {topic: [{name: old}]}",
        "queue: [{name: jobs, dead_letter: failed}]\namqp: {queue: [{name: jobs}, {name: failed}]}",
    ] {
        assert_refused(&dev, file, "which is taken by");
    }
    // SNS takes over a native topic, and the topics of Kafka have other native names.
    apply(&dev, "topic: [{name: news.topic}]\nsqs: {topic: [{name: news}]}");
    apply(&dev, "queue: [{name: jobs}]\nkafka: {topic: [{name: jobs}]}");

    let beyond = "kafka: {topic: [{name: clicks, partitions: 2}]}\n\
                  topic: [{name: clicks~2, external: true, subscription: [{name: audit}]}]";
    assert_refused(&dev, beyond, "clicks~2");

    let reader =
        "{namespace: shop, pubsub: {subscription: [{name: audit, topic: projects/hub/topics/events}]}}";
    assert_refused(&dev, &format!("namespaces: [{reader}]"), "hub/events");
    let writer = "{namespace: hub, pubsub: {topic: [{name: events}]}}";
    apply(&dev, &format!("namespaces: [{reader}, {writer}]"));
    apply(&dev, &format!("namespaces: [{}]", reader.replace("audit", "second")));
    let typed = "pubsub: {topic: [{name: typed, schemaSettings: {schema: projects/hub/schemas/lost, \
                 encoding: JSON}}]}";
    assert_refused(&dev, typed, "hub/lost");
}

#[test]
fn the_objects_of_gateways_count_in_the_quota_before_any_change() {
    let dir = tempdir().unwrap();
    let dev = Dev::start(dir.path(), GATEWAYS);
    dev.shell.run("access limit namespace:default --queues 8").ok();
    let file = "queue: [{name: mine}]\n\
                sqs: {topic: [{name: news}], subscription: [{name: news/mine}]}\n\
                kafka: {topic: [{name: clicks, partitions: 2}]}\n\
                pubsub: {topic: [{name: events}], subscription: [{name: audit, topic: events}]}\n\
                servicebus: {queue: [{name: jobs}]}";
    let larger = file.replace("partitions: 2", "partitions: 3");
    assert_refused(&dev, &larger, "may have 8");
    apply(&dev, file);
    assert_refused(&dev, &larger, "may have 8");

    dev.shell.run("access limit namespace:small --bytes 3MB").ok();
    let file = "namespace: small\namqp: {queue: [{name: a, arguments: {x-max-length-bytes: 1000000}}, \
                {name: b, arguments: {x-max-length-bytes: SIZE}}]}";
    assert_refused(&dev, &file.replace("SIZE", "2500000"), "bytes together");
    apply(&dev, &file.replace("SIZE", "1000000"));
    let sized_by_policy = "namespace: small\namqp: {queue: [{name: c}], \
                           policy: [{name: p, pattern: ^c, definition: {max-length-bytes: 1000}}]}";
    apply(&dev, sized_by_policy);
}

#[test]
fn an_export_with_an_entity_and_another_spelling_of_its_path_is_applied_as_that_pair() {
    let dir = tempdir().unwrap();
    let dev = Dev::start(dir.path(), &format!("{GATEWAYS},ibmmq"));
    let file = "
covers: [policy]
queue:
  - {name: Orders}
  - {name: Late, dead_letter: Mails}
  - {name: failing, dead_letter: mails}
  - {name: old, annotations: {servicebus.entity: '{}'}}
  - {name: Old}
  - {name: jobs}
topic: [{name: Events}, {name: events, external: true, binding: [{name: copy, to: Orders}]}]
amqp: {queue: [{name: Mails}, {name: Jobs}]}
ibmmq: {alias: [{name: ORDERS, TARGET: Orders}]}
servicebus:
  queue: [{name: orders}, {name: late}, {name: Mails, RequiresDuplicateDetection: true}]
  topic: [{name: Events}]
  subscription: [{name: Events/Subscriptions/Billing}]
";
    dev.shell.run_with_input("apply -f - --dry-run", file).ok();
    apply(&dev, file);
    let info = |name: &str| dev.shell.json(&format!("queue info {name}"));
    for name in ["Orders", "Late", "Mails", "Old", "Jobs"] {
        let lower = info(&name.to_lowercase());
        assert!(info(name)["uid"].as_u64() < lower["uid"].as_u64(), "{name}");
        assert_eq!(lower["annotations"]["servicebus.entity"].is_string(), name != "Jobs", "{lower}");
        assert!(info(name)["annotations"]["servicebus.entity"].is_null(), "{name}");
    }
    info("events/billing");
    assert!(dev.shell.run_with_input("apply -f -", file).ok().starts_with("0 to change"));

    let exported = dev.shell.run("export").ok();
    dev.shell.run_with_input("apply -f - -N copy", &exported).ok();
    assert_eq!(
        dev.shell.run("export -N copy").ok().replace("\"copy\"", "\"default\""),
        exported.replace("\"copy\"", "\"default\"")
    );

    // The entity is listed under the name of the other protocol's queue.
    dev.shell.run("object delete servicebus.queue Mails --yes").ok();
    info("Mails");
    dev.shell.run("queue info mails").fails(1, &["mails"]);
}

#[test]
fn a_name_that_is_taken_in_another_spelling_or_by_an_alias_stops_all_before_any_change() {
    let dir = tempdir().unwrap();
    let dev = Dev::start(dir.path(), &format!("{GATEWAYS},ibmmq"));
    apply(
        &dev,
        "queue: [{name: Plain}]\nservicebus: {queue: [{name: orders}]}\n\
         ibmmq: {alias: [{name: IN, TARGET: Plain}]}",
    );
    let before = dev.shell.run("export").ok();
    for file in [
        "queue: [{name: first}, {name: Orders}]",
        "topic: [{name: ORDERS}]",
        "amqp: {queue: [{name: Orders}]}",
        "pubsub: {topic: [{name: Orders}]}",
        "ibmmq: {alias: [{name: ORDERS, TARGET: Plain}]}",
        "queue: [{name: plain, declaration: {gateway: servicebus, traits: [ignores_case]}}]",
        "queue: [{name: Jobs}]\nservicebus: {queue: [{name: Jobs}]}",
        "queue: [{name: Jobs, colocate_with: jobs}]\nservicebus: {queue: [{name: jobs}]}",
    ] {
        assert_refused(&dev, file, "taken in another spelling");
    }
    for file in ["queue: [{name: IN}]", "amqp: {queue: [{name: IN}]}"] {
        assert_refused(&dev, file, "an alias has that name");
    }
    assert_refused(
        &dev,
        "queue: [{name: Up, declaration: {gateway: g, traits: [ignores_case]}}]",
        "lower case",
    );
    assert_eq!(dev.shell.run("export").ok(), before);
}
