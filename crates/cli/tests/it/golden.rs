//! JSON output only gains fields: one that scripts may read must not disappear.
//!
//! `tests/golden/json.txt` lists all fields by command. After an addition, run `PHALANX_GOLDEN=add cargo test
//! -p phalanx-cli --test it golden`, which adds lines and never drops one. A setting needs no line: it
//! appears under its API name, which the API's golden file protects.

use std::collections::BTreeSet;
use std::fs;
use std::path::PathBuf;

use phalanx_formats::settings::SETTINGS;
use serde_json::Value;

use crate::commands::{Shell, start};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn golden_json_keeps_every_field() {
    let dir = tempfile::tempdir().expect("a directory");
    let (mut cluster, shell) = start(dir.path(), 1).await;
    let mut fields = BTreeSet::new();
    let mut note = |name: &str, line: &str| collect(name, "", &shell.json(line), &mut fields);
    note(
        "queue create",
        "queue create orders --lease 30s --length-max 9 --bytes-max 1GiB --dedup-window 1m --resume 5s --body-bytes-max 2MiB",
    );
    note("queue list", "queue list");
    note("queue update", "queue update orders --lease 31s");
    note("send", "send orders first --group g");
    shell.run("receive orders --no-ack").ok();
    note("queue info", "queue info orders");
    note("queue consumers", "queue consumers orders");
    note("queue groups", "queue groups orders");
    note("queue peek", "queue peek orders --count 1 --body-bytes 1");
    shell.run("send orders later --delay 1h").ok();
    note("queue peek", "queue peek orders --delayed");
    note("queue delete-messages", "queue delete-messages orders 1 2 3");
    note("schedule create", "schedule create orders daily --cron @daily --time-zone Europe/Berlin report");
    note("schedule pause", "schedule pause orders daily");
    note("schedule resume", "schedule resume orders daily");
    note("schedule list", "schedule list orders");
    note("schedule delete", "schedule delete orders daily");
    note("policy put", "policy put slow orders.* --precedence 10 --lease 5m");
    note("policy list", "policy list");
    note("policy delete", "policy delete slow");
    note("record put", "record put exchange a hello");
    note("record get", "record get exchange a");
    note("record list", "record list exchange");
    note("record watch", "record watch --count 1");
    note("record delete", "record delete exchange a");
    note("queue redrive", "queue redrive orders");
    shell.run("queue create others").ok();
    note("queue move", "queue move orders --to others");
    shell.run("queue delete others --yes").ok();
    shell.run("send orders wrong").ok();
    note("queue replace", "queue replace orders 3 --to orders right");
    note("queue purge", "queue purge orders --yes");
    shell.run_with_input("send orders --json", r#"{"body":"b","group":"g","headers":{"h":"1"},"content_type":"t","deduplication_id":"d","correlation_id":"c","reply_to":"r","traceparent":"t"}"#).ok();
    note("receive", "receive orders");
    note("cluster status", "cluster status");
    note("cluster move-queue", "cluster move-queue orders 2");
    note("cluster upgrade", "cluster upgrade");
    note("cluster scrub", "cluster scrub");
    note("access check", "access check manage orders");
    note("audit", "audit orders");
    note("check", "check queue orders");
    note("top", "top --once --interval 200ms");
    note("export", "export");
    note("context list", "context list");
    fs::write(dir.path().join("f.toml"), "[[queue]]\nname = 'orders'\nlease = '1m'\n").expect("a file");
    note("apply", &format!("apply --dry-run -f {}", dir.path().join("f.toml").display()));
    note("queue delete", "queue delete orders --yes");
    note_topics(&shell, &mut note);
    for command in ["queue stats", "queue history", "namespace list", "check queues", "books"] {
        note(command, command);
    }
    note("object kinds", "object kinds");
    compare(&fields);
    cluster.stop().await.expect("a clean end");
}

/// Runs the commands of topics, subscriptions and bindings.
fn note_topics(shell: &Shell, note: &mut impl FnMut(&str, &str)) {
    note("topic create", "topic create news --length-max 9 --dedup-window 1m");
    note("subscription create", "subscription create news eu --pattern *.eu --filter exists(n) --lease 5s");
    note("subscription list", "subscription list news");
    note("subscription update", "subscription update news eu --filter not(exists(n))");
    shell.run("send news hello --routing-key a.eu --mandatory").ok();
    note("find", "find news");
    note("find --message", "find --message hello");
    note("topic info", "topic info news");
    note("topic list", "topic list");
    note("topic update", "topic update news --length-max 10");
    note("queue create", "queue create copies");
    note("binding create", "binding create news copy --to copies --pattern *.eu");
    note("binding list", "binding list news");
    note("binding info", "binding info news copy");
    note("binding update", "binding update news copy --filter exists(n)");
    note("binding delete", "binding delete news copy --yes");
    note("subscription delete", "subscription delete news eu --yes");
    note("topic offsets", "topic offsets news --since 1h");
    note("topic trim", "topic trim news --before 0 --yes");
    note("topic delete", "topic delete news --yes");
}

/// Compares the fields with the golden file, which only grows.
fn compare(fields: &BTreeSet<String>) {
    let path = PathBuf::from(env!("CARGO_MANIFEST_DIR")).join("tests/golden/json.txt");
    let golden: BTreeSet<String> =
        fs::read_to_string(&path).unwrap_or_default().lines().map(str::to_owned).collect();
    let gone: Vec<_> = golden.difference(fields).collect();
    assert!(gone.is_empty(), "scripts may read these fields, which are gone: {gone:?}");
    if std::env::var_os("PHALANX_GOLDEN").is_some_and(|value| value == "add") {
        fs::write(&path, fields.iter().map(|line| format!("{line}\n")).collect::<String>())
            .expect("a golden file");
    } else {
        // Every object that has all settings of a queue, a subscription or a topic has one of these.
        let holds_settings = |path: &str| {
            ["group_delay_skip", "retain_bytes"].iter().any(|name| golden.contains(&format!("{path}.{name}")))
        };
        let is_setting = |line: &str| {
            let (path, name) = line.rsplit_once('.').unwrap_or_default();
            holds_settings(path) && SETTINGS.iter().any(|setting| setting.api_name() == name)
        };
        let new: Vec<_> = fields.difference(&golden).filter(|line| !is_setting(line)).collect();
        assert!(new.is_empty(), "not in tests/golden/json.txt (PHALANX_GOLDEN=add adds them): {new:?}");
    }
}

/// Adds `command: .path.to.field` for each field.
fn collect(command: &str, path: &str, value: &Value, into: &mut BTreeSet<String>) {
    match value {
        Value::Object(object) => {
            for (name, below) in object {
                let path = format!("{path}.{name}");
                into.insert(format!("{command}: {path}"));
                collect(command, &path, below, into);
            }
        }
        Value::Array(items) => {
            items.iter().for_each(|item| collect(command, &format!("{path}[]"), item, into))
        }
        Value::Null | Value::Bool(_) | Value::Number(_) | Value::String(_) => {}
    }
}
