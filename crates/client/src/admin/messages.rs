//! Delayed messages, and deleting and redriving messages by their sequences.

use phalanx_proto::v1;

use super::{Admin, Peeked};
use crate::call::Idempotency;
use crate::client::queues_client;
use crate::end_reason::EndReason;
use crate::error::Error;

/// The result of [`Admin::delete_messages`]. Messages in neither list did not exist.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct DeletedMessages {
    /// Sequences of the deleted messages.
    pub removed: Vec<u64>,
    /// Sequences of messages that are in flight, and were therefore not deleted.
    pub leased: Vec<u64>,
}

impl Admin {
    /// A page of the delayed messages of a queue, the next due first, and the token of the next page (`None`:
    /// this was the last). `page_size` is at most 1,000. A page may have fewer messages, or none, although
    /// more follow. Linearizable.
    ///
    /// # Errors
    /// [`Error::QueueNotFound`]; [`Error::Invalid`] for an invalid token.
    pub async fn delayed_page(
        &self,
        queue: &str,
        page_size: u32,
        page_token: Option<String>,
    ) -> Result<(Vec<Peeked>, Option<String>), Error> {
        let key = self.client.key(queue);
        let request = v1::PeekRequest {
            namespace: self.namespace(),
            name: queue.to_owned(),
            max_messages: page_size,
            delayed: true,
            page_token: page_token.unwrap_or_default(),
            ..v1::PeekRequest::default()
        };
        let response = self
            .client
            .shared
            .call(self.client.shared.to_queue(&key, Idempotency::ReadOnly), |target, _| {
                let request = request.clone();
                async move { queues_client(&target).peek(request).await }
            })
            .await?;
        let next = (!response.next_page_token.is_empty()).then_some(response.next_page_token);
        Ok((response.messages.into_iter().map(Peeked::from_wire).collect(), next))
    }

    /// Deletes messages of a queue by their sequences, at most 16,384, also delayed and parked ones. The call
    /// is not retried when its reply is lost, because the messages that it deleted could not be told from
    /// those that were delivered meanwhile. If the queue is replaced by another of the same name, that one is
    /// not affected.
    ///
    /// ```
    /// # phalanx_memory::example(async |client| {
    /// use std::time::Duration;
    ///
    /// use phalanx_client::{Message, QueueSettings};
    ///
    /// client.admin().create_queue("reminders", QueueSettings::default()).await?;
    /// let tomorrow = Message::new("your appointment").delay(Duration::from_secs(86_400));
    /// let sequence = client.send("reminders", [tomorrow]).await?[0].sequence;
    /// let deleted = client.admin().delete_messages("reminders", &[sequence]).await?;
    /// assert_eq!(deleted.removed, [sequence]);
    /// # Ok(())
    /// # });
    /// ```
    ///
    /// # Errors
    /// [`Error::QueueNotFound`]; [`Error::OutcomeUnknown`] when no reply came.
    pub async fn delete_messages(&self, queue: &str, sequences: &[u64]) -> Result<DeletedMessages, Error> {
        self.delete_messages_as(queue, sequences, EndReason::Deleted).await
    }

    /// Like [`Self::delete_messages`], and the [`Books`](crate::Books) count the messages under `reason`.
    ///
    /// # Errors
    /// As [`Self::delete_messages`].
    pub async fn delete_messages_as(
        &self,
        queue: &str,
        sequences: &[u64],
        reason: EndReason,
    ) -> Result<DeletedMessages, Error> {
        let key = self.client.key(queue);
        let request = v1::DeleteMessagesRequest {
            namespace: self.namespace(),
            name: queue.to_owned(),
            sequences: sequences.to_vec(),
            uid: self.lookup(queue).await?.uid,
            end_reason: reason.to_wire(),
        };
        let response = self
            .client
            .shared
            .call(self.client.shared.to_queue(&key, Idempotency::NotIdempotent), |target, _| {
                let request = request.clone();
                async move { queues_client(&target).delete_messages(request).await }
            })
            .await?;
        Ok(DeletedMessages { removed: response.removed, leased: response.leased })
    }

    /// Makes parked messages of a queue available again, as if they had never been delivered: those with the
    /// given sequences, at most 4,096, or all if there are none. Returns how many. The call is not retried
    /// when a reply is lost. From feature level 10 on, "all" leaves out the deferred messages of an entity of
    /// Service Bus.
    ///
    /// # Errors
    /// [`Error::QueueNotFound`]; [`Error::OutcomeUnknown`] when no reply came.
    pub async fn redrive(&self, queue: &str, sequences: &[u64]) -> Result<u64, Error> {
        let uid = self.lookup(queue).await?.uid;
        let first = self.redrive_some((queue, uid), sequences).await?;
        let (mut redriven, all) = (first.redriven, first.redriven + first.left);
        // One call redrives a limited number. Messages that are parked after the first call are left alone.
        while sequences.is_empty() && redriven < all {
            let next = self.redrive_some((queue, uid), sequences).await?;
            if next.redriven == 0 {
                break;
            }
            redriven += next.redriven;
        }
        Ok(redriven)
    }

    async fn redrive_some(
        &self,
        (queue, uid): (&str, u64),
        sequences: &[u64],
    ) -> Result<v1::RedriveResponse, Error> {
        let key = self.client.key(queue);
        let request = v1::RedriveRequest {
            namespace: self.namespace(),
            name: queue.to_owned(),
            sequences: sequences.to_vec(),
            uid,
        };
        self.client
            .shared
            .call(self.client.shared.to_queue(&key, Idempotency::NotIdempotent), |target, _| {
                let request = request.clone();
                async move { queues_client(&target).redrive(request).await }
            })
            .await
    }
}
