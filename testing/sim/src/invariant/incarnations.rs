//! Incarnations: a queue that is created under the name of a deleted one is another queue. It has no message,
//! token or stored answer of an earlier incarnation.
//!
//! An incarnation ends when its deletion is answered. Every call is made only once, so an answer from before
//! that cannot belong to a later incarnation.

use std::collections::{BTreeMap, BTreeSet};

use super::Index;
use crate::history::{Action, EventKind, History, IncarnationEvent, Outcome, RawSendResult, SettleResult};

pub(super) fn check(history: &History, index: &Index) -> Result<(), String> {
    let mut names: BTreeMap<u64, NameHistory> = BTreeMap::new();
    for event in &history.events {
        let EventKind::Incarnation { name, event } = &event.kind else { continue };
        let known = names.entry(*name).or_default();
        known.take(event).map_err(|why| format!("name {name}, incarnation {}: {why}", known.incarnation))?;
    }
    if let Some(why) = names.values().find_map(|known| known.reused_uid.as_ref()) {
        return Err(why.clone());
    }
    let mut drained = names.iter().filter(|_| index.drained);
    drained.try_for_each(|(name, known)| {
        known.consumed().map_err(|why| format!("name {name}, incarnation {}: {why}", known.incarnation))
    })
}

/// What is known of a queue name so far.
#[derive(Default)]
struct NameHistory {
    /// Number of incarnations that are over.
    incarnation: u64,
    uid: u64,
    /// Highest uid of the earlier incarnations.
    deleted_uid_max: u64,
    /// A uid was used again. This is reported last, since a consequence of it says more.
    reused_uid: Option<String>,
    /// A creation or deletion may take effect late, so the queue may have been replaced unnoticed.
    has_unclear_change: bool,
    /// The incarnation in which each message was sent, and how that ended.
    messages: BTreeMap<u64, (u64, Outcome<RawSendResult>)>,
    /// The message at each sequence of this incarnation.
    message_by_sequence: BTreeMap<u64, u64>,
    /// The message under each token of this incarnation.
    tokens: BTreeMap<u64, u64>,
    /// Messages of this incarnation that a settle may have removed.
    removed: BTreeSet<u64>,
    highest_token: u64,
    /// Highest token of the earlier incarnations.
    deleted_token_max: u64,
    producers: UsedIds,
    dedups: UsedIds,
}

/// Ids by which the server may recognise a send.
#[derive(Default)]
struct UsedIds {
    /// Ids that were used in this incarnation.
    in_incarnation: BTreeSet<u64>,
    /// Ids of sends with an unknown outcome, which may belong to any incarnation.
    with_unknown_outcome: BTreeSet<u64>,
}

impl UsedIds {
    /// Records a use of `id`, and returns whether this incarnation may have known it before.
    fn note(&mut self, id: u64, is_known: bool) -> bool {
        let before = self.with_unknown_outcome.contains(&id) || !self.in_incarnation.insert(id);
        if !is_known {
            self.with_unknown_outcome.insert(id);
        }
        before
    }
}

impl NameHistory {
    fn take(&mut self, event: &IncarnationEvent) -> Result<(), String> {
        match event {
            IncarnationEvent::Created { uid } => {
                self.created(*uid);
                Ok(())
            }
            IncarnationEvent::Deleted => {
                self.end_incarnation();
                Ok(())
            }
            IncarnationEvent::OutcomeUnknown => {
                self.has_unclear_change = true;
                Ok(())
            }
            IncarnationEvent::Sent { producer, message, dedup, end } => {
                self.sent(*producer, *message, *dedup, end)
            }
            IncarnationEvent::Delivered { token, sequence, message } => {
                self.delivered(*token, *sequence, *message)
            }
            IncarnationEvent::Settled { token, action, end } => self.settled(*token, *action, end),
        }
    }

    fn created(&mut self, uid: u64) {
        self.uid = self.uid.max(uid);
        if uid <= self.deleted_uid_max && self.reused_uid.is_none() {
            self.reused_uid =
                Some(format!("incarnation {} has uid {uid}, which an earlier one had", self.incarnation));
        }
    }

    fn end_incarnation(&mut self) {
        self.incarnation += 1;
        (self.deleted_uid_max, self.deleted_token_max) = (self.uid, self.highest_token);
        self.message_by_sequence.clear();
        self.tokens.clear();
        self.removed.clear();
        self.producers.in_incarnation.clear();
        self.dedups.in_incarnation.clear();
    }

    fn sent(
        &mut self,
        producer: u64,
        message: u64,
        dedup: Option<u64>,
        end: &Outcome<RawSendResult>,
    ) -> Result<(), String> {
        let known = end.known();
        let may_repeat = self.producers.note(producer, known.is_some());
        let may_suppress = dedup.is_some_and(|id| self.dedups.note(id, known.is_some()));
        self.messages.insert(message, (self.incarnation, end.clone()));
        let Some(stored) = known else { return Ok(()) };
        if stored.repeated && !may_repeat {
            return Err(format!("message {message} was answered with what producer {producer} sent before"));
        }
        if stored.duplicate {
            let why =
                format!("message {message} was suppressed by an id of an earlier incarnation: {dedup:?}");
            return if may_suppress { Ok(()) } else { Err(why) };
        }
        self.put(stored.sequence, message)
    }

    fn delivered(&mut self, token: u64, sequence: u64, message: u64) -> Result<(), String> {
        let Some((life, end)) = self.messages.get(&message) else {
            return Err(format!("message {message} was delivered and never sent"));
        };
        match end {
            Outcome::Known(_) if *life < self.incarnation => {
                return Err(format!(
                    "message {message} of incarnation {life} was delivered under token {token}"
                ));
            }
            Outcome::Known(stored) if stored.duplicate => {
                return Err(format!("message {message} was suppressed, and delivered under token {token}"));
            }
            Outcome::Known(stored) if stored.sequence != sequence => {
                return Err(format!(
                    "message {message} was confirmed at {}, and delivered at {sequence}",
                    stored.sequence
                ));
            }
            Outcome::Refused(why) => {
                return Err(format!("message {message} was refused, and delivered: {why}"));
            }
            Outcome::Known(_) | Outcome::Unknown(_) => {}
        }
        if token <= self.deleted_token_max {
            return Err(format!(
                "token {token} was given for message {message}, and earlier incarnations had tokens up to {}",
                self.deleted_token_max
            ));
        }
        self.highest_token = self.highest_token.max(token);
        match self.tokens.insert(token, message) {
            Some(other) if other != message => {
                Err(format!("token {token} names messages {other} and {message}"))
            }
            _ => self.put(sequence, message),
        }
    }

    /// A sequence has one message, unless the queue may have been replaced unnoticed.
    fn put(&mut self, sequence: u64, message: u64) -> Result<(), String> {
        match self.message_by_sequence.insert(sequence, message) {
            Some(other) if other != message && !self.has_unclear_change => {
                Err(format!("messages {other} and {message} are both at {sequence}"))
            }
            _ => Ok(()),
        }
    }

    fn settled(&mut self, token: u64, action: Action, end: &Outcome<SettleResult>) -> Result<(), String> {
        if let Some(message) = self.tokens.get(&token) {
            let may_remove = matches!(action, Action::Ack | Action::Reject)
                && matches!(end, Outcome::Known(SettleResult::Done) | Outcome::Unknown(_));
            if may_remove {
                self.removed.insert(*message);
            }
        } else if *end == Outcome::Known(SettleResult::Done) {
            return Err(format!("token {token} of an earlier incarnation was settled: {action:?}"));
        }
        Ok(())
    }

    /// The queue is empty, so every message that this incarnation confirmed must have been acknowledged.
    fn consumed(&self) -> Result<(), String> {
        let kept = self.messages.iter().find(|(message, (life, end))| {
            let is_stored = matches!(end, Outcome::Known(stored) if !stored.duplicate);
            *life == self.incarnation && is_stored && !self.removed.contains(message)
        });
        match kept {
            Some((message, (_, end))) if !self.has_unclear_change => Err(format!(
                "message {message} was confirmed ({end:?}), and the queue is empty, but nobody acknowledged it"
            )),
            _ => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests;
