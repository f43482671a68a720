//! The batcher's task: makes entries, proposes them in order, and passes on the replies.

use std::sync::Arc;
use std::time::Duration;

use futures::future::{BoxFuture, OptionFuture};
use futures::stream::{FuturesUnordered, StreamExt as _};
use phalanx_state_machine::reply::{Reply, SettleResult};
use tokio::sync::oneshot;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use super::pacer::GroupPace;
use super::queue::{CommandResult, EntryBatch, InFlight, ProposedSettle};
use super::starvation::Period;
use super::{Shared, State, WriteError};
use crate::platform::clock::MachineClock;
use crate::platform::slow_log::SlowLog;

/// Shorter delays of messages are left out: timers have no finer resolution.
const HOLD_MIN: Duration = Duration::from_millis(1);

/// An entry that was applied, or failed.
struct CompletedEntry {
    answers: Vec<oneshot::Sender<CommandResult>>,
    settles: Vec<ProposedSettle>,
    bytes: usize,
    operations: usize,
    /// Time since it was proposed.
    took: Duration,
    outcome: Result<Vec<Reply>, WriteError>,
}

/// Runs until `stop`. Then commands in flight are answered `OutcomeUnknown` by their tickets, and commands
/// that wait `Stopped`.
pub(super) async fn run(shared: Arc<Shared>, clock: Arc<MachineClock>, stop: CancellationToken) {
    let mut in_flight = InFlight::default();
    let mut proposals: FuturesUnordered<BoxFuture<'static, CompletedEntry>> = FuturesUnordered::new();
    let mut waits = WakeTimes::default();
    let (mut pace, mut round_ends) = (GroupPace::new(shared.group()), shared.pacer.round_ends());
    let slow = SlowLog::default();
    let mut period = Period::new(Instant::now());
    loop {
        tokio::select! {
            biased;
            () = stop.cancelled() => break,
            Some(completed) = proposals.next(), if !proposals.is_empty() => {
                in_flight.entries -= 1;
                in_flight.bytes -= completed.bytes;
                if let Ok(replies) = &completed.outcome {
                    shared.pacer.record(&mut pace, completed.operations, completed.took);
                    period.record_entry(completed.took, pace.base_time());
                    count_acks(&shared, &mut period, &completed.settles, replies);
                    end_period_if_due(&shared, &mut period);
                }
                if let Some(silent) = slow.record(completed.took) {
                    let (group_id, commands, bytes) = (shared.group(), completed.answers.len(), completed.bytes);
                    let took_ms = completed.took.as_millis() as u64;
                    tracing::warn!(group_id, commands, bytes, took_ms, silent, "slow: an entry took more than a second to be committed and applied");
                }
                answer_submitters(&shared, completed);
            }
            () = shared.wake.notified() => {}
            Ok(()) = round_ends.changed(), if waits.retry_at.is_some() => {}
            Some(()) = OptionFuture::from(waits.retry_at.map(tokio::time::sleep_until)) => {}
            // If the consumers stop, no entry ends the period.
            () = tokio::time::sleep_until(period.ends_at()), if waits.is_yielding && in_flight.entries == 0 => {
                end_period_if_due(&shared, &mut period);
            }
        }
        while let Some((term, entry)) = next_entry(&shared, in_flight, &mut waits, &mut pace) {
            let (bytes, operations) = (entry.bytes, entry.paced_operations());
            shared.traffic.proposed(&entry.commands);
            let batch = clock.batch(entry.commands);
            let since = Instant::now();
            let proposed = tokio::select! {
                biased;
                () = stop.cancelled() => break,
                proposed = shared.log.propose(batch, term) => proposed,
            };
            match proposed {
                Ok(proposal) => {
                    in_flight.entries += 1;
                    in_flight.bytes += bytes;
                    let EntryBatch { answers, settles, open_receives, .. } = entry;
                    proposals.push(Box::pin(async move {
                        let outcome = proposal.await;
                        drop(open_receives);
                        CompletedEntry { answers, settles, bytes, operations, took: since.elapsed(), outcome }
                    }));
                }
                Err(error) => fail_all(entry.answers, &error),
            }
        }
    }
    shared.close(State::Stopped);
}

/// Only acks count: a consumer that returns its messages would not catch up, however fast the log were.
fn count_acks(shared: &Shared, period: &mut Period, settles: &[ProposedSettle], replies: &[Reply]) {
    let now = Instant::now();
    for settle in settles {
        let Some(Reply::Settled { outcomes }) = replies.get(settle.position) else { continue };
        let count = outcomes.iter().filter(|outcome| outcome.result == SettleResult::Acked).count();
        period.record_acks(settle.uid, count, now - settle.queued_at);
        shared.inbox.lock().queues.yielding.credit(settle.uid, count);
    }
}

fn end_period_if_due(shared: &Shared, period: &mut Period) {
    let now = Instant::now();
    if now < period.ends_at() {
        return;
    }
    // Submitters must not wait for the machine's lock, so the inbox is free in between.
    let before = shared.inbox.lock().queues.yielding.starved();
    let starved = std::mem::replace(period, Period::new(now)).starved(&*shared.log, &before, now);
    shared.inbox.lock().queues.yielding.set_starved(starved);
}

/// What the next entry waits for, besides the log.
#[derive(Default)]
struct WakeTimes {
    /// When to try again.
    retry_at: Option<Instant>,
    /// Commands that append messages are held back until then.
    bulk_until: Option<Instant>,
    /// Sends wait for acks.
    is_yielding: bool,
}

/// Takes the next entry. If there is none because commands linger, are held back or wait for the node's pace,
/// `waits` says until when.
fn next_entry(
    shared: &Shared,
    in_flight: InFlight,
    waits: &mut WakeTimes,
    pace: &mut GroupPace,
) -> Option<(u64, EntryBatch)> {
    let now = Instant::now();
    let mut inbox = shared.inbox.lock();
    waits.retry_at = None;
    inbox.queues.release_yielding(now);
    waits.is_yielding = inbox.queues.yielding.bytes > 0;
    let State::Open { term } = inbox.state else { return None };
    waits.bulk_until = waits.bulk_until.filter(|until| *until > now);
    inbox.queues.is_bulk_held = waits.bulk_until.is_some();
    let bulk_until = waits.bulk_until.filter(|_| inbox.queues.has_held_commands());
    let submitted = std::mem::take(&mut inbox.queues.new_operations);
    if inbox.queues.is_paced()
        && let Some(round_deadline) = shared.pacer.wait_until(pace, submitted, now)
    {
        waits.retry_at = bulk_until.into_iter().chain([round_deadline]).min();
        return None;
    }
    let Some(entry) = inbox.queues.take_entry(in_flight, now) else {
        // Commands that have lingered long enough wait for the log. It wakes this task when an entry is
        // applied.
        let linger_until = inbox.queues.linger_until().filter(|until| *until > now);
        waits.retry_at = linger_until.into_iter().chain(bulk_until).min();
        return None;
    };
    pace.leave_round();
    let wait = shared.log.wait_after(entry.bulk_bytes);
    if wait >= HOLD_MIN {
        waits.bulk_until = Some(now + wait);
    }
    Some((term, entry))
}

/// Answers each submitter. Sending fails if the submitter no longer waits.
fn answer_submitters(shared: &Shared, completed: CompletedEntry) {
    match completed.outcome {
        Ok(replies) if replies.len() == completed.answers.len() => {
            shared.traffic.commit_times.observe(completed.took);
            shared.traffic.applied(&replies);
            for (answer, reply) in completed.answers.into_iter().zip(replies) {
                let _ = answer.send(Ok(reply));
            }
        }
        Ok(replies) => {
            tracing::error!(
                group_id = shared.group(),
                commands = completed.answers.len(),
                replies = replies.len(),
                "an entry came back with another number of replies than it had commands"
            );
            fail_all(completed.answers, &WriteError::OutcomeUnknown { group: shared.group() });
        }
        Err(error) => fail_all(completed.answers, &error),
    }
}

fn fail_all(answers: Vec<oneshot::Sender<CommandResult>>, error: &WriteError) {
    for answer in answers {
        let _ = answer.send(Err(error.clone()));
    }
}
