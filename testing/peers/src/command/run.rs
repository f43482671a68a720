//! `phalanx-bench run`: measures the systems in turn, so that other activity on the machine affects all of
//! them.

use std::fs::OpenOptions;
use std::io::Write as _;
use std::path::{Path, PathBuf};
use std::time::Duration;

use tokio::signal::unix::{SignalKind, signal};

use super::{RunArgs, note, print, text};
use crate::report::{Record, Summary, chart};
#[cfg(feature = "clients")]
use crate::system::{GatewayCluster, RabbitMqCluster};
use crate::system::{PhalanxCluster, RunPaths, SystemName};
#[cfg(feature = "clients")]
use crate::target::{Amqp10, Phalanx, PubSub, RabbitMq};
use crate::workload::{self, Sizes, Workload};
use crate::{Error, limits};

/// Runs all workloads, and reports the results. Returns `false` if a run failed or Phalanx broke a guarantee.
pub(super) async fn run(args: &RunArgs) -> Result<bool, Error> {
    let (mut interrupt, mut terminate) =
        (stop_signal(SignalKind::interrupt())?, stop_signal(SignalKind::terminate())?);
    // Dropping the future ends the servers that it started.
    tokio::select! {
        outcome = run_all(args) => outcome,
        _ = interrupt.recv() => Err(Error::Interrupted),
        _ = terminate.recv() => Err(Error::Interrupted),
    }
}

fn stop_signal(kind: SignalKind) -> Result<tokio::signal::unix::Signal, Error> {
    signal(kind).map_err(|error| Error::failed("signals", error))
}

async fn run_all(args: &RunArgs) -> Result<bool, Error> {
    let temporary = tempfile::Builder::new().prefix("phalanx-bench-").tempdir();
    let temporary = temporary.map_err(Error::file(&std::env::temp_dir()))?;
    let work = args.work.clone().unwrap_or_else(|| temporary.path().to_owned());
    std::fs::create_dir_all(&work).map_err(Error::file(&work))?;
    if let Some(out) = &args.out {
        std::fs::create_dir_all(out).map_err(Error::file(out))?;
    }
    let (mut records, mut is_good) = (Vec::new(), true);
    let repeats = args.repeats.unwrap_or(if args.quick { 1 } else { limits::REPEATS });
    for repeat in 1..=repeats {
        for &workload in &args.workloads {
            for &system in args.systems.iter().filter(|system| workload.runs_on(**system)) {
                let label = format!("{} on {}, {repeat} of {repeats}", workload.text(), system.text());
                match run_one(args, &work, system, workload).await {
                    Ok(mut record) => {
                        record.repeat = repeat;
                        record.is_kept = record.other_percent <= args.other_max;
                        let is_ours = matches!(
                            system,
                            SystemName::Phalanx
                                | SystemName::PhalanxAmqp
                                | SystemName::PhalanxPubsub
                                | SystemName::PhalanxServicebus
                        );
                        is_good &= !(is_ours && record.has_failed());
                        note(&format!("{label}: {}", in_short(&record)));
                        keep(args.out.as_deref(), &record)?;
                        records.push(record);
                    }
                    Err(error @ (Error::CannotRun { .. } | Error::File { .. })) => return Err(error),
                    Err(error) => {
                        note(&format!("{label}: failed: {error}"));
                        is_good = false;
                    }
                }
            }
        }
    }
    let summary = Summary::of(records);
    let report = text(&summary);
    print(&report);
    if let Some(out) = &args.out {
        for (name, text) in [("tables.md", report), ("chart.svg", chart(&summary))] {
            let path = out.join(name);
            std::fs::write(&path, text).map_err(Error::file(&path))?;
        }
    }
    Ok(is_good)
}

/// Runs one workload on one system, in a directory of its own.
async fn run_one(
    args: &RunArgs,
    work: &Path,
    system: SystemName,
    workload: Workload,
) -> Result<Record, Error> {
    let dir = tempfile::Builder::new().prefix("run-").tempdir_in(work).map_err(Error::file(work))?;
    let paths = RunPaths {
        dir: dir.path().to_owned(),
        phalanx: args.phalanx.clone().unwrap_or_else(sibling_binary),
        nats_server: args.nats_server.clone(),
        rabbitmq_scripts: args.rabbitmq_scripts.clone(),
        pids: work.join("pids"),
    };
    dispatch(system, workload, sizes(args), &paths).await
}

fn sizes(args: &RunArgs) -> Sizes {
    let (seconds, messages, connections) = if args.quick {
        (limits::QUICK_SECONDS, limits::QUICK_FILL_MESSAGES, limits::QUICK_CONNECTIONS)
    } else {
        (limits::SECONDS, limits::FILL_MESSAGES, limits::CONNECTIONS)
    };
    let seconds = args.seconds.unwrap_or(seconds);
    let (kill, overload) = if args.quick {
        (limits::QUICK_KILL_SECONDS, seconds)
    } else {
        (limits::KILL_SECONDS, limits::OVERLOAD_SECONDS)
    };
    Sizes {
        warm_up: Duration::from_secs(args.warm_up),
        span: Duration::from_secs(seconds),
        kill_span: Duration::from_secs(seconds.max(kill)),
        overload_span: Duration::from_secs(overload),
        messages: args.messages.unwrap_or(messages),
        body_bytes: args.body_bytes.map_or(limits::BODY_BYTES, |bytes| bytes as usize),
        connections: args.connections.unwrap_or(connections),
    }
}

/// The `phalanx` binary next to this one.
fn sibling_binary() -> PathBuf {
    std::env::current_exe().map_or_else(|_| PathBuf::from("phalanx"), |own| own.with_file_name("phalanx"))
}

async fn dispatch(
    system: SystemName,
    workload: Workload,
    sizes: Sizes,
    paths: &RunPaths,
) -> Result<Record, Error> {
    match system {
        SystemName::Phalanx => workload::run::<PhalanxCluster>(system, workload, sizes, paths).await,
        #[cfg(feature = "clients")]
        SystemName::PhalanxAmqp => {
            workload::run::<GatewayCluster<RabbitMq>>(system, workload, sizes, paths).await
        }
        #[cfg(feature = "clients")]
        SystemName::PhalanxPubsub => {
            workload::run::<GatewayCluster<PubSub>>(system, workload, sizes, paths).await
        }
        #[cfg(feature = "clients")]
        SystemName::PhalanxServicebus => {
            workload::run::<GatewayCluster<Amqp10<Phalanx>>>(system, workload, sizes, paths).await
        }
        #[cfg(feature = "clients")]
        SystemName::Rabbitmq => {
            workload::run::<RabbitMqCluster<RabbitMq>>(system, workload, sizes, paths).await
        }
        #[cfg(feature = "clients")]
        SystemName::RabbitmqAmqp10 => {
            workload::run::<RabbitMqCluster<Amqp10<RabbitMq>>>(system, workload, sizes, paths).await
        }
        #[cfg(feature = "clients")]
        SystemName::Nats => {
            workload::run::<crate::system::NatsCluster<false, false>>(system, workload, sizes, paths).await
        }
        #[cfg(feature = "clients")]
        SystemName::NatsFsync => {
            workload::run::<crate::system::NatsCluster<true, false>>(system, workload, sizes, paths).await
        }
        #[cfg(feature = "clients")]
        SystemName::NatsBatch => {
            workload::run::<crate::system::NatsCluster<false, true>>(system, workload, sizes, paths).await
        }
        #[cfg(feature = "clients")]
        SystemName::NatsBatchFsync => {
            workload::run::<crate::system::NatsCluster<true, true>>(system, workload, sizes, paths).await
        }
        #[cfg(feature = "clients")]
        SystemName::Redis => {
            workload::run::<crate::system::RedisServer>(system, workload, sizes, paths).await
        }
        #[cfg(not(feature = "clients"))]
        other => Err(Error::cannot_run(other.text(), "this build is without the feature `clients`")),
    }
}

fn in_short(record: &Record) -> String {
    let rate = |value: Option<f64>| value.map_or_else(|| "-".to_owned(), |value| format!("{value:.0}/s"));
    let verdict = record.verdict;
    format!(
        "in {}, out {}, lost {}, twice {}, out of order {}, other work {:.0} %{}",
        rate(record.sent_per_second),
        rate(record.consumed_per_second),
        verdict.lost,
        verdict.duplicated,
        verdict.out_of_order,
        record.other_percent,
        if record.is_kept { "" } else { ": dropped" },
    )
}

/// Appends the run to `runs.jsonl`.
fn keep(out: Option<&Path>, record: &Record) -> Result<(), Error> {
    let Some(out) = out else { return Ok(()) };
    let path = out.join("runs.jsonl");
    let line = serde_json::to_string(record).map_err(|error| Error::failed("a run's line", error))?;
    let file = OpenOptions::new().create(true).append(true).open(&path);
    file.and_then(|mut file| writeln!(file, "{line}")).map_err(Error::file(&path))
}
