//! S12: clients flood a node with HTTP/2 frames, or never read. The node's memory stays bounded, it
//! disconnects them, and other clients are served.
//!
//! `cargo test -p phalanx-cli --test it attacks -- --nocapture` prints the figures of
//! docs/internals/promises.md.

use std::fs;
use std::net::SocketAddr;
use std::time::{Duration, Instant};

use phalanx_client::{Client, Overflow, QueueSettings};
use phalanx_local_cluster::{ClusterOptions, LocalCluster};
use phalanx_proto::v1::PeekRequest;
use prost::Message as _;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tokio::task::JoinSet;

/// Most additional memory of the node during all attacks together.
const MEMORY_MAX_KIB: u64 = 64 * 1024;
/// Time limit for the node to disconnect all flooding clients.
const DISCONNECT_DEADLINE: Duration = Duration::from_secs(60);
/// Time for which sends are measured before the attack.
const BASELINE_TIME: Duration = Duration::from_secs(3);
/// Shortest time for which sends are measured during the attack.
const ATTACK_TIME_MIN: Duration = Duration::from_secs(10);
/// Most bytes that one flood sends.
const FLOOD_BYTES_MAX: usize = 256 * 1024 * 1024;

// Frames and flags of RFC 9113.
const DATA: u8 = 0;
const HEADERS: u8 = 1;
const RST_STREAM: u8 = 3;
const SETTINGS: u8 = 4;
const PING: u8 = 6;
const CONTINUATION: u8 = 9;
const ACK: u8 = 1;
const END_STREAM: u8 = 1;
const END_HEADERS: u8 = 4;

fn frame(kind: u8, flags: u8, stream: u32, payload: &[u8]) -> Vec<u8> {
    let length = (payload.len() as u32).to_be_bytes();
    let head = [length[1], length[2], length[3], kind, flags];
    [&head[..], &stream.to_be_bytes(), payload].concat()
}

/// Encodes a header field by RFC 7541, 6.2.2: literal, without indexing.
fn field(name: &str, value: &str) -> Vec<u8> {
    let text = |text: &str| [&[text.len() as u8][..], text.as_bytes()].concat();
    [vec![0], text(name), text(value)].concat()
}

fn call(path: &str) -> Vec<u8> {
    let fields = [
        (":method", "POST"),
        (":scheme", "http"),
        (":path", path),
        (":authority", "localhost"),
        ("content-type", "application/grpc"),
        ("te", "trailers"),
    ];
    fields.map(|(name, value)| field(name, value)).concat()
}

async fn connect(address: SocketAddr) -> TcpStream {
    let mut socket = TcpStream::connect(address).await.expect("the node listens");
    socket.write_all(b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n").await.expect("greeted");
    socket.write_all(&frame(SETTINGS, 0, 0, &[])).await.expect("greeted");
    socket
}

/// Sends the frames of `round` again and again without reading, until the node closes the connection.
async fn flood(address: SocketAddr, mut round: impl FnMut(u32) -> Vec<u8>) {
    let mut socket = connect(address).await;
    let (mut sent, mut number) = (0, 0);
    while sent < FLOOD_BYTES_MAX {
        let bytes = round(number);
        if socket.write_all(&bytes).await.is_err() {
            return;
        }
        (sent, number) = (sent + bytes.len(), number + 1);
    }
    // All bytes were accepted, but the node must still close the connection.
    let mut rest = [0; 64 * 1024];
    while socket.read(&mut rest).await.is_ok_and(|bytes| bytes > 0) {}
}

/// Requests large responses and answers pings, but never opens a flow-control window.
async fn read_nothing(address: SocketAddr, requests: u32) {
    let mut socket = connect(address).await;
    let ask =
        PeekRequest { name: "big".into(), max_messages: 1_000, ..PeekRequest::default() }.encode_to_vec();
    let body = [&[0][..], &(ask.len() as u32).to_be_bytes(), &ask].concat();
    for stream in (1..).step_by(2).take(requests as usize) {
        let head = frame(HEADERS, END_HEADERS, stream, &call("/phalanx.v1.Queues/Peek"));
        socket.write_all(&[head, frame(DATA, END_STREAM, stream, &body)].concat()).await.expect("asked");
    }
    loop {
        let mut head = [0; 9];
        if socket.read_exact(&mut head).await.is_err() {
            return;
        }
        let mut payload = vec![0; u32::from_be_bytes([0, head[0], head[1], head[2]]) as usize];
        if socket.read_exact(&mut payload).await.is_err() {
            return;
        }
        if head[3] == PING && head[4] & ACK == 0 {
            socket.write_all(&frame(PING, ACK, 0, &payload)).await.expect("it is there");
        }
    }
}

fn resident_kib(pid: u32) -> u64 {
    let status = fs::read_to_string(format!("/proc/{pid}/status")).expect("it runs");
    let line = status.lines().find_map(|line| line.strip_prefix("VmRSS:")).expect("Linux says it");
    line.trim().trim_end_matches(" kB").parse().expect("a number")
}

/// Sends messages one by one until `over`. Returns the sorted latencies.
async fn send_until(client: &Client, mut over: impl FnMut() -> bool) -> Vec<Duration> {
    let mut took = Vec::new();
    while !over() {
        let begin = Instant::now();
        client.send("q", ["x"]).await.expect("others are served");
        took.push(begin.elapsed());
    }
    took.sort();
    took
}

/// Starts all floods. Each task returns its name when the node has disconnected it.
fn floods(address: SocketAddr) -> JoinSet<&'static str> {
    let mut attacks = JoinSet::new();
    let path = "/phalanx.v1.Messages/Send";
    attacks.spawn(async move {
        let reset = |number: u32| {
            let stream = 2 * number + 1;
            [
                frame(HEADERS, END_HEADERS, stream, &call(path)),
                frame(RST_STREAM, 0, stream, &8_u32.to_be_bytes()),
            ]
            .concat()
        };
        flood(address, reset).await;
        "rapid reset"
    });
    attacks.spawn(async move {
        let part = field("x", &"y".repeat(100)).repeat(100);
        let go_on = |number| match number {
            0 => frame(HEADERS, 0, 1, &call(path)),
            _ => frame(CONTINUATION, 0, 1, &part),
        };
        flood(address, go_on).await;
        "CONTINUATION"
    });
    attacks.spawn(async move {
        flood(address, |_| frame(SETTINGS, 0, 0, &[0, 3, 0, 0, 0, 100]).repeat(100)).await;
        "SETTINGS"
    });
    attacks.spawn(async move {
        flood(address, |_| frame(PING, 0, 0, &[7; 8]).repeat(100)).await;
        "PING"
    });
    attacks
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn s12_floods_and_clients_that_do_not_read_harm_nobody() {
    let _alone = crate::MACHINE_LOCK.write().await;
    let dir = tempfile::tempdir().expect("a directory");
    let mut options = ClusterOptions::new(env!("CARGO_BIN_EXE_phalanx"), dir.path());
    (options.nodes, options.shards) = (1, 2);
    let mut cluster = LocalCluster::start(&options).await.expect("it starts");
    let client = Client::connect(cluster.addresses()).await.expect("it is there");
    // The queue of the other clients is short, so that its messages do not add up in memory.
    let short =
        QueueSettings { length_max: Some(100), overflow: Overflow::DropOldest, ..QueueSettings::default() };
    for (queue, settings) in [("q", short), ("big", QueueSettings::default())] {
        client.admin().create_queue(queue, settings).await.expect("a new queue");
    }
    for _ in 0..12 {
        client.send("big", [vec![0_u8; 256 * 1024]]).await.expect("it is confirmed");
    }
    let address: SocketAddr =
        cluster.node(1).address().trim_start_matches("http://").parse().expect("an address");
    let pid = cluster.node(1).pid().expect("it runs");

    let for_a_while = |time: Duration| {
        let until = Instant::now() + time;
        move || Instant::now() >= until
    };
    // The first calls of a process are slower.
    send_until(&client, for_a_while(BASELINE_TIME)).await;
    let baseline = send_until(&client, for_a_while(BASELINE_TIME)).await;
    let before = resident_kib(pid);
    let mut attacks = floods(address);
    let reader = tokio::spawn(read_nothing(address, 250));

    let (begin, mut peak, mut outcomes) = (Instant::now(), before, Vec::new());
    let under_attack = send_until(&client, || {
        peak = peak.max(resident_kib(pid));
        while let Some(name) = attacks.try_join_next() {
            let name = name.expect("an attack ends by itself");
            println!("{name}: disconnected after {:.1} s", begin.elapsed().as_secs_f64());
            outcomes.push(name);
        }
        (attacks.is_empty() && begin.elapsed() >= ATTACK_TIME_MIN) || begin.elapsed() > DISCONNECT_DEADLINE
    });
    let under_attack = under_attack.await;
    reader.abort();

    let p99 = |took: &[Duration]| took[took.len() * 99 / 100].as_secs_f64() * 1e3;
    println!(
        "memory: {} MiB before, {} MiB at most; p99 of a send: {:.2} ms before, {:.2} ms under attack ({} and {} sends)",
        before / 1024,
        peak / 1024,
        p99(&baseline),
        p99(&under_attack),
        baseline.len(),
        under_attack.len(),
    );
    assert_eq!(outcomes.len(), 4, "only {outcomes:?} were disconnected");
    assert!(peak - before < MEMORY_MAX_KIB, "{} KiB more than before", peak - before);
    cluster.stop().await.expect("it stops");
}
