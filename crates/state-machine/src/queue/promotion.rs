//! A queue's share of the [promotion](crate::promotion) of a standby region.

use super::Queue;
use crate::promotion::{HeldQueue, InboxCorrection};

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
}
