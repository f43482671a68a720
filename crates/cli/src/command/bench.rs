//! `phalanx bench`: measures a cluster from a client, and checks that no message was lost, duplicated or out
//! of order.

use std::time::Duration;

use phalanx_bench::load::check::Violations;
use phalanx_bench::load::{Load, LoadPlan, LoadResult as Loaded, Quantiles, StopAfter};
use phalanx_bench::machine::{ResourceMonitor, ResourceUsage};
use phalanx_bench::target::{Phalanx, Target as _};
use phalanx_client::{Annotations, Client, Extended, QueueSettings};
use phalanx_local_cluster::DataDir;
use serde::Serialize;

use crate::args::{BenchArgs, CommonArgs, OutputFormat, Workload};
use crate::command::connect;
use crate::command::demo::{start_cluster, warn_if_unoptimised};
use crate::terminal::output::{self, Failure, Outcome, show, table, thousands};

/// Results of one workload.
#[derive(Serialize)]
struct WorkloadResult {
    workload: &'static str,
    seconds: f64,
    body_bytes: usize,
    sent_per_second: u64,
    consumed_per_second: u64,
    send_ms_p50: f64,
    send_ms_p99: f64,
    send_ms_p999: f64,
    send_ms_max: f64,
    /// Time from send to delivery.
    end_to_end_ms_p50: Option<f64>,
    end_to_end_ms_p99: Option<f64>,
    /// CPU seconds of all nodes per million messages; only with `--spawn`.
    node_cpu_seconds_per_million: Option<f64>,
    /// Peak resident memory of all nodes, MB; only with `--spawn`.
    node_peak_mb: Option<u64>,
    /// Number of sends that were rejected, or have an unknown outcome.
    failed: u64,
    /// Error message of the first failed send.
    first_error: Option<String>,
    #[serde(flatten)]
    verdict: Violations,
}

/// Runs `phalanx bench`.
pub async fn run(args: BenchArgs, common: &CommonArgs) -> Outcome {
    let data = DataDir::new(None)?;
    let mut cluster = None;
    let client = if args.spawn {
        output::note("starting three nodes ...");
        let started = start_cluster(&data).await?;
        let client = Client::connect(started.addresses()).await?;
        cluster = Some(started);
        client
    } else {
        connect(common).await?
    };
    let workloads =
        if args.workloads.is_empty() { vec![Workload::W1, Workload::W2] } else { args.workloads.clone() };
    let mut results = Vec::new();
    for workload in workloads {
        let pids =
            cluster.as_mut().map(|cluster| cluster.nodes().iter().filter_map(|node| node.pid()).collect());
        let figures = measure(&client, workload, &args, pids).await?;
        if let Some(error) = &figures.first_error {
            output::note(&format!("{} sends failed, the first with: {error}", figures.failed));
        }
        results.push(figures);
    }
    if let Some(mut cluster) = cluster {
        cluster.stop().await?;
    }
    warn_if_unoptimised();
    present(&results, common.output)?;
    match results.iter().find(|figures| figures.verdict != Violations::default()) {
        Some(WorkloadResult { workload, verdict, .. }) => Err(Failure::new(format!(
            "{workload}: {} confirmed messages were lost, {} were delivered twice, {} out of order, {} were never sent",
            verdict.lost, verdict.duplicated, verdict.out_of_order, verdict.foreign
        ))),
        None => Ok(()),
    }
}

async fn measure(
    client: &Client,
    workload: Workload,
    args: &BenchArgs,
    pids: Option<Vec<u32>>,
) -> Result<WorkloadResult, Failure> {
    let span = StopAfter::Time(Duration::from_secs(args.seconds));
    let (name, queue_count, plan) = match workload {
        Workload::W1 => ("W1", 1, LoadPlan::one_send(span)),
        Workload::W2 => {
            let producers = args.producers as usize;
            let consumers = args.consumers as usize;
            let producer_window = args.window as usize;
            let consumer_window = args.window as usize;
            let full = LoadPlan::full(span);
            ("W2", 1, LoadPlan { producers, producer_window, consumers, consumer_window, ..full })
        }
        Workload::W3 => {
            let count = args.queues as usize;
            ("W3", count, LoadPlan { producers: count, consumers: count, ..LoadPlan::many_queues(span) })
        }
    };
    let plan = LoadPlan { body_bytes: args.size as usize, ..plan };
    output::note(&format!(
        "{name}: {} x {} sends in flight, {} s ...",
        plan.producers, plan.producer_window, args.seconds
    ));
    let queues: Vec<String> = (0..queue_count).map(|_| format!("bench-{}", client.random_id())).collect();
    let target = Phalanx::sharing(client.clone());
    for queue in &queues {
        let mut settings = Extended::<QueueSettings>::default();
        settings.extra.parts = args.parts;
        client.admin().extended().create_queue(queue, "", settings, Annotations::new()).await?;
    }
    let monitor = pids.filter(|_| phalanx_bench::machine::has_figures()).map(ResourceMonitor::start);
    let loaded = Load::run(&target, &queues, plan.clone()).await;
    let usage = monitor.map(|mut watch| watch.finish());
    for queue in &queues {
        target.delete_queue(queue).await?;
    }
    let mut figures = figures(name, &plan, args, &loaded?, usage);
    if args.parts.is_some() {
        // A partitioned queue only orders messages within an ordering group, and these messages have none.
        figures.verdict.out_of_order = 0;
    }
    Ok(figures)
}

fn figures(
    workload: &'static str,
    plan: &LoadPlan,
    args: &BenchArgs,
    loaded: &Loaded,
    usage: Option<ResourceUsage>,
) -> WorkloadResult {
    let sends = Quantiles::of(&loaded.send_latencies).unwrap_or_default();
    let end_to_end = Quantiles::of(&loaded.end_to_end_latencies);
    let million = 1e6 / loaded.confirmed.max(1) as f64;
    WorkloadResult {
        workload,
        seconds: args.seconds as f64,
        body_bytes: plan.body_bytes,
        sent_per_second: loaded.sent_per_second() as u64,
        consumed_per_second: loaded.consumed_per_second() as u64,
        send_ms_p50: sends.p50,
        send_ms_p99: sends.p99,
        send_ms_p999: sends.p999,
        send_ms_max: sends.max,
        end_to_end_ms_p50: end_to_end.map(|ends| ends.p50),
        end_to_end_ms_p99: end_to_end.map(|ends| ends.p99),
        node_cpu_seconds_per_million: usage.map(|usage| usage.server_cpu_seconds * million),
        node_peak_mb: usage.map(|usage| usage.server_peak_mb as u64),
        failed: loaded.refused + loaded.unknown,
        first_error: loaded.first_error.clone(),
        verdict: loaded.verdict,
    }
}

fn present(results: &[WorkloadResult], output: OutputFormat) -> Outcome {
    show(output, &results, || {
        let ms = |value: Option<f64>| value.map_or_else(|| "-".to_owned(), |value| format!("{value:.2}"));
        let row = |figures: &WorkloadResult| {
            vec![
                figures.workload.to_owned(),
                thousands(figures.sent_per_second),
                thousands(figures.consumed_per_second),
                format!(
                    "{:.2} / {:.2} / {:.2}",
                    figures.send_ms_p50, figures.send_ms_p99, figures.send_ms_max
                ),
                format!("{} / {}", ms(figures.end_to_end_ms_p50), ms(figures.end_to_end_ms_p99)),
                figures
                    .node_cpu_seconds_per_million
                    .map_or_else(|| "-".to_owned(), |cpu| format!("{cpu:.1}")),
                figures.node_peak_mb.map_or_else(|| "-".to_owned(), thousands),
                figures.failed.to_string(),
                format!(
                    "{} / {} / {}",
                    figures.verdict.lost, figures.verdict.duplicated, figures.verdict.out_of_order
                ),
            ]
        };
        table(
            &[
                "workload",
                "sent/s",
                "consumed/s",
                "send ms p50/p99/max",
                "end to end ms p50/p99",
                "node CPU s per million",
                "nodes MB",
                "failed",
                "lost / twice / out of order",
            ],
            results.iter().map(row).collect(),
        )
    })
}
