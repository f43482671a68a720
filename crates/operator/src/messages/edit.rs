//! Replaces the body of a message, and sends it where a move would send it.

use std::time::SystemTime;

use bytes::Bytes;
use phalanx_client::headers::dead_letter::{FIRST_DELIVERY_MS, HISTORY};
use phalanx_client::headers::{is_of_dead_letter, sqs};
use phalanx_client::{Error, Message, Peeked, unix_ms};
use phalanx_gateway::RESERVED_PREFIX;

use crate::messages::{InspectedQueue, maker_of};

/// Maximum number of lines in the history header; the same limit as on the nodes.
const HISTORY_LINES_MAX: usize = 16;

impl InspectedQueue {
    /// The default target of an edited message: the source of a dead letter, or this queue for any other
    /// message.
    #[must_use]
    pub fn way_back(&self, old: &Peeked) -> String {
        self.dead_letter(old).map_or_else(|| self.location.name.clone(), |letter| letter.source)
    }

    /// Atomically removes `old` and sends it with `body` to `to`, or else [back](Self::way_back). `uid`
    /// identifies the queue in which the operator saw the message. Returns the target.
    ///
    /// # Errors
    /// The errors of [`Admin::move_edited`](phalanx_client::Admin::move_edited).
    pub async fn edit(&self, uid: u64, old: &Peeked, body: Bytes, to: Option<&str>) -> Result<String, Error> {
        let name = &self.location.name;
        let admin = self.admin.only_uid(uid);
        let target = to.map_or_else(|| self.way_back(old), str::to_owned);
        if to.is_none() && target.starts_with(RESERVED_PREFIX) {
            return Err(Error::Invalid { message: format!("{target} is not a user's queue") });
        }
        let mut message = Message { body, ..old.message.clone() };
        // These would be delivered in place of the new body.
        message.headers.remove(sqs::TEXTS);
        let is_new_message = to.is_some()
            && !self.view(old).is_recognized
            && maker_of(self.location.protocols, &self.info.queue).is_none();
        if is_new_message {
            // Scripts that name a target rely on a native message starting afresh there.
            message.headers.retain(|header, _| !is_of_dead_letter(header));
        } else if target != *name {
            note_move(&mut message, old.attempts, name);
        }
        // Only a move reaches a subscription, whose name has a slash.
        if is_new_message && !target.contains('/') {
            Box::pin(admin.replace_message(name, old.sequence, &target, message)).await?;
        } else {
            Box::pin(admin.move_edited(name, old.sequence, &target, message)).await?;
        }
        Ok(target)
    }
}

/// Adds the history line that a node writes when it moves a dead letter. Gateways use it to recognize a
/// message that has been returned.
fn note_move(message: &mut Message, attempts: u32, queue: &str) {
    let Some(history) = message.headers.remove(HISTORY) else { return };
    let history = String::from_utf8_lossy(&history);
    let line = format!("{} moved {attempts} {queue}", unix_ms(SystemTime::now()));
    let lines: Vec<&str> = history.lines().chain([line.as_str()]).collect();
    let kept = lines[lines.len().saturating_sub(HISTORY_LINES_MAX)..].join("\n");
    message.headers.insert(HISTORY.to_owned(), kept.into());
    message.headers.remove(FIRST_DELIVERY_MS);
}
