//! An operator finds messages and corrects a dead letter on the command line.

use serde_json::json;

use crate::commands::start;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn messages_and_groups_are_found_by_body_state_and_age() {
    let dir = tempfile::tempdir().expect("a directory");
    let (mut cluster, shell) = start(dir.path(), 1).await;
    for line in [
        "queue create jobs",
        "queue create copies",
        "send jobs one-anvil --group z",
        "send jobs a-rope --group a",
        "send jobs two-anvils --group a --delay 1h",
    ] {
        shell.run(line).ok();
    }
    let bodies = |options: &str| shell.run(&format!("queue peek jobs {options} --output raw")).ok();
    assert_eq!(bodies("--body-contains anvil --newest-first --body-bytes 3"), "two\none\n");
    assert_eq!(bodies("--newest-first --from 2"), "a-rope\none-anvil\n");
    assert_eq!(bodies("--state delayed"), "two-anvils\n");
    assert_eq!(bodies("--delayed --body-bytes 2"), "tw\n");
    assert!(shell.run("queue peek jobs --body-bytes 3").ok().contains("3 of 9 bytes"));
    assert_eq!(shell.json("queue peek jobs -n 1 --body-bytes 0")["body_bytes"], 9);
    let oldest = shell.json("queue groups jobs --oldest -n 1");
    assert_eq!((&oldest["groups"][0]["key"], &oldest["groups_total"]), (&json!("z"), &json!(2)));

    shell.run("queue copy jobs copies --body-contains rope").ok();
    assert_eq!(shell.json("queue move jobs --to copies --state ready --body-contains anvil")["moved"], 1);
    assert_eq!(shell.json("queue delete-messages jobs --state delayed --yes")["deleted"], 1);
    assert_eq!(bodies(""), "a-rope\n");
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
