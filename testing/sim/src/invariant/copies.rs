//! A restored backup or a promoted standby keeps what the original has promised until the time that it
//! claims: nothing is lost, invented or doubled, nothing settled returns, and sequences, order and
//! deduplication ids stay.

use std::collections::{BTreeMap, BTreeSet};

use super::Index;
use crate::history::{
    Action, COPIED_QUEUES, CopyKind, CopyRecord, EventKind, Flow, History, LedgerEvent, SettleResult,
};

/// What the clients of the original know of a message. Times are in µs.
#[derive(Clone, Copy, Default)]
struct KnownMessage {
    confirmed_us: Option<u64>,
    /// From when on a consumer may have removed it.
    removable_us: Option<u64>,
    /// When a consumer was told that it is gone.
    removed_us: Option<u64>,
    sequence: Option<u64>,
    flow: Option<Flow>,
}

impl KnownMessage {
    fn changes_queue(&self) -> bool {
        self.flow.is_some_and(|flow| flow.queues().len() > 1)
    }
}

/// By the number in the body.
type KnownMessages = BTreeMap<u64, KnownMessage>;

pub(super) fn check(history: &History, index: &Index) -> Result<(), String> {
    let known = known_messages(history, index);
    history.events.iter().try_for_each(|event| match &event.kind {
        EventKind::Copy(copy) => check_found(copy, &known, index)
            .and_then(|()| check_missing(copy, &known, index))
            .map_err(|why| format!("{:?}: {why}", copy.kind)),
        _ => Ok(()),
    })
}

fn check_found(copy: &CopyRecord, known: &KnownMessages, index: &Index) -> Result<(), String> {
    let mut found = BTreeSet::new();
    let mut last_of_group = BTreeMap::new();
    for &(number, sequence) in &copy.contents.messages {
        let message =
            known.get(&number).ok_or_else(|| format!("it has message {number}, which nobody sent"))?;
        // On a standby, the target of a message may be ahead of its source.
        let may_be_doubled = copy.kind == CopyKind::Standby && message.changes_queue();
        if !found.insert(number) && !may_be_doubled {
            return Err(format!("it has message {number} twice"));
        }
        if message.removed_us.is_some_and(|at_us| at_us < copy.complete_until_us) {
            return Err(format!("it has message {number}, which was settled"));
        }
        if message.sequence.is_some_and(|confirmed| confirmed != sequence) {
            return Err(format!("it has message {number} at {sequence} instead of {:?}", message.sequence));
        }
        let group = index.messages.get(&number).and_then(|(queue, sent)| Some((queue, sent.group?)));
        if group.is_some_and(|group| last_of_group.insert(group, sequence) > Some(sequence)) {
            return Err(format!("it has given message {number} after a later one of its group"));
        }
    }
    Ok(())
}

fn check_missing(copy: &CopyRecord, known: &KnownMessages, index: &Index) -> Result<(), String> {
    let found: BTreeSet<u64> = copy.contents.messages.iter().map(|(number, _)| *number).collect();
    let is_claimed =
        |one: &KnownMessage| one.confirmed_us.is_some_and(|at_us| at_us < copy.complete_until_us);
    for (number, message) in known.iter().filter(|(_, message)| is_claimed(message)) {
        let is_excused = message.removable_us.is_some_and(|at_us| at_us <= copy.taken_until_us)
            || copy.has_shard_ahead && message.changes_queue();
        if !is_excused && !found.contains(number) {
            return Err(format!("it lacks message {number} of {:?}", message.flow));
        }
        let id = index.messages.get(number).and_then(|(queue, sent)| Some((*queue, sent.dedup?)));
        if id.is_some_and(|id| copy.contents.unknown_ids.contains(&id)) {
            return Err(format!("it has forgotten the deduplication id of message {number}"));
        }
    }
    Ok(())
}

fn known_messages(history: &History, index: &Index) -> KnownMessages {
    let mut all = KnownMessages::new();
    for event in &history.events {
        let EventKind::Ledger { flow, message, event: what } = event.kind else { continue };
        let known =
            all.entry(message).or_insert(KnownMessage { flow: Some(flow), ..KnownMessage::default() });
        match what {
            // It counts as removed once it is assigned, which no client sees.
            LedgerEvent::Sent if flow == Flow::AutoAck => known.removable_us = Some(event.at_us),
            LedgerEvent::Sent => {}
            LedgerEvent::Confirmed => known.confirmed_us = Some(event.at_us),
            LedgerEvent::Arrived { .. } => _ = known.removable_us.get_or_insert(event.at_us),
        }
    }
    for send in index.sends.iter().filter(|send| COPIED_QUEUES.contains(&send.call.queue)) {
        for (at, message) in send.call.messages.iter().enumerate() {
            let known = all.entry(message.message).or_default();
            if let Some(result) =
                send.known().and_then(|results| results.get(at)).filter(|one| !one.duplicate)
            {
                known.confirmed_us.get_or_insert(send.span.ended_us);
                known.sequence = Some(result.sequence);
            }
        }
    }
    let by_token: BTreeMap<_, _> = index
        .deliveries
        .iter()
        .map(|one| ((one.record.queue, one.record.token), one.record.message))
        .collect();
    for settle in index.settles.iter().filter(|one| matches!(one.call.action, Action::Ack | Action::Reject)) {
        let message = by_token.get(&(settle.call.queue, settle.call.token));
        if let Some(known) = message.and_then(|message| all.get_mut(message)) {
            known.removable_us.get_or_insert(settle.span.began_us);
            if settle.known() == Some(&SettleResult::Done) {
                known.removed_us.get_or_insert(settle.span.ended_us);
            }
        }
    }
    all
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::history::CopyContents;
    use crate::invariant::history_builder::HistoryBuilder;

    fn copy(kind: CopyKind, has_shard_ahead: bool, messages: &[(u64, u64)]) -> EventKind {
        EventKind::Copy(CopyRecord {
            kind,
            complete_until_us: u64::MAX,
            taken_until_us: u64::MAX,
            has_shard_ahead,
            contents: CopyContents { messages: messages.to_vec(), unknown_ids: Vec::new() },
        })
    }

    #[test]
    fn a_copy_has_exactly_what_was_confirmed_and_not_settled() {
        for messages in
            [&[(2, 2)][..], &[(1, 1), (2, 2)], &[], &[(2, 2), (2, 2)], &[(2, 2), (3, 3)], &[(2, 1)]]
        {
            let mut story = HistoryBuilder::new();
            story.ungrouped(1, 1).ungrouped(2, 2).delivered(1, 1, 1, 1).acked(1, 1);
            story
                .add(copy(CopyKind::Backup, false, messages))
                .check("copies-are-whole", messages == [(2, 2)]);
        }
    }

    #[test]
    fn a_standby_may_lack_a_message_between_two_shards_only_after_a_warning() {
        for has_warned in [false, true] {
            let mut story = HistoryBuilder::new();
            story.add(EventKind::Ledger { flow: Flow::RetryLoop, message: 7, event: LedgerEvent::Confirmed });
            story.add(copy(CopyKind::Standby, has_warned, &[])).check("copies-are-whole", has_warned);
        }
    }
}
