//! Atomically replaces a waiting message with another one.

use phalanx_levels::Feature;
use phalanx_proto::v1;

use super::{Admin, ResourceKind};
use crate::error::Error;
use crate::message::Message;

impl Admin {
    /// Atomically removes the message `sequence` from `queue` and sends `message` to `target`, for example to
    /// correct a dead letter and send it back.
    ///
    /// The target is a queue or topic on any shard, or `queue` itself. The caller needs the permissions
    /// `receive` and `manage` for `queue`, and `send` for `target`.
    ///
    /// The old message may be ready, delayed or parked; in a subscription below feature level 10, it must be
    /// parked. It is not delivered in the process, so it may be anywhere in its ordering group, even while a
    /// consumer holds that group. The new message is appended to the target like any other. Its deduplication
    /// id is removed, because the target may remember the id from the old message, and then both would be
    /// lost.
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
    /// Returns [`Error::OutcomeUnknown`] if the replacement may have happened. A retry is safe, because the
    /// old message can be taken only once.
    ///
    /// After any other error the old message is unchanged. Examples are [`Error::Invalid`] if it is in flight
    /// or gone, [`Error::QueueNotFound`], [`Error::QueueFull`], and an [unsupported](Error::is_unsupported)
    /// error below feature level 6.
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

    /// Replaces a message like [`Self::replace_message`], but `message` arrives as if the old one had been
    /// moved.
    ///
    /// The target may be a single subscription, which needs the permission `send` on its topic. The message
    /// keeps its delay, time to live and deduplication id, but they have no effect.
    ///
    /// Below feature level 10, those three fields are removed, and the target cannot be a subscription.
    ///
    /// # Errors
    /// Returns the same errors as [`Self::replace_message`].
    pub async fn move_edited(
        &self,
        queue: &str,
        sequence: u64,
        target: &str,
        mut message: Message,
    ) -> Result<(), Error> {
        let found = self.lookup_at_take_level(queue, "replacing a message").await?;
        let moved = Feature::EditedMoves.is_in(found.feature_level);
        if !moved {
            if self.kind_of(target).await.is_ok_and(|kind| kind == ResourceKind::Subscription) {
                return Err(unsupported(format!(
                    "an edited message goes to a subscription from feature level {} on: \
                     when all nodes run this version, run `phalanx cluster upgrade`",
                    Feature::EditedMoves.level()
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

    /// Looks up a name, and fails unless the cluster has reached [`Feature::Take`], which the feature `what`
    /// needs.
    pub(super) async fn lookup_at_take_level(
        &self,
        name: &str,
        what: &str,
    ) -> Result<v1::LookupResponse, Error> {
        let found = self.lookup(name).await?;
        if !Feature::Take.is_in(found.feature_level) {
            return Err(unsupported(format!(
                "{what} needs feature level {}: when all nodes run a version that supports it, run \
                 `phalanx cluster upgrade`",
                Feature::Take.level()
            )));
        }
        Ok(found)
    }
}

/// The error for a call that the client does not make, because the cluster is too old for it.
pub(crate) fn unsupported(message: impl Into<String>) -> Error {
    Error::Other { reason: "UNSUPPORTED".to_owned(), message: message.into(), retry_after: None }
}
