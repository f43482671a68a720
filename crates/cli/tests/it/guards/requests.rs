//! HTTP requests that exceed the size limits.

use phalanx_gateway::http::HEAD_BYTES_MAX;

use super::{Fixture, request};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn long_heads_and_names_of_many_parts_are_refused() {
    let (fixture, _) = Fixture::start(1, "").await;
    for port in [fixture.ports.sqs, fixture.ports.management, fixture.ports.console] {
        let status = |bytes| request(port, "GET /", &format!("x-long: {}\r\n", "x".repeat(bytes)), "").status;
        assert!(![0, 431].contains(&status(HEAD_BYTES_MAX - 1024)));
        assert_eq!([status(HEAD_BYTES_MAX), status(100_000)], [431; 2]);
    }
    let answer = request(fixture.ports.sqs, "POST /", "", &format!("{}a=1", "a.".repeat(3_000_000)));
    assert!(answer.text.len() < 4096, "the answer repeats the name: {} bytes", answer.text.len());
    assert!(answer.status == 400 && answer.text.contains("has too many parts"), "{}", answer.text);
}
