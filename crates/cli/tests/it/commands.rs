//! Runs the command line against a real cluster, as users and scripts do, and checks results, one-line errors
//! and exit statuses.

use std::fs;
use std::io::Write as _;
use std::path::{Path, PathBuf};
use std::process::{Command, Output, Stdio};
use std::time::Duration;

use phalanx_local_cluster::{ClusterOptions, LocalCluster};
use serde_json::Value;

/// Time limit for whatever a test waits for.
const DEADLINE: Duration = Duration::from_secs(60);

/// The result of a command.
pub struct CommandResult {
    line: String,
    pub status: i32,
    pub out: String,
    err: String,
}

impl CommandResult {
    pub fn of(line: &str, output: &Output) -> Self {
        let text = |bytes: &[u8]| String::from_utf8(bytes.to_vec()).expect("text");
        let (out, err) = (text(&output.stdout), text(&output.stderr));
        Self { line: line.to_owned(), status: output.status.code().unwrap_or(-1), out, err }
    }

    pub fn err(&self) -> &str {
        &self.err
    }

    pub fn status_and_output(self) -> (i32, String) {
        (self.status, self.out)
    }

    #[track_caller]
    pub fn ok(self) -> String {
        assert_eq!(self.status, 0, "phalanx {}: {}{}", self.line, self.out, self.err);
        self.out
    }

    /// Checks that the command failed with this status, and with one line that contains all `words`.
    #[track_caller]
    pub fn fails(self, status: i32, words: &[&str]) {
        assert_eq!(self.status, status, "phalanx {}: {}{}", self.line, self.out, self.err);
        assert_eq!(self.err.lines().count(), 1, "phalanx {}: more than a line: {}", self.line, self.err);
        for word in words {
            assert!(self.err.contains(word), "phalanx {}: {word:?} is not in {}", self.line, self.err);
        }
    }
}

/// Runs `phalanx` with these servers, and with this file for contexts.
pub struct Shell {
    pub servers: String,
    pub contexts: PathBuf,
}

impl Shell {
    /// Runs `phalanx LINE`, split at spaces, with `input` on standard input.
    pub fn run_with_input(&self, line: &str, input: &str) -> CommandResult {
        self.run_with_variables(line, input, &[("PHALANX_SERVERS", self.servers.as_str())])
    }

    pub fn run(&self, line: &str) -> CommandResult {
        self.run_with_input(line, "")
    }

    pub fn run_with_variables(&self, line: &str, input: &str, variables: &[(&str, &str)]) -> CommandResult {
        let mut command = Command::new(env!("CARGO_BIN_EXE_phalanx"));
        for name in ["PHALANX_SERVERS", "PHALANX_CONTEXT", "PHALANX_NAMESPACE"] {
            command.env_remove(name);
        }
        command.env("PHALANX_CONTEXTS", &self.contexts).envs(variables.iter().copied());
        command.args(line.split_whitespace()).stdin(Stdio::piped()).stdout(Stdio::piped());
        let mut child = command.stderr(Stdio::piped()).spawn().expect("the binary is built");
        // A command may ignore its input.
        let _ = child.stdin.take().expect("piped").write_all(input.as_bytes());
        CommandResult::of(line, &child.wait_with_output().expect("it ends"))
    }

    #[track_caller]
    pub fn json(&self, line: &str) -> Value {
        let out = self.run(&format!("{line} --output json")).ok();
        serde_json::from_str(&out).unwrap_or_else(|error| panic!("phalanx {line}: {error}: {out}"))
    }
}

pub async fn start(dir: &Path, nodes: usize) -> (LocalCluster, Shell) {
    let mut options = ClusterOptions::new(env!("CARGO_BIN_EXE_phalanx"), dir);
    (options.nodes, options.shards) = (nodes, 2);
    let cluster = LocalCluster::start(&options).await.expect("free nodes become a cluster");
    let servers = cluster.addresses().join(",");
    (cluster, Shell { servers, contexts: dir.join("contexts.toml") })
}

const DECLARED: &str =
    "[[queue]]\nname = 'orders'\nlease = '45s'\n[[queue]]\nname = 'audit'\nstrict = true\n";

const TOPICS: &str = "[[queue]]
name = 'kept'
[[topic]]
name = 'events'
retain = '1h'
length_max = 7
[[topic.subscription]]
name = 'eu'
pattern = '*.eu'
lease = '5s'
[[topic.subscription]]
name = 'all'
[[topic.binding]]
name = 'kept'
to = 'kept'
filter = 'exists(keep)'
";

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn applying_a_file_twice_or_applying_its_export_changes_nothing() {
    let dir = tempfile::tempdir().expect("a directory");
    let (mut cluster, shell) = start(dir.path(), 1).await;
    let file = dir.path().join("queues.toml");
    fs::write(&file, DECLARED).expect("a file");
    let apply = format!("apply -f {}", file.display());

    let dry = shell.run(&format!("{apply} --dry-run")).ok();
    assert!(dry.contains("+ queue orders") && dry.contains("nothing was changed"), "{dry}");
    assert_eq!(shell.json("queue list"), serde_json::json!([]));
    shell.run(&apply).ok();
    assert!(shell.run(&apply).ok().contains("0 to change, 2 as declared"));
    let exported = shell.run("export").ok();
    assert!(
        shell.run_with_input("apply -f - --prune", &exported).ok().contains("0 to change, 2 as declared"),
        "{exported}"
    );
    let exported = shell.run("export -o json").ok();
    assert!(
        shell
            .run_with_input("apply -f -", &format!("\u{feff}{exported}"))
            .ok()
            .contains("0 to change, 2 as declared"),
        "{exported}"
    );
    cluster.stop().await.expect("a clean end");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn apply_updates_what_differs_and_prunes_what_a_complete_file_omits() {
    let dir = tempfile::tempdir().expect("a directory");
    let (mut cluster, shell) = start(dir.path(), 1).await;
    shell.run_with_input("apply -f -", DECLARED).ok();
    let file = dir.path().join("queues.toml");
    let apply = format!("apply -f {}", file.display());

    // The queue `audit` is declared behind the largest part that would be read.
    let (orders, audit) = DECLARED.split_at(DECLARED.rfind("[[queue]]").expect("it is there"));
    fs::write(&file, [orders, &"#".repeat(64 << 20), "\n", audit].concat()).expect("a file");
    shell.run(&format!("{apply} --prune --yes")).fails(1, &["queues.toml", "larger than 67,108,864 bytes"]);
    shell.run("queue info audit").ok();

    fs::write(&file, "[[queue]]\nname = 'orders'\nlease = '1m'\n").expect("a file");
    let plan = shell.json(&format!("{apply} --dry-run --prune"));
    let changes = serde_json::json!([{ "setting": "lease", "from": "45s", "to": "1m" }]);
    assert_eq!(plan["steps"][0]["changes"], changes);
    let deletion = serde_json::json!({ "action": "delete", "kind": "queue", "name": "audit", "changes": [] });
    assert_eq!(plan["steps"][1], deletion);
    shell.run(&format!("{apply} --prune --yes")).ok();
    assert_eq!(shell.json("queue info orders")["settings"]["lease_ms"], 60_000);
    shell.run("queue info audit").fails(1, &["queue not found", "audit"]);
    shell
        .run_with_input("apply -f -", "[[queue]]\nname = 'orders'\nstrict = true")
        .fails(1, &["strict cannot change"]);
    cluster.stop().await.expect("a clean end");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn apply_creates_updates_and_prunes_topics_with_their_subscriptions_and_bindings() {
    let dir = tempfile::tempdir().expect("a directory");
    let (mut cluster, shell) = start(dir.path(), 1).await;
    shell.run("queue create orders").ok();
    let made = shell.run_with_input("apply -f -", TOPICS).ok();
    assert!(made.contains("+ topic events") && made.contains("+ binding events/kept"), "{made}");
    assert!(shell.run_with_input("apply -f -", TOPICS).ok().contains("0 to change, 5 as declared"));
    let exported = shell.run("export").ok();
    assert!(shell.run_with_input("apply -f - --prune", &exported).ok().contains("0 to change"), "{exported}");
    let changed = shell.run_with_input("apply -f -", &TOPICS.replace("*.eu", "*.us")).ok();
    assert!(
        changed.contains("~ subscription events/eu") && changed.contains("pattern: *.eu -> *.us"),
        "{changed}"
    );
    shell
        .run_with_input("apply -f -", &TOPICS.replace("to = 'kept'", "to = 'orders'"))
        .fails(1, &["to cannot change"]);
    shell.run_with_input("apply -f - --prune --yes", "[[queue]]\nname = 'orders'\n").ok();
    assert_eq!(shell.json("topic list"), serde_json::json!([]));
    cluster.stop().await.expect("a clean end");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_export_reports_a_dead_letter_target_that_was_deleted() {
    let dir = tempfile::tempdir().expect("a directory");
    let (mut cluster, shell) = start(dir.path(), 1).await;
    let dead_letters = "[[queue]]\nname = 'lost'\n[[topic]]\nname = 'news'\n\
        [[topic.subscription]]\nname = 'eu'\ndead_letter = 'lost'\n";
    shell.run_with_input("apply -f -", dead_letters).ok();
    shell.run("queue delete lost --yes").ok();
    let exported = shell.run("export");
    let note = "dead letters of news/eu to lost, which is missing or temporary";
    assert!(exported.err().contains(note), "{}", exported.err());
    cluster.stop().await.expect("a clean end");
}

#[test]
fn apply_names_the_file_and_the_line_that_it_cannot_read() {
    let dir = tempfile::tempdir().expect("a directory");
    let shell = Shell { servers: String::new(), contexts: dir.path().join("contexts.toml") };
    shell
        .run_with_input("apply -f -", "\n[[queue]]\nnam = 'x'")
        .fails(1, &["standard input", "line 3", "nam"]);
    shell.run("apply -f /nowhere.toml").fails(1, &["/nowhere.toml"]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn queues_that_are_declared_together_know_where_their_dead_letters_go() {
    let dir = tempfile::tempdir().unwrap();
    let (_cluster, shell) = start(dir.path(), 1).await;
    let queue = |name: &str, target: &str| format!("[[queue]]\nname = '{name}'\ndead_letter = '{target}'\n");
    let many: String = (0..200).map(|number| queue(&format!("q{number}"), "failed")).collect();
    let round = [queue("there", "back"), queue("back", "there")].concat();
    let file = [&many, "[[queue]]\nname = 'failed'\n", &round].concat();
    assert!(shell.run_with_input("apply --file -", &file).ok().contains("203 to change"));

    let version = |name: &str| shell.json(&format!("queue info {name}"))["version"].as_u64().unwrap();
    assert_eq!(version("q7"), version("failed"), "made once, after its target");
    assert!(shell.run_with_input("apply --file -", &file).ok().contains("0 to change, 203 as declared"));

    let bad = format!("[[queue]]\nname = '{}'\n[[queue]]\nname = 'last'\n", "n".repeat(256));
    let failed = shell.run_with_input("apply --file -", &bad);
    failed.fails(1, &["256 bytes", "nothing was changed"]);
    shell.run("queue info last").fails(1, &["last"]);

    let beside = |name: &str, other: &str| format!("[[queue]]\nname = '{name}'\ncolocate_with = '{other}'\n");
    let bad = [&beside("hen", "egg"), &beside("egg", "hen"), "[[queue]]\nname = 'last'\n"].concat();
    shell.run_with_input("apply --file -", &bad).fails(1, &["colocate_with", "nothing was changed"]);
    shell.run("queue info last").fails(1, &["last"]);
}

/// Creates the queue `orders` with three messages in two ordering groups.
fn fill_orders(shell: &Shell) {
    shell.run("queue create orders").ok();
    let lines = concat!(
        r#"{"body":"one","group":"ann","headers":{"tenant":"acme","raw_base64":"/w=="}}"#,
        "\n",
        r#"{"body_base64":"AP8=","group":"bob","deduplication_id":"d1"}"#,
        "\n",
    );
    shell.run_with_input("send orders --json --header tenant=other --header via=cli", lines).ok();
    shell.run("send orders three --group ann --correlation-id c --reply-to answers").ok();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn peek_and_groups_show_the_fields_of_stored_messages() {
    let dir = tempfile::tempdir().expect("a directory");
    let (mut cluster, shell) = start(dir.path(), 1).await;
    fill_orders(&shell);
    let seen = shell.run("queue peek orders --headers").ok();
    assert!(seen.contains("#1  ready  group ann  one\n") && seen.contains("    tenant: acme\n"), "{seen}");
    assert!(seen.contains("    correlation_id: c\n") && seen.contains("    via: cli\n"), "{seen}");
    let rare = shell.run("queue peek orders --group ann --from 2 -o raw").ok();
    assert_eq!(rare, "three\n");
    let groups = shell.json("queue groups orders --sort key");
    let told: Vec<_> = groups["groups"].as_array().expect("a list").iter().collect();
    assert_eq!((told.len(), &told[0]["key"], &told[0]["messages"]), (2, &"ann".into(), &2.into()));
    cluster.stop().await.expect("a clean end");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_json_that_consume_prints_can_be_sent_again_without_loss() {
    let dir = tempfile::tempdir().expect("a directory");
    let (mut cluster, shell) = start(dir.path(), 1).await;
    fill_orders(&shell);
    shell.run("queue create copy").ok();
    let moved = shell.run("consume orders --json").ok();
    assert_eq!(moved.lines().count(), 3);
    shell.run_with_input("send copy --json", &moved).ok();
    let strip = |text: &str| -> Vec<Value> {
        let lines = text.lines().map(|line| serde_json::from_str::<Value>(line).expect("a JSON line"));
        let lines = lines.map(|mut line| {
            for own in ["sequence", "token", "attempt", "enqueued_ms"] {
                assert!(line.as_object_mut().expect("an object").remove(own).is_some());
            }
            line
        });
        lines.collect()
    };
    let copied = shell.run("receive copy -n 9 --wait 5s --json").ok();
    assert_eq!(strip(&copied), strip(&moved));
    shell
        .run_with_input("send copy --json", "{\"body\":\"good\"}\n{}\n")
        .fails(1, &["line 2 is not a message", "line 1 is stored, nothing after it"]);
    cluster.stop().await.expect("a clean end");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn delayed_messages_are_listed_by_due_time_and_can_be_deleted() {
    let dir = tempfile::tempdir().expect("a directory");
    let (mut cluster, shell) = start(dir.path(), 1).await;
    shell.run("queue create mails --delay 1h").ok();
    shell.run("send mails hourly").ok();
    shell.run("send mails soon --delay 10m").ok();
    shell.run("send mails never --deliver-at 99999999999").ok();
    shell.run("send mails now --delay 0").ok();
    shell
        .run_with_input(
            "send mails --json --delay 30d",
            "{\"body\":\"a\",\"delay_ms\":60000}\n{\"body\":\"b\"}",
        )
        .ok();
    let seen = shell.run("queue peek mails --delayed -o raw").ok();
    assert_eq!(seen, "a\nsoon\nhourly\nb\nnever\n");
    let first = shell.run("queue peek mails --delayed -n 1").ok();
    assert!(first.starts_with("#5  delayed ") && first.ends_with("  a\n"), "{first}");
    shell.run("receive mails --no-ack").ok();
    let deleted = shell.run("queue delete-messages mails 1 2 4 99").ok();
    assert_eq!(
        deleted,
        "2 messages deleted from queue mails; 1 still in flight, and not deleted; 1 not found\n"
    );
    assert_eq!(shell.json("queue info mails")["delayed"], 3);
    shell.run("queue delete-messages mails").fails(2, &["--filter", "--all"]);
    cluster.stop().await.expect("a clean end");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_missing_schedule_or_policy_and_an_invalid_cron_expression_are_named() {
    let dir = tempfile::tempdir().expect("a directory");
    let (mut cluster, shell) = start(dir.path(), 1).await;
    shell.run("queue create mails").ok();
    shell.run("schedule delete mails daily").fails(1, &["no schedule", "daily"]);
    shell.run("schedule create mails x --cron now report").fails(1, &["cron \"now\""]);
    shell.run("policy delete slow").fails(1, &["no policy", "slow"]);
    cluster.stop().await.expect("a clean end");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn what_is_urgent_comes_first_and_keeps_its_priority_when_it_is_sent_on() {
    let dir = tempfile::tempdir().expect("a directory");
    let (mut cluster, shell) = start(dir.path(), 1).await;
    shell.run("queue create mails").ok();
    shell.run("send mails newsletter").ok();
    shell.run("send mails reset --priority 9").ok();
    shell.run_with_input("send mails --json -p 3", "{\"body\":\"a\",\"priority\":31}\n{\"body\":\"b\"}").ok();
    let info = shell.json("queue info mails");
    let priorities = info["priorities"].as_array().expect("a list");
    let told: Vec<_> = priorities.iter().map(|one| one["priority"].as_u64()).collect();
    assert_eq!(told, [31, 9, 3, 0].map(Some));
    assert!(shell.run("queue info mails").ok().contains("priority 9: the next waits for "));
    let taken = shell.run("receive mails -n 3 --json").ok();
    assert!(taken.lines().nth(1).is_some_and(|line| line.contains("\"priority\":9")), "{taken}");
    shell.run_with_input("send mails --json", &taken).ok();
    assert_eq!(shell.run("receive mails -n 9 -o raw").ok(), "a\nreset\nb\nnewsletter\n");
    cluster.stop().await.expect("a clean end");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn messages_are_found_by_what_they_say_and_moved() {
    let dir = tempfile::tempdir().expect("a directory");
    let (mut cluster, shell) = start(dir.path(), 1).await;
    shell.run("queue create failed").ok();
    shell.run("queue create orders --dead-letter failed").ok();
    for n in 1..=4 {
        shell.run(&format!("send orders {n} --header n={n} --group g")).ok();
    }
    shell.run("receive orders -n 4 --reject").ok();
    let begin = std::time::Instant::now();
    while shell.json("queue info failed")["ready"] != 4 {
        assert!(begin.elapsed() < DEADLINE, "dead letters do not arrive");
    }
    assert_eq!(shell.run("queue peek failed --filter n>=3 -o raw").ok(), "3\n4\n");
    assert_eq!(shell.run("queue peek failed --body-prefix 2 --newer 1h -o raw").ok(), "2\n");
    assert_eq!(shell.run("queue peek failed --older 1h -o raw").ok(), "");
    let dry = shell.run("queue move failed --back --filter n<=2 --dry-run").ok();
    assert_eq!(dry, "2 messages of queue failed would be moved; nothing was changed\n  2 to orders\n");
    let moved = shell.json("queue move failed --back --filter n<=2");
    assert_eq!((&moved["moved"], &moved["chosen"], &moved["homeless"]), (&2.into(), &2.into(), &0.into()));
    assert_eq!(shell.run("receive orders -n 2 --wait 10s -o raw").ok(), "1\n2\n");
    shell.run("queue delete-messages failed --filter n=3").fails(2, &["--yes"]);
    shell.run("queue delete-messages failed --filter n=3 --yes").ok();
    shell.run("queue move failed --to failed").fails(1, &["another queue"]);
    shell.run("queue move failed --to nowhere").fails(1, &["nowhere"]);
    shell.run("queue peek failed --filter n=").fails(1, &["column"]);
    assert_eq!(shell.run("queue peek failed -o raw").ok(), "4\n");
    cluster.stop().await.expect("a clean end");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn records_are_shared_and_replaced_only_in_the_version_that_was_seen() {
    let dir = tempfile::tempdir().expect("a directory");
    let (mut cluster, shell) = start(dir.path(), 1).await;
    shell.run("record get task a").fails(1, &["no record \"a\"", "record list"]);
    let version = shell.json("record put task a running --if-version 0")["version"].clone();
    shell
        .run("record put task a again --if-version 0")
        .fails(1, &["changed meanwhile", &version.to_string()]);
    shell.run_with_input(&format!("record put task a --if-version {version}"), "two\nlines").ok();
    assert_eq!(shell.run("record get task a").ok(), "two\nlines\n");
    shell.run("record put other b x").ok();
    assert_eq!(shell.json("record list").as_array().map(Vec::len), Some(2));
    assert!(shell.run("record list task --prefix b").ok().contains("no records"));
    shell.run("record list --prefix b").fails(2, &["<KIND>"]);
    shell.run("record delete task a").ok();
    let seen = shell.run(&format!("record watch task --after {version} --count 1")).ok();
    assert!(seen.ends_with("  task  a  deleted\n"), "{seen}");
    let large = "x".repeat(64 * 1024 + 1);
    shell.run_with_input("record put task c", &large).fails(1, &["standard input", "65,536 bytes"]);
    cluster.stop().await.expect("a clean end");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn contexts_name_clusters() {
    let dir = tempfile::tempdir().expect("a directory");
    let (mut cluster, shell) = start(dir.path(), 1).await;
    let bare = |line: &str| shell.run_with_variables(line, "", &[]);
    bare("queue list --context prod").fails(2, &["no context \"prod\"", "context add prod"]);
    bare("context add prod").fails(2, &["--servers"]);
    bare(&format!("context add prod --servers {} --namespace shop", shell.servers)).ok();
    bare("queue create orders --context prod").ok();
    bare("context use prod").ok();
    bare("send orders hello").ok();
    assert!(bare("context list").ok().contains("prod"));
    let info = bare("queue info orders -o json").ok();
    assert!(info.contains("\"namespace\":\"shop\"") && info.contains("\"ready\":1"), "{info}");
    bare("queue info orders --namespace default").fails(1, &["queue not found"]);
    bare("context remove prod").ok();
    bare("queue list --timeout 1 --context prod").fails(2, &["no context"]);
    let mode = std::os::unix::fs::PermissionsExt::mode(
        &fs::metadata(&shell.contexts).expect("it is there").permissions(),
    );
    assert_eq!(mode & 0o777, 0o600);
    fs::write(&shell.contexts, "current = 3").expect("a file");
    bare("queue list").fails(1, &["contexts.toml", "correct the file"]);
    cluster.stop().await.expect("a clean end");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn check_and_status_follow_a_cluster_from_healthy_to_down() {
    let dir = tempfile::tempdir().expect("a directory");
    let (mut cluster, shell) = start(dir.path(), 3).await;
    shell.run("queue create orders").ok();
    let healthy = shell.run("check");
    assert!(
        healthy.out.starts_with("PHALANX OK: 3 of 3 nodes, 3 of 3 groups led | nodes=3"),
        "{}",
        healthy.out
    );
    assert_eq!(healthy.status, 0);

    cluster.node(3).kill().await.expect("node 3 is running");
    // Its shards elect new leaders, and the other nodes notice within a few heartbeats.
    let begin = std::time::Instant::now();
    let degraded = loop {
        let degraded = shell.run("check");
        if (degraded.status == 1 && degraded.out.contains("node 3 does not answer"))
            || begin.elapsed() > DEADLINE
        {
            break degraded;
        }
    };
    assert!(degraded.out.starts_with("PHALANX WARNING: node 3 does not answer"), "{}", degraded.out);
    let nodes = &shell.json("cluster status")["nodes"];
    let told =
        |at: usize| (nodes[at]["resources"]["log_bytes"].is_u64(), nodes[at]["silent_since_ms"].is_u64());
    assert_eq!([0, 1, 2].map(told), [(true, false), (true, false), (false, true)], "{nodes}");
    let status = shell.run("cluster status").ok();
    assert!(status.contains("disk free") && status.contains("node 3 has not answered for"), "{status}");
    cluster.node(2).kill().await.expect("node 2 is running");
    cluster.node(1).kill().await.expect("node 1 is running");
    let dead = shell.run("check --timeout 2");
    assert_eq!(dead.status, 2);
    assert!(dead.out.starts_with("PHALANX CRITICAL"), "{}", dead.out);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn check_queue_exits_with_the_status_of_the_worst_threshold() {
    let dir = tempfile::tempdir().expect("a directory");
    let (mut cluster, shell) = start(dir.path(), 1).await;
    shell.run("queue create orders").ok();
    shell.run_with_input("send orders --lines", "1\n2\n3\n").ok();
    let full = shell.run("check queue orders --ready-warning 1 --ready-critical 2");
    assert_eq!((full.status, full.err.as_str()), (2, ""));
    assert!(
        full.out.starts_with("PHALANX CRITICAL: queue orders: 3 messages wait | ready=3"),
        "{}",
        full.out
    );
    assert_eq!(shell.run("check queue orders --ready-warning 2").status, 1);
    assert_eq!(shell.run("check queue orders --ready-warning 3").status, 0);
    assert_eq!(shell.run("check queue orders --consumers-min 1").status, 2);
    assert_eq!(shell.run("check queue nothing").status, 2);
    cluster.stop().await.expect("a clean end");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn top_needs_a_terminal_unless_it_prints_one_screen() {
    let dir = tempfile::tempdir().expect("a directory");
    let (mut cluster, shell) = start(dir.path(), 1).await;
    shell.run("queue create orders").ok();
    let top = shell.run("top --once --interval 200ms").ok();
    assert!(top.contains("1 of 1 nodes") && top.contains("orders"), "{top}");
    shell.run("top").fails(2, &["not a terminal", "--once"]);
    cluster.stop().await.expect("a clean end");
}

#[test]
fn a_usage_error_of_check_exits_with_unknown() {
    let dir = tempfile::tempdir().expect("a directory");
    let shell = Shell { servers: String::new(), contexts: dir.path().join("contexts.toml") };
    assert_eq!(shell.run("check --no-such-option").status, 3);
    assert_eq!(shell.run("check --context nowhere --servers").status, 3);
    assert_eq!(shell.run("--timeout 1 check --no-such-option").status, 3);
}

#[test]
fn a_usage_error_exits_with_2_and_says_what_is_expected() {
    let dir = tempfile::tempdir().expect("a directory");
    let shell = Shell { servers: String::new(), contexts: dir.path().join("contexts.toml") };
    shell.run("queue peek orders --json-is-not-an-option").fails(2, &["unexpected argument", "--help"]);
    shell.run("send mails x --deliver-at tomorrow").fails(2, &["seconds since 1970"]);
    shell.run("send mails x --priority 256").fails(2, &["0..=255"]);
}

#[test]
fn every_command_has_a_manual_page_and_help() {
    let dir = tempfile::tempdir().expect("a directory");
    let shell = Shell { servers: String::new(), contexts: dir.path().join("contexts.toml") };
    shell.run(&format!("man {}", dir.path().join("man").display())).ok();
    for page in ["phalanx.1", "phalanx-queue-peek.1", "phalanx-top.1"] {
        let text = fs::read_to_string(dir.path().join("man").join(page)).expect("a page");
        assert!(text.contains(".SH SYNOPSIS"), "{page}: {text}");
    }
    for line in ["--help", "queue --help", "queue peek --help", "check queue --help", "apply --help"] {
        assert!(shell.run(line).ok().contains("Usage: phalanx"), "{line}");
    }
}
