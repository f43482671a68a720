//! `Send` by the contract.

use phalanx_levels::Feature;
use phalanx_state_machine::books::EndReason;
use phalanx_state_machine::command::{DeleteMessages, DeliveryOptions, NewMessage, Send, Transaction};
use phalanx_state_machine::ids::Id128;
use phalanx_state_machine::limits::MessageLimits;
use phalanx_state_machine::reply::{Rejection, Reply, Sent};
use phalanx_state_machine::rows::SendResultRow;
use prost::Message as _;

use super::queue::{Check, Message, MessageState, Original, Producer, Queue, SendRequest, ensure};

/// Idle producers are forgotten after 7 days.
const PRODUCER_IDLE_MS: u64 = 7 * 86_400_000;
/// How long the request id of a unary send is remembered.
pub const REQUEST_MS: u64 = 120_000;
/// What a remembered id counts.
const ID_BYTES: usize = 32;

impl Queue {
    pub fn send(&mut self, now_ms: u64, send: &Send, reply: &Reply) -> Check {
        if let Some(id) = send.producer {
            return self.send_of_producer(now_ms, id, send, reply);
        }
        if let Some(request) = send.request {
            if let Some(before) = self.sends.iter().find(|before| before.id == request) {
                return same_reply(reply, &repeated(&before.reply));
            }
            let expected = self.append(now_ms, send);
            if matches!(expected, Reply::Sent(_)) {
                let until_ms = now_ms + REQUEST_MS;
                self.sends.push(SendRequest { id: request, until_ms, reply: expected.clone() });
            }
            return same_reply(reply, &expected);
        }
        let expected = self.append(now_ms, send);
        same_reply(reply, &expected)
    }

    fn send_of_producer(&mut self, now_ms: u64, id: Id128, send: &Send, reply: &Reply) -> Check {
        self.producers.retain(|producer| now_ms - producer.active_ms < PRODUCER_IDLE_MS);
        let sequence = send.producer_sequence;
        let known = self.producers.iter().find(|producer| producer.id == id);
        let done = known.map_or(0, |producer| producer.results.len() as u64);
        if sequence == 0 {
            ensure!(
                matches!(reply, Reply::Rejected(Rejection::Invalid(_))),
                "sequence 0 was answered {reply:?}"
            );
            return Ok(());
        }
        if sequence <= done {
            // The remembered result, with the same text.
            let first = known.and_then(|producer| producer.results.get(sequence as usize - 1));
            let first = first.ok_or("no result")?;
            ensure!(*reply == repeated(first), "repeated: {reply:?} after {first:?}");
            return Ok(());
        }
        if known.is_none() && sequence > 1 {
            return same_reply(reply, &Reply::Rejected(Rejection::ProducerForgotten));
        }
        if sequence > done + 1 {
            return same_reply(reply, &Reply::Rejected(Rejection::SequenceGap { expected: done + 1 }));
        }
        let expected = self.append(now_ms, send);
        if known_is_new(&self.producers, id) {
            self.producers.push(Producer { id, active_ms: now_ms, results: Vec::new() });
        }
        let producer = self.producers.iter_mut().find(|producer| producer.id == id).ok_or("no producer")?;
        producer.active_ms = now_ms;
        producer.results.push(reply.clone()); // a rejection too: it consumed its sequence
        same_reply(reply, &expected)
    }

    /// When a message may be delivered first, by its own options or else by the queue's.
    fn offered_from(&self, now_ms: u64, message: &NewMessage) -> u64 {
        match message.options.as_deref() {
            Some(DeliveryOptions { delay_ms: Some(delay_ms), deliver_at_ms, .. }) => {
                (now_ms + delay_ms).max(*deliver_at_ms)
            }
            Some(DeliveryOptions { delay_ms: None, deliver_at_ms, .. }) if *deliver_at_ms > 0 => {
                *deliver_at_ms
            }
            _ => now_ms + self.settings.delay_ms,
        }
    }

    /// The shorter one of its own time to live and the queue's.
    fn ttl_ms(&self, message: &NewMessage) -> Option<u64> {
        let own = message.options.as_ref().map_or(0, |terms| terms.ttl_ms);
        [own, self.settings.ttl_ms].into_iter().filter(|ttl_ms| *ttl_ms > 0).min()
    }

    /// Removes messages that nobody has.
    pub fn delete(&mut self, delete: &DeleteMessages, reply: &Reply) -> Check {
        let (mut removed, mut leased) = (Vec::new(), Vec::new());
        for sequence in &delete.sequences {
            let Some(place) = self.messages.iter().position(|message| message.sequence == *sequence) else {
                continue;
            };
            if self.messages[place].lease().is_some() {
                leased.push(*sequence);
            } else if !matches!(self.messages[place].state, MessageState::Leaving { .. }) {
                self.remove_message(place, EndReason::Deleted);
                removed.push(*sequence);
            }
        }
        same_reply(reply, &Reply::Deleted { removed, leased })
    }

    /// A transaction that only takes messages of this queue: all of them or none.
    pub fn take(&mut self, transaction: &Transaction, reply: &Reply) -> Check {
        let sequences = || transaction.takes.iter().flat_map(|take| &take.sequences);
        let may_go = |sequence: &u64| {
            let found = self.messages.iter().find(|message| message.sequence == *sequence);
            found.is_some_and(|message| {
                message.lease().is_none() && !matches!(message.state, MessageState::Leaving { .. })
            })
        };
        if !Feature::Take.is_in(self.level) {
            return same_reply(reply, &Reply::Rejected(Rejection::Unsupported));
        }
        if !sequences().all(may_go) {
            return same_reply(reply, &Reply::Rejected(Rejection::Invalid(String::new())));
        }
        for sequence in sequences() {
            if let Some(place) = self.messages.iter().position(|message| message.sequence == *sequence) {
                self.remove_message(place, EndReason::Moved);
            }
        }
        same_reply(reply, &Reply::Transacted { sent: Vec::new(), repeated: false })
    }

    /// Whether a send adds ids of a kind that has no memory left. `dedup_count` includes its own.
    fn lacks_memory(&self, send: &Send, dedup_count: usize) -> bool {
        let results = self.sends.iter().filter_map(|before| SendResultRow::from_reply(&before.reply));
        let result_bytes: usize = results.filter(|row| !row.is_plain()).map(|row| row.encoded_len()).sum();
        let kinds = [
            (dedup_count > self.originals.len(), dedup_count * ID_BYTES),
            (
                send.producer.is_none() && send.request.is_some(),
                (self.sends.len() + 1) * ID_BYTES + result_bytes,
            ),
        ];
        Feature::IdMemory.is_in(self.level)
            && kinds.iter().any(|(grows, bytes)| *grows && *bytes as u64 > self.memory_bytes_max)
    }

    /// Whether the queue takes such a message at all.
    fn is_valid(&self, now_ms: u64, message: &NewMessage) -> bool {
        let options = message.options.as_deref();
        let strict = self.settings.strict && !self.settings.group_delay_skip;
        let says_when = options.is_some_and(|terms| terms.delay_ms.is_some() || terms.deliver_at_ms > 0);
        let holds_up = strict && says_when && self.offered_from(now_ms, message) > now_ms;
        let limits = MessageLimits::at(self.level);
        options.is_none_or(|terms| terms.priority <= limits.priority)
            && message.payload.len() as u64 <= self.settings.body_bytes_max + limits.overhead_bytes
            && message.group.len() <= 1024
            && !holds_up
    }

    /// Appends all messages or none. Returns the expected reply.
    fn append(&mut self, now_ms: u64, send: &Send) -> Reply {
        let invalid = || Reply::Rejected(Rejection::Invalid(String::new()));
        let full = || Reply::Rejected(Rejection::QueueFull(String::new()));
        if send.messages.is_empty() || !send.messages.iter().all(|one| self.is_valid(now_ms, one)) {
            return invalid();
        }
        let (mut fresh, mut originals, mut duplicates) = (Vec::new(), self.originals.clone(), Vec::new());
        for (position, message) in send.messages.iter().enumerate() {
            let sequence = self.next_sequence + fresh.len() as u64;
            if let Some(id) = message.dedup_hash {
                if let Some(original) = originals.iter().find(|original| original.id == id) {
                    duplicates.push((position as u32, original.sequence));
                    continue;
                }
                originals.push(Original { id, sequence, until_ms: now_ms + self.settings.dedup_window_ms });
            }
            let until_ms = self.offered_from(now_ms, message);
            let waits = until_ms > now_ms;
            let grouped = self.settings.strict || !message.group.is_empty();
            fresh.push(Message {
                sequence,
                group: message.group.clone(),
                payload: message.payload.clone(),
                enqueued_ms: now_ms,
                attempts: 0,
                seen: false,
                unproven: 0,
                suspicion: 0,
                reason: None,
                state: if waits { MessageState::Delayed { until_ms } } else { MessageState::Ready },
                overtaken: waits && grouped && self.settings.group_delay_skip,
                expires_ms: self.ttl_ms(message).map(|ttl_ms| until_ms.max(now_ms) + ttl_ms),
                priority: message.options.as_ref().map_or(0, |terms| terms.priority),
                share: None,
                returned_ms: 0,
                returned_by: 0,
                past_attempts: Vec::new(),
            });
        }
        let bytes: u64 = fresh.iter().map(|message| message.payload.len() as u64).sum();
        let (length, kept_bytes) = self.unevictable();
        // Of a batch that pushes out its own messages the last one must stay.
        let last = fresh.last().map_or(0, |message| message.payload.len() as u64);
        let (count, bytes) =
            if self.settings.overflow == 0 { (fresh.len() as u64, bytes) } else { (1, last) };
        let too_long = length + count > self.settings.length_max || fresh.len() > self.ready_room();
        if !fresh.is_empty() && (too_long || kept_bytes + bytes > self.settings.bytes_max) {
            return full();
        }
        if self.lacks_memory(send, originals.len()) {
            return Reply::Rejected(Rejection::DedupFull(String::new()));
        }
        let count = fresh.len() as u32;
        let first = if count == 0 { 0 } else { self.next_sequence };
        self.originals = originals;
        self.next_sequence += u64::from(count);
        self.totals.sent += u64::from(count);
        let is_fair = self.is_fair();
        self.messages.extend(fresh);
        if is_fair && count > 0 {
            self.assign_shares(first);
        }
        self.evict_overflow();
        Reply::Sent(Sent { first, count, duplicates, matched: 0, repeated: false })
    }
}

fn known_is_new(producers: &[Producer], id: Id128) -> bool {
    !producers.iter().any(|producer| producer.id == id)
}

/// A remembered reply as it is given to a repetition.
fn repeated(reply: &Reply) -> Reply {
    match reply {
        Reply::Sent(sent) => Reply::Sent(Sent { repeated: true, ..sent.clone() }),
        other => other.clone(),
    }
}

/// Checks that two replies are equal, except for the text of rejections.
pub fn same_reply(got: &Reply, expected: &Reply) -> Check {
    let same = match (got, expected) {
        (Reply::Rejected(Rejection::Invalid(_)), Reply::Rejected(Rejection::Invalid(_)))
        | (Reply::Rejected(Rejection::DedupFull(_)), Reply::Rejected(Rejection::DedupFull(_)))
        | (Reply::Rejected(Rejection::QueueFull(_)), Reply::Rejected(Rejection::QueueFull(_))) => true,
        _ => got == expected,
    };
    ensure!(same, "answered {got:?} instead of {expected:?}");
    Ok(())
}
