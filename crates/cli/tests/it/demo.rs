//! `demo` and `bench --spawn`, which start nodes of their own.

use serde_json::Value;
use tokio::process::Command;

/// Runs a command that must succeed, and returns its JSON and whether it has warned of its rates.
async fn run(words: &[&str]) -> (Value, bool) {
    let _shared = crate::MACHINE_LOCK.read().await;
    let mut command = Command::new(env!("CARGO_BIN_EXE_phalanx"));
    let output = command.args(["--output", "json"]).args(words).output().await.expect("the binary starts");
    let notes = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success(), "{notes}");
    let report = serde_json::from_slice(&output.stdout).expect("notes stay out of standard output");
    (report, notes.contains("not optimised, so its rates mean little"))
}

#[tokio::test]
async fn the_demo_loses_nothing_and_warns_of_the_rates_of_a_test_build() {
    let (report, has_warned) = run(&["demo", "--messages", "2000"]).await;
    assert_eq!(report["consumed"], 2000);
    assert_eq!(report["lost"], 0);
    assert_eq!(has_warned, cfg!(debug_assertions));
}

#[tokio::test]
async fn bench_warns_of_the_rates_of_a_test_build() {
    let (_, has_warned) = run(&["bench", "--spawn", "w1", "--seconds", "1"]).await;
    assert_eq!(has_warned, cfg!(debug_assertions));
}
