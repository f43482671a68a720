//! Bytes that real clients have sent to the gateway. They also seed the fuzzer.
//! A line has the bytes in hex, a tab, and what they are.
#![cfg(debug_assertions)]

use phalanx_gateway_kafka::fuzzing;

fn check(lines: &str, is_accepted: fn(&[u8]) -> bool) {
    for (hex, what) in lines.lines().map(|line| line.split_once('\t').unwrap()) {
        let byte = |at: usize| u8::from_str_radix(&hex[at..at + 2], 16).unwrap();
        assert!(is_accepted(&(0..hex.len()).step_by(2).map(byte).collect::<Vec<_>>()), "{what}");
    }
}

#[test]
fn known_requests_are_understood() {
    check(include_str!("../golden/requests.txt"), fuzzing::request);
}

#[test]
fn known_batches_are_understood() {
    check(include_str!("../golden/batches.txt"), fuzzing::batch);
}
