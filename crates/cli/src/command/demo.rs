//! `phalanx demo`: three real nodes, real messages, and a `kill -9` of the leader halfway.
//!
//! Invariant: it succeeds only if every confirmed message was consumed, in order, and all replicas agree at
//! the end.

use std::time::{Duration, Instant};

use phalanx_client::{Client, QueueSettings};
use phalanx_local_cluster::{ClusterOptions, DataDir, LocalCluster};
use serde::Serialize;
use tokio::sync::watch;

use crate::args::{CommonArgs, DemoArgs, OutputFormat};
use crate::terminal::messages::numbered::{self, ArrivalLog, BODY_BYTES, WINDOW};
use crate::terminal::output::{self, Failure, Outcome, pairs, show, thousands};

const QUEUE: &str = "demo";
/// Five segments, so that three nodes on one machine need little disk.
const WAL_CONFIG: &str = "[wal]\nsegment_bytes = 50331648\nbudget_bytes = 251658240\n";
/// Time until the killed node is started again.
const RESTART_AFTER: Duration = Duration::from_secs(1);
/// Time limit for the restarted node to become ready.
const READY_DEADLINE: Duration = Duration::from_secs(60);
/// Time limit for the replicas to agree.
const AGREE_DEADLINE: Duration = Duration::from_secs(30);
/// Pause between two comparisons of the replicas.
const AGREE_PAUSE: Duration = Duration::from_millis(100);

/// Results of the demo.
#[derive(Serialize)]
struct Report {
    messages: u64,
    seconds: f64,
    messages_per_second: u64,
    killed_node: u64,
    /// Longest time without a confirmation after the kill.
    gap_ms: u64,
    consumed: u64,
    redelivered: u64,
    lost: u64,
    out_of_order: u64,
    replicas_agree: bool,
}

/// Runs `phalanx demo`.
pub async fn run(args: DemoArgs, common: &CommonArgs) -> Outcome {
    let data = DataDir::new(args.data.as_deref())?;
    output::note("starting three nodes ...");
    let mut cluster = start_cluster(&data).await?;
    for node in cluster.nodes() {
        output::note(&format!(
            "  node {} at {}, pid {}",
            node.id(),
            node.address(),
            node.pid().unwrap_or_default()
        ));
    }
    let client = Client::connect(cluster.addresses()).await?;
    let _queue = client.admin().create_queue(QUEUE, QueueSettings::default()).await?;
    output::note(&format!(
        "sending and consuming {} messages of {BODY_BYTES} bytes ...",
        thousands(args.messages)
    ));

    let consumer = client.consumer(QUEUE).open().await?;
    let consumed = numbered::consume(consumer, args.messages);
    let producer = client.producer(QUEUE).window(WINDOW).open().await?;
    let (halfway, mut reached) = watch::channel(false);
    let sent = numbered::send(producer, args.messages, halfway);

    // An error means that the sender failed. Its own error is reported below.
    let _ = reached.wait_for(|reached| *reached).await;
    let (killed, killed_at) = kill_leader(&client, &mut cluster, args.messages / 2).await?;
    tokio::time::sleep(RESTART_AFTER).await;
    cluster.node(killed).spawn()?;

    let confirmations = joined(sent.await)??;
    let arrivals = joined(consumed.await)??;
    cluster.node(killed).wait_ready(READY_DEADLINE).await?;
    let agree = replicas_agree(&client, &cluster).await?;
    let report = report(&args, &confirmations, killed, killed_at, &arrivals, agree);
    cluster.stop().await?;
    warn_if_unoptimised();
    present(&report, common.output)
}

/// Starts three nodes of this binary on free ports.
pub async fn start_cluster(data: &DataDir) -> Result<LocalCluster, Failure> {
    let mut options = ClusterOptions::new(std::env::current_exe()?, data.path());
    options.config = WAL_CONFIG.to_owned();
    options.janitor_pipe = data.janitor_pipe();
    Ok(LocalCluster::start(&options).await?)
}

/// Warns if this binary is unoptimised, so that nobody mistakes its rates for those of a release build.
pub fn warn_if_unoptimised() {
    if env!("PHALANX_OPT_LEVEL") == "0" {
        output::note("this build is not optimised, so its rates mean little: measure a build with --release");
    }
}

fn joined<T>(result: Result<T, tokio::task::JoinError>) -> Result<T, Failure> {
    result.map_err(|error| Failure::new(error.to_string()))
}

async fn kill_leader(
    client: &Client,
    cluster: &mut LocalCluster,
    after: u64,
) -> Result<(u64, Instant), Failure> {
    let leader = client.admin().queue_info(QUEUE).await?.leader_node;
    let pid = cluster.node(leader).pid().unwrap_or_default();
    let at = Instant::now();
    cluster.node(leader).kill().await?;
    output::note(&format!(
        "kill -9 {pid}: node {leader}, the leader, after {} confirmations",
        thousands(after)
    ));
    Ok((leader, at))
}

/// Whether all replicas of the queue's shard reach the same state in time.
async fn replicas_agree(client: &Client, cluster: &LocalCluster) -> Result<bool, Failure> {
    let shard = client.admin().queue_info(QUEUE).await?.queue.shard;
    let begin = Instant::now();
    while begin.elapsed() < AGREE_DEADLINE {
        let mut states = Vec::new();
        for address in cluster.addresses() {
            let status = client.admin().status_at(&address).await?;
            let group = status.groups.into_iter().find(|group| group.group == shard);
            states.push(group.map(|group| (group.applied_index, group.digest)));
        }
        states.dedup();
        if let [Some(_)] = states[..] {
            return Ok(true);
        }
        tokio::time::sleep(AGREE_PAUSE).await;
    }
    Ok(false)
}

fn report(
    args: &DemoArgs,
    confirmations: &[Instant],
    killed_node: u64,
    killed_at: Instant,
    arrivals: &ArrivalLog,
    replicas_agree: bool,
) -> Report {
    let seconds = match (confirmations.first(), confirmations.last()) {
        (Some(first), Some(last)) => last.duration_since(*first).as_secs_f64(),
        _ => 0.0,
    };
    let after_kill = confirmations.windows(2).filter(|pair| pair[1] >= killed_at);
    let gap = after_kill.map(|pair| pair[1].duration_since(pair[0])).max().unwrap_or_default();
    let sent = confirmations.len() as u64 - 1;
    Report {
        messages: args.messages,
        seconds,
        messages_per_second: (sent as f64 / seconds.max(f64::EPSILON)) as u64,
        killed_node,
        gap_ms: u64::try_from(gap.as_millis()).unwrap_or(u64::MAX),
        consumed: arrivals.consumed,
        redelivered: arrivals.redelivered,
        lost: sent - arrivals.consumed.min(sent),
        out_of_order: arrivals.out_of_order,
        replicas_agree,
    }
}

fn present(report: &Report, output: OutputFormat) -> Outcome {
    show(output, report, || {
        pairs(&[
            (
                "sent",
                format!(
                    "{} in {:.1} s, {} a second, each on disk on a majority",
                    thousands(report.messages),
                    report.seconds,
                    thousands(report.messages_per_second)
                ),
            ),
            ("leader killed", format!("node {}, started again", report.killed_node)),
            ("gap", format!("{} ms without a confirmation", thousands(report.gap_ms))),
            ("consumed", thousands(report.consumed)),
            ("redelivered", thousands(report.redelivered)),
            ("out of order", report.out_of_order.to_string()),
            ("replicas", if report.replicas_agree { "agree" } else { "DISAGREE" }.to_owned()),
            ("lost", report.lost.to_string()),
        ])
    })?;
    if report.lost > 0 || report.out_of_order > 0 || !report.replicas_agree {
        return Err(Failure::new(
            "a delivery guarantee was violated: please report this with the nodes' logs (--data DIR keeps \
             them)",
        ));
    }
    Ok(())
}
