//! After the faults: waits for leaders, empties the queues, compares the replicas, and looks for panics in
//! the logs.

use std::time::{Duration, Instant};

use phalanx_client::{Books, Client, Error, Peek, QueueInfo, Receiver};

use super::drain_progress::{DRAIN_DEADLINE, DrainProgress};
use crate::check::at_most_once::AUTO_ACK_CLASSES;
use crate::check::source_of;
use crate::cluster::{Node, START_DEADLINE};
use crate::history::{Facts, Function, Index, Kind, Recorder};
use crate::nemesis::Nemesis;
use crate::survey;
use crate::workload::client::{AbandonedAttempts, LONGEST_DEADLINE, RecordedCalls, connect, value_of};

/// All replicas must be level this long after the queues are empty.
const LEVEL_DEADLINE: Duration = Duration::from_secs(45);
/// Wait of one receive while a queue is emptied.
const DRAIN_WAIT: Duration = Duration::from_millis(400);
/// Most deferred messages that are listed at once.
const DEFERRED_MAX: u32 = 100;

fn outcome(since: Instant, failed: Option<String>) -> (Kind, Facts) {
    let took_ms = Some(since.elapsed().as_millis() as u64);
    let kind = if failed.is_none() { Kind::Ok } else { Kind::Fail };
    (kind, Facts { took_ms, error: failed, ..Facts::default() })
}

/// Waits until all nodes serve, and queues have leaders.
pub async fn wait_for_leaders(nemesis: &mut Nemesis, client: &Client) {
    let begin = Instant::now();
    let mut failed = None;
    for id in 1..=nemesis.cluster.size() {
        while let Err(error) = nemesis.cluster.wait_ready(id, Duration::from_secs(2)).await {
            if let Err(error) = nemesis.supervise() {
                failed = Some(error.to_string());
            }
            if begin.elapsed() > START_DEADLINE {
                failed = Some(error.to_string());
                break;
            }
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
    }
    for (queue, class) in queues(nemesis) {
        // One of the clients decides whether this queue exists.
        if class == "lives" {
            continue;
        }
        while let Err(error) = client.admin().queue_info(&queue).await {
            if !error.is_retryable() || begin.elapsed() > START_DEADLINE {
                failed = Some(format!("{queue}: {error}"));
                break;
            }
            tokio::time::sleep(DRAIN_WAIT).await;
        }
    }
    let (kind, facts) = outcome(begin, failed);
    nemesis.recorder.note(Function::Leader, kind, facts);
}

/// Queues from which messages are received, and their classes, without those that end by themselves.
fn queues(nemesis: &Nemesis) -> Vec<(String, String)> {
    let index = Index::new(&nemesis.recorder.events()).unwrap_or_default();
    index
        .queues
        .into_iter()
        .filter(|(_, class)| !matches!(class.as_str(), "topic" | "forwarding" | "log" | "owned"))
        .collect()
}

/// Empties the queues, compares the replicas, stops all nodes, and reads their logs. All clients must have
/// stopped.
///
/// # Errors
/// When the machine refuses.
pub async fn finish(nemesis: &mut Nemesis, client: &Client) -> Result<(), String> {
    drain(nemesis).await;
    note_books(client, &nemesis.recorder).await;
    compare(nemesis, client).await;
    nemesis.supervise().map_err(|error| error.to_string())?;
    nemesis.cluster.stop_all().await.map_err(|error| error.to_string())?;
    for node in nemesis.cluster.nodes() {
        note_panics(node, &nemesis.recorder);
    }
    nemesis.machines.heal().map_err(|error| error.to_string())
}

/// Receives what is left in all queues.
async fn drain(nemesis: &mut Nemesis) {
    let addresses = nemesis.cluster.addresses();
    let begin = Instant::now();
    let drained = queues(nemesis).into_iter().enumerate().map(|(number, (queue, class))| {
        let (addresses, recorder) = (addresses.clone(), nemesis.recorder.clone());
        async move {
            let calls = RecordedCalls {
                recorder: recorder.clone(),
                queue: queue.clone(),
                holder: 1_000_000 + number as u64,
                abandoned: AbandonedAttempts::default(),
            };
            let emptied = match connect(&addresses, LONGEST_DEADLINE, false) {
                Ok(client) => drain_queue(&client, &calls, &class).await,
                Err(error) => Err(NotEmpty::Remaining(error.to_string())),
            };
            let (kind, facts) = match emptied {
                // The checker `lives-apart` says what that means.
                Err(NotEmpty::NoQueue(why)) if class == "lives" => {
                    (Kind::Info, Facts { error: Some(why), ..Facts::default() })
                }
                Err(NotEmpty::NoQueue(why) | NotEmpty::Remaining(why)) => outcome(begin, Some(why)),
                Ok(info) => {
                    let (kind, facts) = outcome(begin, None);
                    (kind, facts.over(&totals(&info)))
                }
            };
            recorder.note(Function::Drain, kind, Facts { queue: Some(queue), ..facts });
        }
    });
    futures::future::join_all(drained).await;
}

/// Records the books after all queues are empty, when no message is on its way between two of them.
async fn note_books(client: &Client, recorder: &Recorder) {
    let queues = Index::new(&recorder.events()).unwrap_or_default().queues;
    let begin = Instant::now();
    for (queue, class) in queues {
        // The books under this name are only those of its last queue, if there is one.
        if matches!(class.as_str(), "lives" | "owned") {
            continue;
        }
        let (kind, facts) = loop {
            match client.admin().books(&queue).await {
                Ok(books) => break (Kind::Ok, facts_of(&books)),
                Err(error) if error.needs_feature_level() || error.is_unsupported() => return,
                Err(error) if begin.elapsed() > DRAIN_DEADLINE => {
                    break outcome(begin, Some(error.to_string()));
                }
                Err(_) => tokio::time::sleep(DRAIN_WAIT).await,
            }
        };
        recorder.note(Function::Books, kind, Facts { queue: Some(queue), ..facts });
    }
}

fn facts_of(books: &Books) -> Facts {
    let ends: Vec<String> = books.ends.iter().map(|end| format!("{}={}", end.reason, end.count)).collect();
    Facts {
        sent: Some(books.accepted),
        depth: Some(books.here),
        ends: Some(ends.join(" ")),
        ..Facts::default()
    }
}

/// The totals of a queue.
fn totals(info: &QueueInfo) -> Facts {
    Facts {
        sent: Some(info.sent_total),
        acked: Some(info.acked_total),
        expired: Some(info.expired_total),
        dropped: Some(info.dropped_total),
        next: Some(info.next_sequence),
        ..Facts::default()
    }
}

/// Whether nothing is still on its way to a queue that a binding or another queue feeds.
async fn has_all_arrived(client: &Client, queue: &str, class: &str) -> bool {
    match source_of(queue) {
        Some(source) if matches!(class, "grave" | "forwarded") => {
            let info = client.admin().queue_info(source).await;
            info.is_ok_and(|info| info.ready + info.leased + info.leaving == 0)
        }
        Some(topic) => client.admin().binding_info(topic, queue).await.is_ok_and(|info| info.waiting == 0),
        None => true,
    }
}

/// Why a queue is not empty.
enum NotEmpty {
    /// The queue exists, or may exist.
    Remaining(String),
    /// There is no such queue.
    NoQueue(String),
}

/// Receives deferred messages, and acknowledges them.
async fn take_deferred(client: &Client, calls: &RecordedCalls, receiver: &Receiver) {
    let peek = Peek { parked: true, max_messages: DEFERRED_MAX, ..Peek::default() };
    let deferred = client.admin().peek(&calls.queue, peek).await.unwrap_or_default();
    for message in deferred.messages {
        if let Ok(Some(delivery)) = calls.receive_deferred(receiver, message.sequence).await {
            calls.ack(delivery).await;
        }
    }
}

async fn drain_queue(client: &Client, calls: &RecordedCalls, class: &str) -> Result<QueueInfo, NotEmpty> {
    let receiver = client.receiver(&calls.queue);
    let receiver = if AUTO_ACK_CLASSES.contains(&class) { receiver.auto_ack() } else { receiver };
    let put_off = |info: &QueueInfo| if class == "deferred" { info.parked } else { 0 };
    let mut progress = DrainProgress::new(calls.recorder.counts().0);
    let mut last_look = Instant::now();
    loop {
        // Checked before the queue: what arrives in between is then found in it.
        let nothing_waits = has_all_arrived(client, &calls.queue, class).await;
        let mut value = None;
        let left = match calls.receive(&receiver, DRAIN_WAIT).await {
            Ok(Some(delivery)) => {
                value = Some(value_of(&delivery));
                calls.ack(delivery).await;
                None
            }
            _ => Some(client.admin().queue_info(&calls.queue).await),
        };
        progress.record(value, std::mem::replace(&mut last_look, Instant::now()).elapsed());
        match left {
            Some(Ok(info)) if info.ready + info.leased + put_off(&info) == 0 && nothing_waits => {
                return Ok(info);
            }
            Some(Ok(info)) if progress.is_overdue() => {
                let (ready, leased, put_off) = (info.ready, info.leased, put_off(&info));
                return Err(NotEmpty::Remaining(format!(
                    "{ready} ready, {leased} leased, {put_off} deferred"
                )));
            }
            Some(Err(error @ Error::QueueNotFound { .. })) => {
                return Err(NotEmpty::NoQueue(error.to_string()));
            }
            Some(Err(error)) if progress.is_overdue() => {
                return Err(NotEmpty::Remaining(error.to_string()));
            }
            None if progress.is_overdue() => {
                return Err(NotEmpty::Remaining("messages keep coming".to_owned()));
            }
            Some(Ok(info)) if put_off(&info) > 0 => take_deferred(client, calls, &receiver).await,
            _ => {}
        }
    }
}

/// Waits until all replicas are level, and records their states.
async fn compare(nemesis: &mut Nemesis, client: &Client) {
    let begin = Instant::now();
    let (replicas, level) =
        survey::wait_level(client, &nemesis.cluster.addresses(), nemesis.cluster.copies(), LEVEL_DEADLINE)
            .await;
    let (kind, facts) = outcome(begin, (!level).then(|| survey::describe(&replicas)));
    nemesis.recorder.note(Function::Level, kind, facts);
    for (node, group) in &replicas {
        let facts = Facts {
            node: Some(*node),
            shard: Some(group.group),
            applied: Some(group.applied_index),
            digest: Some(group.digest),
            note: Some(group.state.clone()),
            ..Facts::default()
        };
        nemesis.recorder.note(Function::Replica, Kind::Info, facts);
    }
}

/// Looks for panics in the log of a node.
pub(super) fn note_panics(node: &Node, recorder: &Recorder) {
    let log = std::fs::read(node.log_path()).unwrap_or_default();
    let log = String::from_utf8_lossy(&log);
    for line in log.lines().filter(|line| line.contains("panicked at")) {
        let facts = Facts { node: Some(node.id()), note: Some(line.to_owned()), ..Facts::default() };
        recorder.note(Function::Panic, Kind::Info, facts);
    }
}
