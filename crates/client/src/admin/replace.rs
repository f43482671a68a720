//! Replaces a message that waits by another one, in one transaction.

use phalanx_proto::v1;

use super::{Admin, ResourceKind};
use crate::error::Error;
use crate::message::Message;

/// Feature level from which on all nodes know takes, and selections by state and by a part of the body.
const TAKE_LEVEL: u32 = 6;
/// Feature level from which on a transaction can send a message as if it were moved.
const EDITED_MOVES_LEVEL: u32 = 10;

impl Admin {
    /// Removes the message `sequence` from `queue` and sends `message` to `target`, both or neither: for
    /// example to correct a dead letter and send it back. The target is a queue or topic on any shard, or
    /// `queue` itself. The caller needs the rights `receive` and `manage` for `queue`, and `send` for
    /// `target`.
    ///
    /// The old message may be ready, delayed or parked; in a subscription below feature level 10 only parked.
    /// It is not delivered for this, so it may be anywhere in its ordering group, also while a consumer holds
    /// that group. The new one joins the end of the target, like any message that is sent. Its deduplication
    /// id is dropped: the target may remember it from the old one, and both would be gone.
    ///
    /// ```
    /// # phalanx_memory::example(async |client| {
    /// use phalanx_client::{Message, QueueSettings};
    ///
    /// let admin = client.admin();
    /// for queue in ["invoices", "failed"] {
    ///     admin.create_queue(queue, QueueSettings::default()).await?;
    /// }
    /// let sequence = client.send("failed", ["amount: twelve"]).await?[0].sequence;
    /// admin.replace_message("failed", sequence, "invoices", Message::new("amount: 12")).await?;
    /// # Ok(())
    /// # });
    /// ```
    ///
    /// # Errors
    /// [`Error::OutcomeUnknown`]: it may have happened. It is safe to call again, since the old message can
    /// be taken only once. After every other error the old message is as it was: [`Error::Invalid`] if it is
    /// in flight or gone, [`Error::QueueNotFound`], [`Error::QueueFull`], and an error that [is
    /// unsupported](Error::is_unsupported) below feature level 6.
    pub async fn replace_message(
        &self,
        queue: &str,
        sequence: u64,
        target: &str,
        message: Message,
    ) -> Result<(), Error> {
        let uid = self.lookup_at_take_level(queue, "replacing a message").await?.uid;
        let message = Message { deduplication_id: String::new(), ..message };
        self.take_and_send((queue, uid), sequence, target, message, false).await
    }

    /// As [`Self::replace_message`], but `message` arrives as if the old one had been moved. The target may
    /// be one subscription, which needs `send` on its topic. The message keeps its delay, time to live and
    /// deduplication id, and they have no effect.
    ///
    /// Below feature level 10 it loses these three, and a subscription is refused.
    ///
    /// # Errors
    /// As [`Self::replace_message`].
    pub async fn move_edited(
        &self,
        queue: &str,
        sequence: u64,
        target: &str,
        mut message: Message,
    ) -> Result<(), Error> {
        let found = self.lookup_at_take_level(queue, "replacing a message").await?;
        let moved = found.feature_level >= EDITED_MOVES_LEVEL;
        if !moved {
            if self.kind_of(target).await.is_ok_and(|kind| kind == ResourceKind::Subscription) {
                return Err(unsupported(format!(
                    "an edited message goes to a subscription from feature level {EDITED_MOVES_LEVEL} on: \
                     when all nodes run this version, run `phalanx cluster upgrade`"
                )));
            }
            message.deduplication_id.clear();
            message.delay = None;
            message.deliver_at = None;
            message.ttl = None;
        }
        self.take_and_send((queue, found.uid), sequence, target, message, moved).await
    }

    async fn take_and_send(
        &self,
        (queue, uid): (&str, u64),
        sequence: u64,
        target: &str,
        message: Message,
        moved: bool,
    ) -> Result<(), Error> {
        let checksum_for = self.client.shared.settings.checksums.then(|| self.client.key(target));
        let message = message.into_wire_for(checksum_for.as_ref());
        let take = v1::TransactSettle {
            queue: queue.to_owned(),
            taken: vec![sequence],
            uid,
            ..v1::TransactSettle::default()
        };
        let request = v1::TransactRequest {
            namespace: self.namespace(),
            request_id: self.client.random_id().to_bytes(),
            settles: vec![take],
            sends: vec![v1::TransactSend {
                queue: target.to_owned(),
                messages: vec![message],
                moved,
                ..v1::TransactSend::default()
            }],
            ..v1::TransactRequest::default()
        };
        self.client.transact(&request, None).await.map(drop)
    }

    /// Looks a name up, and fails unless the cluster is at [`TAKE_LEVEL`], which `what` needs.
    pub(super) async fn lookup_at_take_level(
        &self,
        name: &str,
        what: &str,
    ) -> Result<v1::LookupResponse, Error> {
        let found = self.lookup(name).await?;
        if found.feature_level < TAKE_LEVEL {
            return Err(unsupported(format!(
                "{what} needs feature level {TAKE_LEVEL}: when all nodes run a version that knows it, run \
                 `phalanx cluster upgrade`"
            )));
        }
        Ok(found)
    }
}

/// The error for a call that the client refuses, because the cluster is too old for it.
pub(crate) fn unsupported(message: impl Into<String>) -> Error {
    Error::Other { reason: "UNSUPPORTED".to_owned(), message: message.into(), retry_after: None }
}
