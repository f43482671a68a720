//! A queue's share of the [promotion](crate::promotion) of a standby region.

use super::store::consumers::StreamOptions;
use super::{ApplyContext, Queue};
use crate::promotion::{HeldQueue, InboxCorrection};
use crate::reply::ReturnReason;

impl Queue {
    pub(crate) fn to_held(&self, topic: Option<&Self>, is_staged: bool) -> HeldQueue {
        let (namespace, name) = self.full_name();
        let last_transfer = match topic {
            Some(topic) if self.binding_target().is_some() && !topic.settings().keep_scheduled => {
                topic.messages.next_sequence() - 1
            }
            _ => self.messages.outbox().last_number(),
        };
        HeldQueue {
            uid: self.uid(),
            row_uid: self.row_uid(),
            is_staged,
            name: format!("{namespace}/{name}"),
            version: self.version(),
            next_sequence: topic.unwrap_or(self).messages.next_sequence(),
            last_transfer,
            inboxes: self.inboxes.to_rows().iter().map(|row| (row.source, row.through)).collect(),
        }
    }

    pub(crate) fn correct_inbox(&mut self, inbox: &InboxCorrection) {
        if self.inboxes.taken_through(inbox.source).is_some() || self.ensure_inbox(inbox.source).is_ok() {
            self.inboxes.put(inbox.source, inbox.through);
        }
    }

    /// Ends all leases and holds, and begins a new epoch of tokens.
    pub(crate) fn fence(&mut self, context: &mut ApplyContext<'_>) {
        self.messages.skip_token_epoch();
        if !self.has_consumers() {
            return;
        }
        self.detach_all(context);
        let numbers: Vec<u64> = self.consumers.iter().map(|(number, _)| number).collect();
        for number in numbers {
            if self.consumers.hold_of(number).is_some() {
                self.end_hold(context, number, ReturnReason::ConsumerLost);
            }
            self.end_leases_of(context, number, ReturnReason::ConsumerLost, usize::MAX);
            self.consumers.set_options(number, StreamOptions::default());
        }
        self.expire_consumers(context);
    }
}
