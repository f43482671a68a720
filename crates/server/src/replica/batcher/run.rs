//! The batcher's task: builds entries, proposes them in order, and returns the replies to the submitters.
//!
//! Each iteration waits for one event (an applied entry, a new command, the end of a pacer round, or a
//! timer), and then proposes as many entries as the limits allow.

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
use super::starvation::StarvationPeriod;
use super::{Shared, State, WriteError};
use crate::platform::clock::MachineClock;
use crate::platform::slow_log::SlowLog;

/// Minimum pause of the bulk queue. Shorter pauses are skipped, because timers have no finer resolution.
const HOLD_MIN: Duration = Duration::from_millis(1);

/// An entry that was applied, or failed.
struct CompletedEntry {
    reply_senders: Vec<oneshot::Sender<CommandResult>>,
    settles: Vec<ProposedSettle>,
    bytes: usize,
    operations: usize,
    /// Time from the proposal to the result.
    took: Duration,
    outcome: Result<Vec<Reply>, WriteError>,
}

/// Runs until `stop` is cancelled. Commands in flight then fail with `OutcomeUnknown`, because their reply
/// channels are dropped, and waiting commands fail with `Stopped`.
pub(super) async fn run(shared: Arc<Shared>, clock: Arc<MachineClock>, stop: CancellationToken) {
    let mut in_flight = InFlight::default();
    let mut proposals: FuturesUnordered<BoxFuture<'static, CompletedEntry>> = FuturesUnordered::new();
    let mut waits = WakeTimes::default();
    let mut pace = GroupPace::new(shared.group());
    let mut round_ends = shared.pacer.round_ends();
    let slow = SlowLog::default();
    let mut period = StarvationPeriod::new(Instant::now());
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
                if let Some(suppressed) = slow.record(completed.took) {
                    let group_id = shared.group();
                    let commands = completed.reply_senders.len();
                    let bytes = completed.bytes;
                    let took_ms = completed.took.as_millis() as u64;
                    tracing::warn!(group_id, commands, bytes, took_ms, silent = suppressed, "slow: an entry took more than a second to be committed and applied");
                }
                send_replies(&shared, completed);
            }
            () = shared.wake.notified() => {}
            Ok(()) = round_ends.changed(), if waits.retry_at.is_some() => {}
            Some(()) = OptionFuture::from(waits.retry_at.map(tokio::time::sleep_until)) => {}
            // Periods normally end when an entry completes. If the consumers stop, none does, and yielding
            // sends would never be released.
            () = tokio::time::sleep_until(period.ends_at()), if waits.is_yielding && in_flight.entries == 0 => {
                end_period_if_due(&shared, &mut period);
            }
        }
        while let Some((term, entry)) = next_entry(&shared, in_flight, &mut waits, &mut pace) {
            let bytes = entry.bytes;
            let operations = entry.paced_operations();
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
                    let EntryBatch { reply_senders, settles, open_receives, .. } = entry;
                    proposals.push(Box::pin(async move {
                        let outcome = proposal.await;
                        // From here on, a read of the state machine sees what these receives have leased.
                        drop(open_receives);
                        let took = since.elapsed();
                        CompletedEntry { reply_senders, settles, bytes, operations, took, outcome }
                    }));
                }
                Err(error) => fail_all(entry.reply_senders, &error),
            }
        }
    }
    shared.close(State::Stopped);
}

/// Records an entry's acks for starvation detection, and credits them to yielding sends. Only acks count: a
/// consumer that returns its messages would not catch up, however fast the log were.
fn count_acks(shared: &Shared, period: &mut StarvationPeriod, settles: &[ProposedSettle], replies: &[Reply]) {
    let now = Instant::now();
    for settle in settles {
        let Some(Reply::Settled { outcomes }) = replies.get(settle.position) else { continue };
        let count = outcomes.iter().filter(|outcome| outcome.result == SettleResult::Acked).count();
        period.record_acks(settle.uid, count, now - settle.queued_at);
        shared.inbox.lock().queues.yielding.credit(settle.uid, count);
    }
}

/// At the end of a period, decides which queues are starved and begins the next period.
fn end_period_if_due(shared: &Shared, period: &mut StarvationPeriod) {
    let now = Instant::now();
    if now < period.ends_at() {
        return;
    }
    // `starved` takes the state machine's lock. Release the inbox meanwhile, so that submitters never wait
    // for that lock.
    let before = shared.inbox.lock().queues.yielding.starved();
    let starved = std::mem::replace(period, StarvationPeriod::new(now)).starved(&*shared.log, &before, now);
    shared.inbox.lock().queues.yielding.set_starved(starved);
}

/// What the next entry waits for, other than room in the log.
#[derive(Default)]
struct WakeTimes {
    /// When to try again to build an entry.
    retry_at: Option<Instant>,
    /// Commands that append messages are held back until then.
    bulk_until: Option<Instant>,
    /// Whether any sends are yielding to starving consumers.
    is_yielding: bool,
}

/// Takes the next entry, with the term in which to propose it. If there is none because commands linger, are
/// held back or wait for the pacer, this sets `waits` to the time of the next attempt.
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
        // Commands whose linger time is over wait for room in the log. They need no timer, because an applied
        // entry wakes this task.
        let linger_until = inbox.queues.linger_until().filter(|until| *until > now);
        waits.retry_at = linger_until.into_iter().chain(bulk_until).min();
        return None;
    };
    pace.leave_round();
    // Back-pressure from the checkpoint store: pause the sends if checkpoints are falling behind.
    let wait = shared.log.wait_after(entry.bulk_bytes);
    if wait >= HOLD_MIN {
        waits.bulk_until = Some(now + wait);
    }
    Some((term, entry))
}

/// Sends each submitter its reply. A failed send is ignored: it means that the submitter has stopped waiting.
fn send_replies(shared: &Shared, completed: CompletedEntry) {
    match completed.outcome {
        Ok(replies) if replies.len() == completed.reply_senders.len() => {
            shared.traffic.commit_times.observe(completed.took);
            shared.traffic.applied(&replies);
            for (reply_sender, reply) in completed.reply_senders.into_iter().zip(replies) {
                let _ = reply_sender.send(Ok(reply));
            }
        }
        Ok(replies) => {
            tracing::error!(
                group_id = shared.group(),
                commands = completed.reply_senders.len(),
                replies = replies.len(),
                "the number of an entry's replies differs from that of its commands"
            );
            fail_all(completed.reply_senders, &WriteError::OutcomeUnknown { group: shared.group() });
        }
        Err(error) => fail_all(completed.reply_senders, &error),
    }
}

fn fail_all(reply_senders: Vec<oneshot::Sender<CommandResult>>, error: &WriteError) {
    for reply_sender in reply_senders {
        let _ = reply_sender.send(Err(error.clone()));
    }
}
