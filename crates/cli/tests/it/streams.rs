//! Streams of messages to and from the command line. No message is lost, duplicated or skipped when the other
//! end stops.

use std::fs;
use std::path::Path;
use std::process::{Command, Stdio};

use crate::commands::{CommandResult, Shell, start};

impl Shell {
    /// Runs a shell script in which `phalanx` is the binary under test.
    pub fn script(&self, script: &str) -> CommandResult {
        let program = Path::new(env!("CARGO_BIN_EXE_phalanx"));
        let path = std::env::var("PATH").unwrap_or_default();
        let dir = program.parent().expect("it is in a directory").display();
        let mut command = Command::new("sh");
        command.args(["-c", script]).env("PATH", format!("{dir}:{path}")).stdin(Stdio::null());
        command.env("PHALANX_SERVERS", &self.servers).env("PHALANX_CONTEXTS", &self.contexts);
        CommandResult::of(script, &command.output().expect("there is a shell"))
    }

    fn ready(&self, queue: &str) -> u64 {
        self.json(&format!("queue info {queue}"))["ready"].as_u64().expect("a number")
    }
}

fn numbers(count: u64) -> String {
    (1..=count).map(|number| format!("{number}\n")).collect()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_message_is_acknowledged_only_when_its_reader_has_it() {
    let dir = tempfile::tempdir().expect("a directory");
    let (mut cluster, shell) = start(dir.path(), 1).await;
    shell.run("queue create orders").ok();
    shell.run_with_input("send orders --lines", &numbers(1_000)).ok();

    assert_eq!(shell.script("phalanx consume orders | head -1").ok(), "#1  1\n");
    assert_eq!(shell.ready("orders"), 999);
    assert_eq!(shell.script("phalanx consume orders --follow -o raw | head -n 2").ok(), "2\n3\n");
    assert_eq!(shell.script("phalanx receive orders -n 9 -o raw | head -n 3").ok(), "4\n5\n6\n");
    assert_eq!(shell.ready("orders"), 994);
    // One reader ends without reading, and one never starts.
    shell.script("phalanx consume orders | true; phalanx receive orders -n 4 --keep x | true").ok();
    assert_eq!(shell.ready("orders"), 994);
    let next = shell.json("receive orders --no-ack");
    assert_eq!((&next["body"], &next["attempt"]), (&"7".into(), &1.into()), "no delivery was counted");

    // The exit status is that of `phalanx`, which fails when its reader ends early.
    let ended = shell.script("{ phalanx consume orders -o raw; echo $? >&2; } | head -n 1");
    assert!(
        ended.err().contains("1 message acknowledged") && ended.err().ends_with("\n1\n"),
        "{}",
        ended.err()
    );
    let all = shell.script("phalanx consume orders -o raw | wc -l | tr -d ' '").ok();
    assert_eq!(all, "992\n", "all but the one that is leased, and the one before");
    cluster.stop().await.expect("a clean end");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_full_disk_takes_no_message() {
    let dir = tempfile::tempdir().expect("a directory");
    let (mut cluster, shell) = start(dir.path(), 1).await;
    shell.run("queue create orders").ok();
    shell.run_with_input("send orders --lines", &numbers(10)).ok();
    for command in
        ["consume orders", "receive orders -n 10", "consume orders --json", "receive orders --reject"]
    {
        let told = ["cannot write to standard output", "goes back to the queue"];
        shell.script(&format!("phalanx {command} > /dev/full")).fails(1, &told);
        assert_eq!(shell.ready("orders"), 10, "{command}");
    }
    let file = dir.path().join("orders.txt");
    shell.script(&format!("phalanx consume orders -o raw > {}", file.display())).ok();
    assert_eq!(fs::read_to_string(file).expect("a file"), numbers(10));
    cluster.stop().await.expect("a clean end");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_stream_ends_at_its_first_refusal_and_says_what_is_stored() {
    let dir = tempfile::tempdir().expect("a directory");
    let (mut cluster, shell) = start(dir.path(), 3).await;
    shell.run("queue create inbox --length-max 100").ok();
    // Written line by line, so that the batches have many sizes.
    let told =
        ["line 101 was not stored", "100 of 100 messages", "lines 1 to 100 are stored, nothing after them"];
    let stream = "i=0; while [ $i -lt 3000 ]; do i=$((i+1)); echo $i; done | phalanx send inbox --lines";
    shell.script(stream).fails(1, &told);
    assert_eq!(shell.run("consume inbox -o raw").ok(), numbers(100));

    let large = format!("{}{}\n{}", numbers(70), "x".repeat(2 << 20), numbers(9));
    shell
        .run_with_input("send inbox --lines", &large)
        .fails(1, &["line 71 was not stored", "lines 1 to 70 are stored"]);
    assert_eq!(shell.ready("inbox"), 70);
    cluster.stop().await.expect("a clean end");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_copy_leaves_the_queue_as_it_is_and_goes_on_where_it_ended() {
    let dir = tempfile::tempdir().expect("a directory");
    let (mut cluster, shell) = start(dir.path(), 1).await;
    shell.run("queue create orders").ok();
    shell.run("queue create copies --length-max 1000").ok();
    shell.run_with_input("send orders --lines --group g --header n=1", &numbers(1_500)).ok();
    shell.run("send orders later --delay 1h").ok();
    shell.run("receive orders --no-ack").ok();

    let told =
        ["message 1001 was not copied", "1,000 messages copied, up to sequence 1000", "--from 1001 goes on"];
    shell.run("queue copy orders copies").fails(1, &told);
    shell.run("queue update copies --length-max 9999").ok();
    assert_eq!(shell.json("queue copy orders copies --from 1001")["copied"], 501);
    let copies = shell.json("queue info copies");
    assert_eq!((&copies["ready"], &copies["delayed"]), (&1_501.into(), &1.into()));
    assert_eq!(copies["groups"], shell.json("queue info orders")["groups"]);
    let first = shell.run("queue peek copies -n 1 --headers").ok();
    assert_eq!(first, "#1  ready  group g  1\n    n: 1\n");
    assert_eq!(shell.run("queue peek copies -n 9999 -o raw").ok(), numbers(1_500) + "later\n");
    assert_eq!(shell.json("queue info orders")["leased"], 1, "whoever has a message keeps it");

    // Copy to another cluster, named by a context.
    let other_dir = tempfile::tempdir().expect("a directory");
    let (mut other, there) = start(other_dir.path(), 1).await;
    there.run("queue create orders").ok();
    shell.run(&format!("context add other --servers {}", there.servers)).ok();
    shell.run("queue copy orders orders --to-context other").ok();
    shell.run(&format!("queue copy copies orders --to-servers {}", there.servers)).ok();
    assert_eq!(there.json("queue info orders")["next_sequence"], 3_003);
    shell.run("queue copy orders orders").fails(2, &["another queue"]);
    other.stop().await.expect("a clean end");
    cluster.stop().await.expect("a clean end");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_copy_has_all_messages_that_share_a_deduplication_id() {
    let dir = tempfile::tempdir().expect("a directory");
    let (mut cluster, shell) = start(dir.path(), 1).await;
    shell.run("queue create orders --parts 2").ok();
    for group in ["a", "b", "c"] {
        shell.run(&format!("send orders {group} --group {group} --dedup-id first")).ok();
    }
    for (target, options, ids_removed) in [("whole", "", 2), ("parted", " --parts 3", 0)] {
        shell.run(&format!("queue create {target}{options}")).ok();
        let report = shell.json(&format!("queue copy orders {target}"));
        assert_eq!((&report["copied"], &report["ids_removed"]), (&3.into(), &ids_removed.into()), "{target}");
        assert_eq!(shell.json(&format!("queue info {target}"))["ready"], 3);
    }
    assert_eq!(shell.json("queue copy orders parted")["duplicates"], 3);
    cluster.stop().await.expect("a clean end");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_worker_that_cannot_run_ends_consume_and_costs_no_attempt() {
    let dir = tempfile::tempdir().expect("a directory");
    let (mut cluster, shell) = start(dir.path(), 1).await;
    shell.run("queue create dead").ok();
    shell.run("queue create jobs --dead-letter dead --max-deliveries 1").ok();
    shell.run_with_input("send jobs --lines", &numbers(3)).ok();
    let not_executable = dir.path().join("worker");
    fs::write(&not_executable, "").expect("a file");
    for command in ["consume jobs --follow", "reply jobs"] {
        let missing = format!("phalanx {command} --exec /nowhere/worker 2>&1 | grep ^phalanx");
        assert!(shell.script(&missing).ok().contains("was not found (exit status 127)"), "{command}");
        let forbidden = format!("phalanx {command} --exec {} 2>&1 | grep ^phalanx", not_executable.display());
        assert!(shell.script(&forbidden).ok().contains("may not be run (exit status 126)"), "{command}");
    }
    assert_eq!(shell.ready("jobs"), 3);
    assert_eq!(shell.json("receive jobs --no-ack")["attempt"], 1);
    cluster.stop().await.expect("a clean end");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_exit_of_a_command_counts_and_not_who_still_has_its_output() {
    let dir = tempfile::tempdir().expect("a directory");
    let (mut cluster, shell) = start(dir.path(), 1).await;
    shell.run("queue create jobs").ok();
    shell.run_with_input("send jobs --lines", &numbers(2)).ok();
    // The commands leave processes behind, which end when the other end of the pipe is opened, at the end of
    // the test.
    let gate = dir.path().join("gate");
    shell.script(&format!("mkfifo {}", gate.display())).ok();
    let left = format!("(read x < {}) &", gate.display());
    let log = dir.path().join("log");
    let consume = format!("phalanx consume jobs --exec '{left} exit 0' > {} 2>&1", log.display());
    shell.script(&consume).ok();
    assert_eq!(shell.ready("jobs"), 0);

    let reply = format!("phalanx reply jobs -n 1 --exec '{left} echo done' > {} 2>&1 &", log.display());
    assert_eq!(shell.script(&format!("{reply} phalanx request jobs hello -o raw")).ok(), "done\n\n");
    shell.script(&format!(": <> {}", gate.display())).ok();
    cluster.stop().await.expect("a clean end");
}
