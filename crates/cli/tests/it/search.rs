//! An operator finds messages and corrects a dead letter on the command line.

use serde_json::json;

use crate::commands::{Shell, start};

/// Creates the queue `jobs` with two ready messages and a delayed one, and the empty queue `copies`.
fn create_jobs(shell: &Shell) {
    for line in [
        "queue create jobs",
        "queue create copies",
        "send jobs one-anvil --group z",
        "send jobs a-rope --group a",
        "send jobs two-anvils --group a --delay 1h",
    ] {
        shell.run(line).ok();
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn peek_and_groups_select_by_body_state_and_age() {
    let dir = tempfile::tempdir().expect("a directory");
    let (mut cluster, shell) = start(dir.path(), 1).await;
    create_jobs(&shell);
    let bodies = |options: &str| shell.run(&format!("queue peek jobs {options} --output raw")).ok();
    assert_eq!(bodies("--body-contains anvil --newest-first --body-bytes 3"), "two\none\n");
    assert_eq!(bodies("--newest-first --from 2"), "a-rope\none-anvil\n");
    assert_eq!(bodies("--state delayed"), "two-anvils\n");
    assert_eq!(bodies("--delayed --body-bytes 2"), "tw\n");
    assert!(shell.run("queue peek jobs --body-bytes 3").ok().contains("3 of 9 bytes"));
    assert_eq!(shell.json("queue peek jobs -n 1 --body-bytes 0")["body_bytes"], 9);
    let oldest = shell.json("queue groups jobs --oldest -n 1");
    assert_eq!((&oldest["groups"][0]["key"], &oldest["groups_total"]), (&json!("z"), &json!(2)));
    cluster.stop().await.expect("a clean end");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn copy_move_and_delete_act_only_on_the_selected_messages() {
    let dir = tempfile::tempdir().expect("a directory");
    let (mut cluster, shell) = start(dir.path(), 1).await;
    create_jobs(&shell);
    shell.run("queue copy jobs copies --body-contains rope").ok();
    assert_eq!(shell.json("queue move jobs --to copies --state ready --body-contains anvil")["moved"], 1);
    assert_eq!(shell.json("queue delete-messages jobs --state delayed --yes")["deleted"], 1);
    assert_eq!(shell.run("queue peek jobs --output raw").ok(), "a-rope\n");
    assert_eq!(shell.run("receive copies --wait 1m --output raw").ok(), "a-rope\n");
    assert_eq!(shell.run("receive copies --wait 1m --output raw").ok(), "one-anvil\n");
    cluster.stop().await.expect("a clean end");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_replaced_dead_letter_keeps_its_own_headers_and_keys() {
    let dir = tempfile::tempdir().expect("a directory");
    let (mut cluster, shell) = start(dir.path(), 1).await;
    shell.run("queue create failed").ok();
    shell.run("queue create orders --dead-letter failed --colocate-with failed").ok();
    shell.run("send orders twelve --group ann --header country=de --dedup-id order-7").ok();
    shell.run("receive orders --reject").ok();
    shell.run("receive failed --wait 1m --defer").ok();
    shell.run("queue replace failed 1 --to orders 12").ok();
    shell.run("queue replace failed 1 --to orders 12").fails(1, &["has no message 1"]);
    let new = shell.json("queue peek orders --state ready");
    assert_eq!(
        [&new["body"], &new["group"], &new["headers"]],
        [&json!("12"), &json!("ann"), &json!({ "country": "de" })]
    );

    shell.run("consume orders --count 1 --name billing").ok();
    let last = &shell.json("queue info orders")["last_consumer"];
    assert_eq!((&last["name"], &last["acked_total"]), (&json!("billing"), &json!(1)));
    assert!(shell.run("queue info orders").ok().contains("ago: billing, 127."));
    cluster.stop().await.expect("a clean end");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn one_search_covers_all_namespaces_and_says_what_its_limit_left_out() {
    let dir = tempfile::tempdir().expect("a directory");
    let (mut cluster, shell) = start(dir.path(), 1).await;
    for line in [
        "queue create long",
        "queue create short -N shop",
        "queue create ~gateway.transit",
        "topic create news --retain 1d",
        "send short order-4711 --delay 1h -N shop",
        "send ~gateway.transit x --header order=4711",
        "send news x --group 4711",
    ] {
        shell.run(line).ok();
    }
    shell.run_with_input("send long --lines", &format!("{}last\n", "x\n".repeat(1_500))).ok();

    // The long queue does not use up the limit of the others.
    let limited = shell.json("find --message 4711 --messages-max 40 --time-max 10m");
    let hits = limited["messages"].as_array().expect("a list");
    let mut names: Vec<&str> = hits.iter().map(|hit| hit["name"].as_str().expect("a name")).collect();
    names.sort_unstable();
    assert_eq!(names, ["news", "short", "~gateway.transit"]);
    assert_eq!(limited["looked_at"], 40);
    let reason = "the message limit was reached";
    let gap = json!({ "namespace": "default", "name": "long", "from": 38, "reason": reason });
    assert_eq!(limited["not_searched"], json!([gap]));

    for (words, status) in
        [("last", 0), ("never", 1), ("last --within news", 1), ("last --messages-max 9", 3)]
    {
        let line = format!("find --message {words} --time-max 10m");
        assert_eq!(shell.run(&line).status_and_output().0, status, "{line}");
    }
    assert_eq!(shell.json("queue info long")["delivered_total"], 0);
    cluster.stop().await.expect("a clean end");
}
