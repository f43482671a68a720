//! The command line accepts input as users write it, and escapes client-supplied text in its output.

use std::fs;

use phalanx_client::{Client, Message};
use phalanx_formats::escape::is_hidden;

use crate::commands::{Shell, start};

const CHOSEN: &str = "w\x1b[2J\u{9b}\u{202e}\nforged";
const SHOWN: &str = r"w\u{1b}[2J\u{9b}\u{202e}\nforged";

const DECLARED: &str = "# the shop
queue:
  - &usual
    name: orders
    lease: 45s
    bytes_max: 4Gi
    overflow: drop-oldest
  - <<: *usual
    name: 2026
    strict: yes
topics:
  - name: events
    subscriptions:
      - { name: eu, pattern: '*.eu' }
";

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn what_clients_chose_is_escaped_for_people_and_exact_for_programs() {
    let dir = tempfile::tempdir().expect("a directory");
    let (mut cluster, shell) = start(dir.path(), 1).await;
    shell.run("queue create q").ok();
    let client = Client::connect(cluster.addresses()).await.expect("it runs");
    let message = Message::new("\x1b[2J\r").group(CHOSEN).header("h\u{202e}", CHOSEN);
    client.send("q", [message]).await.expect("it is stored");
    let mut consumer = client.consumer("q").name(CHOSEN).open().await.expect("the queue exists");
    let held = consumer.next().await;
    for line in ["queue consumers q", "queue info q", "queue groups q", "queue peek q --headers"] {
        let out = shell.run(line).ok();
        assert!(out.contains(SHOWN) && !out.contains(|c| is_hidden(c) && c != '\n'), "{line}: {out:?}");
    }
    assert_eq!(shell.json("queue consumers q")["consumers"][0]["name"], CHOSEN);
    assert_eq!(shell.run("queue peek q -o raw").ok(), "\x1b[2J\r\n");
    shell.run("apply -f a\x1b[2J").fails(1, &[r"a\u{1b}[2J"]);
    drop((held, consumer));
    cluster.stop().await.expect("a clean end");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn yaml_and_units_have_their_effect() {
    let dir = tempfile::tempdir().expect("a directory");
    let (mut cluster, shell) = start(dir.path(), 1).await;
    shell.run_with_input("apply -f - --timeout 1m", DECLARED).ok();
    let exported = shell.run("export").ok();
    assert_eq!(exported.matches("bytes_max = \"4GiB\"").count(), 2, "{exported}");
    assert!(shell.run("subscription ls events").ok().contains("*.eu"));
    let misspelt = DECLARED.replace("strict", "strikt");
    shell.run_with_input("apply -f -", &misspelt).fails(1, &["standard input", "line 10", "strikt"]);

    let by_flag = shell.run("queue update 2026 --ttl 1M");
    let by_file = shell.run_with_input("apply -f -", "queue: [{name: 2026, strict: true, ttl: 1M}]");
    for result in [by_flag, by_file] {
        assert_eq!(result.err().matches("minutes, not months").count(), 1, "{}", result.err());
        result.ok();
    }
    cluster.stop().await.expect("a clean end");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_alias_does_the_same_as_its_command() {
    let dir = tempfile::tempdir().expect("a directory");
    let (mut cluster, shell) = start(dir.path(), 1).await;
    shell.run("queue create orders").ok();
    shell.run_with_input("publish orders --json", r#"{"body": {"id": 7}}"#).ok();
    assert_eq!(shell.json("queue peek orders --body-bytes 1KiB")["body"], r#"{"id": 7}"#);
    assert_eq!(shell.json("status")["cluster_id"], shell.json("cluster status")["cluster_id"]);
    assert_eq!(shell.run("version").ok(), shell.run("--version").ok());
    assert_eq!(shell.run("help queue rm").ok(), shell.run("queue delete --help").ok());
    cluster.stop().await.expect("a clean end");
}

#[test]
fn contexts_in_yaml_are_found_and_stay_yaml() {
    let dir = tempfile::tempdir().expect("a directory");
    let file = dir.path().join("phalanx/contexts.yaml");
    fs::create_dir(dir.path().join("phalanx")).expect("a directory");
    fs::write(&file, "contexts:\n  prod:\n    servers: [a.example:7420]\n    timeout: 2m\n").expect("a file");
    let shell = Shell { servers: String::new(), contexts: "".into() };
    let home = [("XDG_CONFIG_HOME", dir.path().to_str().expect("text"))];
    shell.run_with_variables("context use prod", "", &home).ok();
    let saved = fs::read_to_string(&file).expect("it is there");
    assert!(saved.contains("current: prod") && saved.contains("timeout: 120"), "{saved}");
}
