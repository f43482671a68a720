//! The simulation as its users run it.

#![allow(clippy::unwrap_used)]

use std::process::Command;

fn sim(words: &[&str]) -> (Option<i32>, String) {
    let output = Command::new(env!("CARGO_BIN_EXE_phalanx-sim")).args(words).output().unwrap();
    let text = [output.stdout, output.stderr].concat();
    (output.status.code(), String::from_utf8(text).unwrap())
}

#[test]
fn the_seam_test_passes_twice_with_one_trace() {
    let (code, text) = sim(&["seams", "--check"]);
    assert_eq!(code, Some(0), "{text}");
}

#[test]
fn seeds_are_sound_and_the_same_seed_gives_the_same_trace() {
    for transport in ["tonic", "message"] {
        let sweep =
            ["sweep", "--transport", transport, "--seeds", "2", "--jobs", "2", "--check-determinism", "1"];
        let (code, text) = sim(&sweep);
        assert_eq!(code, Some(0), "{text}");
        // None of the four seeds that run with tonic adopts a segment.
        let adopted = (transport == "message").then_some("segments adopted");
        for what in ["value files created", "value files removed", "values swept"].into_iter().chain(adopted)
        {
            let count = text.lines().find_map(|line| line.strip_prefix(what)).unwrap();
            assert_ne!(count.trim(), "0", "the seeds do not reach the value log: {text}");
        }
    }
}

#[test]
fn a_promoted_standby_region_has_all_that_its_report_claims() {
    for seed in ["1", "2"] {
        let (code, text) = sim(&["standby", "--transport", "message", "--seed", seed]);
        assert_eq!(code, Some(0), "{text}");
    }
}

#[test]
fn a_majority_serves_on_slow_disks_and_over_long_links() {
    let (code, text) = sim(&["sweep", "--slow", "--transport", "message", "--seeds", "4", "--jobs", "2"]);
    assert_eq!(code, Some(0), "{text}");
}
