//! A restored backup or a promoted standby has each message that was confirmed before the time that it
//! claims, unless a consumer may have removed it before the copy ended. It has none twice, and none that
//! nobody sent.

use std::collections::{BTreeMap, BTreeSet};

use super::Index;
use crate::history::{Action, COPIED_QUEUES, CopyKind, CopyRecord, EventKind, Flow, History, LedgerEvent};

/// What the clients of the original know of a message. Times are in µs.
#[derive(Clone, Copy, Default)]
struct Fate {
    confirmed_us: Option<u64>,
    /// From when on a consumer may have removed it.
    removable_us: Option<u64>,
    flow: Option<Flow>,
}

pub(super) fn check(history: &History, index: &Index) -> Result<(), String> {
    let fates = fates(history, index);
    history.events.iter().try_for_each(|event| match &event.kind {
        EventKind::Copy(copy) => check_copy(copy, &fates).map_err(|why| format!("{:?}: {why}", copy.kind)),
        _ => Ok(()),
    })
}

fn check_copy(copy: &CopyRecord, fates: &BTreeMap<u64, Fate>) -> Result<(), String> {
    // The shards of a standby stop at different moments, and its manual says what that means for these.
    let is_exact =
        |fate: &Fate| copy.kind == CopyKind::Backup || fate.flow.is_none_or(|flow| flow.queues().len() == 1);
    let mut found = BTreeSet::new();
    for message in &copy.messages {
        let fate =
            fates.get(message).ok_or_else(|| format!("it has message {message}, which nobody sent"))?;
        if !found.insert(*message) && is_exact(fate) {
            return Err(format!("it has message {message} twice"));
        }
    }
    let is_due = |fate: &Fate| {
        is_exact(fate)
            && fate.confirmed_us.is_some_and(|at_us| at_us < copy.complete_until_us)
            && fate.removable_us.is_none_or(|at_us| at_us > copy.taken_until_us)
    };
    let missing: Vec<_> =
        fates.iter().filter(|(message, fate)| is_due(fate) && !found.contains(*message)).collect();
    match missing.first() {
        Some((message, Fate { flow, .. })) => {
            Err(format!("it lacks {} messages, such as {message} of {flow:?}", missing.len()))
        }
        None => Ok(()),
    }
}

fn fates(history: &History, index: &Index) -> BTreeMap<u64, Fate> {
    let mut fates: BTreeMap<u64, Fate> = BTreeMap::new();
    for event in &history.events {
        let EventKind::Ledger { flow, message, event: what } = event.kind else { continue };
        let fate = fates.entry(message).or_insert(Fate { flow: Some(flow), ..Fate::default() });
        match what {
            // It counts as removed once it is assigned, which no client sees.
            LedgerEvent::Sent if flow == Flow::AutoAck => fate.removable_us = Some(event.at_us),
            LedgerEvent::Sent => {}
            LedgerEvent::Confirmed => fate.confirmed_us = Some(event.at_us),
            LedgerEvent::Arrived { .. } => _ = fate.removable_us.get_or_insert(event.at_us),
        }
    }
    for send in index.sends.iter().filter(|send| COPIED_QUEUES.contains(&send.call.queue)) {
        for (at, message) in send.call.messages.iter().enumerate() {
            let fate = fates.entry(message.message).or_default();
            if send.known().and_then(|results| results.get(at)).is_some_and(|result| !result.duplicate) {
                fate.confirmed_us.get_or_insert(send.span.ended_us);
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
        if let Some(fate) = message.and_then(|message| fates.get_mut(message)) {
            fate.removable_us.get_or_insert(settle.span.began_us);
        }
    }
    fates
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::invariant::history_builder::HistoryBuilder;

    #[test]
    fn a_copy_has_what_was_confirmed_before_it_and_not_settled_until_its_end() {
        for (messages, is_sound) in
            [(&[2][..], true), (&[1, 2], true), (&[1], false), (&[2, 2], false), (&[2, 3], false)]
        {
            let mut story = HistoryBuilder::new();
            story.ungrouped(1, 1).ungrouped(2, 2).delivered(1, 1, 1, 1).acked(1, 1);
            let (complete_until_us, taken_until_us) = (u64::MAX, u64::MAX);
            let copy = CopyRecord {
                kind: CopyKind::Backup,
                complete_until_us,
                taken_until_us,
                messages: messages.to_vec(),
            };
            story.add(EventKind::Copy(copy)).check("copies-are-whole", is_sound);
        }
    }
}
