//! Reads files of messages, as `phalanx` prints them and as people and other programs save them.

use std::fs;

use serde_json::Value;

use crate::commands::start;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn files_of_messages_are_read_as_people_save_them() {
    let dir = tempfile::tempdir().expect("a directory");
    let (mut cluster, shell) = start(dir.path(), 1).await;
    shell.run("queue create orders").ok();
    let file = dir.path().join("messages.json");
    let one = r#"{"body":"one","group":null,"priority":3.0}"#;
    let two = r#"{"body":"two","headers":null}"#;
    let saved = [
        format!("{one}\n{two}\n"),
        format!("\n{one}\n   \n\t\n{two}\n\n  "),
        format!("\u{feff}{one}\r\n\r\n{two}\r\n"),
        format!("[{one},{two}]"),
        format!("[\n  {one},\n  {two}\n]\n"),
        format!("{one},\n{two},\n"),
        format!("{}\n{two}", one.replace(',', ",\n  ").replace('}', "\n}")),
    ];
    for text in saved {
        fs::write(&file, &text).expect("a file");
        shell.run(&format!("send orders --json --file {}", file.display())).ok();
        assert_eq!(shell.run("consume orders -o raw").ok(), "one\ntwo\n", "{text}");
    }
    shell.run_with_input("send orders --lines", "\u{feff}one\r\ntwo\r\n").ok();
    assert_eq!(shell.run("consume orders -o raw").ok(), "one\ntwo\n");

    let refuse = |text: &[u8], told: &[&str]| {
        fs::write(&file, text).expect("a file");
        shell.run(&format!("send orders --json --file {}", file.display())).fails(1, told);
    };
    refuse(
        b"{\"body\":\"a\"}\n\n{\"body\":1}\n",
        &["line 3 is not a message", "integer `1`", "line 1 is stored"],
    );
    refuse(b"[{\"body\":\"a\"}\n", &["the array that begins in line 1 has no end"]);
    refuse(b"\nbody,group\na,b\n", &["line 2 is not a message", "expected an object"]);
    refuse(b"\xff\xfe{\0}\0", &["UTF-16", "nothing is stored"]);
    cluster.stop().await.expect("a clean end");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_largest_messages_go_out_as_json_and_in_again() {
    let dir = tempfile::tempdir().expect("a directory");
    let (mut cluster, shell) = start(dir.path(), 1).await;
    for queue in ["large", "copy"] {
        shell.run(&format!("queue create {queue} --body-bytes-max 16MiB")).ok();
    }
    let file = dir.path().join("body");
    for bytes in [vec![0xff; 13 << 20], vec![0xff; 16 << 20]] {
        fs::write(&file, &bytes).expect("a file");
        shell.run(&format!("send large --file {}", file.display())).ok();
        shell.script("phalanx consume large --json | phalanx send copy --json").ok();
        let out = dir.path().join("out");
        shell.script(&format!("phalanx receive copy -o raw > {}", out.display())).ok();
        let copied = fs::read(&out).expect("a file");
        assert!(copied.strip_suffix(b"\n") == Some(&bytes), "{} bytes", copied.len());
    }
    cluster.stop().await.expect("a clean end");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn what_a_message_does_not_have_is_null() {
    let dir = tempfile::tempdir().expect("a directory");
    let (mut cluster, shell) = start(dir.path(), 1).await;
    shell.run("queue create orders").ok();
    shell.run("topic create news").ok();
    shell.run("subscription create news all").ok();
    shell.run("send orders hello").ok();
    shell.run("send news hello").ok();
    let absent = [
        "group",
        "headers",
        "content_type",
        "deduplication_id",
        "correlation_id",
        "reply_to",
        "traceparent",
        "routing_key",
    ];
    let reads = [
        "queue peek orders",
        "topic read news",
        "consume orders --json --headers",
        "receive news/all --headers",
    ];
    for read in reads {
        let message = shell.json(read);
        for name in absent {
            assert_eq!(message.get(name), Some(&Value::Null), "{read}: {name}");
        }
        assert_eq!((&message["priority"], &message["body"]), (&0.into(), &"hello".into()), "{read}");
    }
    cluster.stop().await.expect("a clean end");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn options_fill_in_what_a_json_message_does_not_say() {
    let dir = tempfile::tempdir().expect("a directory");
    let (mut cluster, shell) = start(dir.path(), 1).await;
    shell.run("queue create orders").ok();
    let file = dir.path().join("messages");
    let lines = [
        r#"{"body": "bare"}"#,
        r#"{"body": "full", "correlation_id": "own", "reply_to": "own", "headers": {"from": "own"}}"#,
    ];
    fs::write(&file, lines.join("\n")).expect("a file");
    let options = "--correlation-id option --reply-to option --header from=option";
    shell.run(&format!("send orders --json --file {} {options}", file.display())).ok();
    for expected in ["option", "own"] {
        let message = shell.json("receive orders");
        for field in [&message["correlation_id"], &message["reply_to"], &message["headers"]["from"]] {
            assert_eq!(field, expected, "{message}");
        }
    }
    cluster.stop().await.expect("a clean end");
}
