//! `phalanx books`, and what `check` says about discarded messages.

use serde_json::json;

use crate::commands::start;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn discards_are_a_warning_when_the_queue_is_empty_and_outlive_it() {
    let dir = tempfile::tempdir().expect("a directory");
    let (mut cluster, shell) = start(dir.path(), 1).await;
    shell.run("queue create orders").ok();
    shell.run_with_input("send orders --lines", "1\n2\n3\n").ok();
    shell.run("queue purge orders --yes").ok();
    assert!(shell.run("check queues").ok().contains("orders has discarded messages: 3 purged"));

    for line in ["send orders 4", "receive orders", "send orders 5", "receive orders --reject"] {
        shell.run(line).ok();
    }
    let (status, line) = shell.run("check queues").status_and_output();
    assert!(
        status == 1 && line.contains("3 purged and 1 rejected") && line.contains("discarded=4"),
        "{line}"
    );
    shell.run("check queues --expected-discards expired,rejected").ok();
    shell.run("check queues other").ok();
    assert!(shell.run("check queue orders").ok().contains("1 rejected"));

    shell.run("send orders 6").ok();
    for line in ["books", "books orders"] {
        assert!(shell.run(line).ok().contains("6 accepted = 1 settled + 1 still here + 4 ended unread"));
    }
    shell.run("queue delete orders --yes").ok();
    let deleted = shell.json("books orders");
    assert_eq!((&deleted["here"], &deleted["ends"]["queue_deleted"]["count"]), (&json!(0), &json!(1)));
    shell.run("queue create orders").ok();
    let again = shell.json("books orders");
    assert_eq!((&again["accepted"], &again["predecessor"]["accepted"]), (&json!(0), &json!(6)));
    shell.run("books nothing").fails(1, &["nothing"]);
    cluster.stop().await.expect("a clean end");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_discard_that_its_queue_expects_changes_no_exit_status() {
    let dir = tempfile::tempdir().expect("a directory");
    let (mut cluster, shell) = start(dir.path(), 1).await;
    for line in [
        "queue create latest --length-max 1 --overflow drop-oldest",
        "send latest 1",
        "send latest 2",
        "topic create events",
        "subscription create events paid --pattern paid.*",
        "send events 1",
        "topic create amqp.topics",
        "send amqp.topics 1",
        "queue create jobs --annotation phalanx.expected-discards=expired,rejected",
        "send jobs 1",
        "receive jobs --reject",
    ] {
        shell.run(line).ok();
    }
    let line = shell.run("check queues").ok();
    assert!(line.contains("1 over a limit") && line.contains("discarded=4"), "{line}");

    shell.run("topic create unheard").ok();
    shell.run("send unheard 1").ok();
    shell.run("queue update latest --annotation phalanx.expected-discards=none").ok();
    for (name, expected) in [("unheard", 1), ("latest", 1), ("jobs", 0), ("events", 0)] {
        let (status, line) = shell.run(&format!("check queues {name}")).status_and_output();
        assert_eq!(status, expected, "{line}");
    }
    cluster.stop().await.expect("a clean end");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_deletion_names_the_dead_letters_that_wait_for_a_full_target() {
    let dir = tempfile::tempdir().expect("a directory");
    let (mut cluster, shell) = start(dir.path(), 1).await;
    shell.run("queue create failed --length-max 1").ok();
    shell.run("send failed old").ok();
    let reject = |body: &str| {
        shell.run("queue create orders --dead-letter failed").ok();
        shell.run(&format!("send orders {body}")).ok();
        shell.run("receive orders --reject").ok();
    };
    reject("unwanted");
    let deleted = shell.json("queue delete orders --yes");
    assert_eq!((&deleted["deleted"], &deleted["leaving"]), (&json!("orders"), &json!(1)));
    shell.run(&format!("queue delete {} --yes", deleted["draining"][0].as_str().expect("a name"))).ok();
    reject("wanted");
    assert!(shell.run("queue delete orders --yes").ok().contains("1 message still leaving for a target"));
    for body in ["old", "wanted"] {
        assert_eq!(shell.run("receive failed --wait 30s -o raw").ok().trim(), body);
    }
    cluster.stop().await.expect("a clean end");
}
