//! `queue stats`, `queue history`, `namespace list` and `check queues` against a real node.

use phalanx_client::{Client, Schedule};
use serde_json::{Value, json};

use crate::commands::{Shell, start};
use crate::rabbitmq::wait_until;

fn names(list: &Value) -> Vec<&str> {
    list.as_array().expect("a list").iter().map(|row| row["name"].as_str().expect("a name")).collect()
}

/// Creates `idle` and `orders`, which four messages nearly fill, and a queue in another namespace.
fn create_queues(shell: &Shell) {
    for line in ["queue create idle", "queue create orders --length-max 5", "queue create bills -N shop"] {
        shell.run(line).ok();
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn queue_stats_selects_sorts_and_pages() {
    let dir = tempfile::tempdir().expect("a directory");
    let (mut cluster, shell) = start(dir.path(), 1).await;
    create_queues(&shell);
    shell.run_with_input("send orders --lines", "1\n2\n3\n4\n").ok();

    let listed = |options: &str| names(&shell.json(&format!("queue stats {options}"))["queues"]).join(" ");
    assert_eq!(listed(""), "idle orders");
    assert_eq!(listed("--sort waiting"), "orders idle");
    assert_eq!(listed("--order waiting --reverse --skip 1 --count 1"), "orders");
    assert_eq!(
        [listed("DLE"), listed("--pattern idle.#"), listed("--only nearly-full")],
        ["idle", "idle", "orders"]
    );
    assert_eq!(shell.json("queue stats orders")["queues"][0]["condition"], "nearly-full");
    let table = shell.run("queue stats ord").ok();
    assert!(table.contains("nearly full") && table.contains("80 %"), "{table}");
    assert!(table.contains("1 to 1 of 1. In the namespace: 1 of 2 in trouble, 4 waiting"), "{table}");
    shell.run("queue stats --count 1001").fails(2, &["--count"]);
    cluster.stop().await.expect("a clean end");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn queue_history_ends_with_the_current_depth() {
    let dir = tempfile::tempdir().expect("a directory");
    let (mut cluster, shell) = start(dir.path(), 1).await;
    create_queues(&shell);
    shell.run_with_input("send orders --lines", "1\n2\n3\n4\n").ok();
    for line in ["queue history orders", "queue history"] {
        let history = shell.json(line);
        assert_eq!(history["samples"].as_array().and_then(|all| all.last()).expect("now")["waiting"], 4);
        assert!(shell.run(line).ok().contains(" now "));
    }
    shell.run("queue history nothing").fails(1, &["nothing"]);
    cluster.stop().await.expect("a clean end");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn namespace_list_has_each_namespace_with_a_queue() {
    let dir = tempfile::tempdir().expect("a directory");
    let (mut cluster, shell) = start(dir.path(), 1).await;
    create_queues(&shell);
    assert_eq!(shell.json("namespace list"), json!([{ "name": "default" }, { "name": "shop" }]));
    cluster.stop().await.expect("a clean end");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn check_queues_warns_about_a_nearly_full_queue() {
    let dir = tempfile::tempdir().expect("a directory");
    let (mut cluster, shell) = start(dir.path(), 1).await;
    create_queues(&shell);
    let well =
        "PHALANX OK: no queue is in trouble | in_trouble=0 queues=2 waiting=0 parked=0 dead_letters=0\n";
    assert_eq!(shell.run("check queues").ok(), well);
    shell.run_with_input("send orders --lines", "1\n2\n3\n4\n").ok();
    let (status, line) = shell.run("check queues").status_and_output();
    assert!(
        status == 1 && line.starts_with("PHALANX WARNING: queue orders: nearly full | in_trouble=1"),
        "{line}"
    );
    shell.run("check queues idle").ok();
    shell.run("check").ok();
    cluster.stop().await.expect("a clean end");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_subscription_that_fills_its_topic_is_named_and_warned_of_before_the_limit() {
    let dir = tempfile::tempdir().expect("a directory");
    let (mut cluster, shell) = start(dir.path(), 1).await;
    shell.run("topic create orders --length-max 5").ok();
    shell.run("subscription create orders idle --standalone --topic-namespace default -N other").ok();
    shell.run_with_input("send orders --lines", "1\n2\n3\n").ok();
    shell.run("subscription create orders late").ok();
    shell.run("send orders 4").ok();
    shell.run("subscription create orders done").ok();

    let info = shell.json("topic info orders");
    let holders = info["holders"].as_array().expect("a list").iter();
    let holders: Value =
        holders.map(|one| json!([one["namespace"], one["queue"], one["messages"]])).collect();
    assert_eq!(holders, json!([["other", "/idle", 4], ["default", "orders/late", 1]]));
    assert!(shell.run("topic info orders").ok().to_lowercase().contains("backlog of"));
    let (status, line) = shell.run("check queues -N other").status_and_output();
    assert!(status == 1 && line.contains("queue /idle: nearly full"), "{line}");
    cluster.stop().await.expect("a clean end");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn failing_bindings_forwarding_and_schedules_are_a_warning() {
    let dir = tempfile::tempdir().expect("a directory");
    let (mut cluster, shell) = start(dir.path(), 1).await;
    for line in [
        "queue create ledger",
        "queue create old --forward-to ledger",
        "queue create ticks --length-max 1",
        "topic create orders",
        "binding create orders large --to ledger",
        "subscription create orders copy --forward-to ledger",
        "check queues",
        "queue delete ledger --yes",
        "check queues ticks",
    ] {
        shell.run(line).ok();
    }
    let client = Client::connect(cluster.addresses()).await.expect("it connects");
    let mut forwarding = phalanx_client::Extended::<phalanx_client::QueueSettings>::default();
    forwarding.extra.forward_to = Some("ledger".to_owned());
    let awaiting = phalanx_client::Declaration::new("other", "route", [phalanx_client::Trait::AwaitsTarget]);
    let admin = client.admin().declaring(awaiting);
    admin.extended().create_queue("route", "", forwarding, Default::default()).await.expect("it is valid");
    shell.run("check queues route").ok();
    client.send("route", ["waiting"]).await.expect("it is stored");
    let often = Schedule { name: "often".to_owned(), cron: "* * * * * *".to_owned(), ..Schedule::default() };
    client.admin().put_schedule("ticks", often).await.expect("it is valid");
    for (name, problem) in [
        ("large", "binding orders/large: its target ledger was deleted"),
        ("old", "queue old forwards to ledger, which does not exist"),
        ("copy", "queue orders/copy forwards to ledger"),
        ("route", "queue route forwards to ledger, which does not exist"),
        ("ticks", "schedule often of ticks has skipped firings"),
    ] {
        wait_until(|| {
            let (status, line) = shell.run(&format!("check queues {name}")).status_and_output();
            status == 1 && line.contains(problem)
        });
    }
    cluster.stop().await.expect("a clean end");
}
