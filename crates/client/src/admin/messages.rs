//! Lists delayed messages, and deletes and redrives messages by their sequences.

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
    /// Returns one page of a queue's delayed messages, in the order in which they are due, and the token for
    /// the next page (`None` after the last page).
    ///
    /// `page_size` is at most 1,000. A page may have fewer messages, or none, although more follow. The read
    /// is linearizable.
    ///
    /// # Errors
    /// Returns [`Error::QueueNotFound`] if the queue does not exist, and [`Error::Invalid`] if the page token
    /// is invalid.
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

    /// Deletes up to 16,384 messages of a queue by their sequences, including delayed and parked ones.
    ///
    /// The call is not retried if its response is lost, because a retry could not tell the messages that it
    /// had deleted from those consumed meanwhile. It never affects a queue that is recreated under the same
    /// name.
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
    /// Returns [`Error::QueueNotFound`] if the queue does not exist, and [`Error::OutcomeUnknown`] if no
    /// response arrived.
    pub async fn delete_messages(&self, queue: &str, sequences: &[u64]) -> Result<DeletedMessages, Error> {
        self.delete_messages_as(queue, sequences, EndReason::Deleted).await
    }

    /// Deletes messages like [`Self::delete_messages`], and has the [`Books`](crate::Books) count them under
    /// `reason`.
    ///
    /// # Errors
    /// Returns the same errors as [`Self::delete_messages`].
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

    /// Makes parked messages available again, as if they had never been delivered, and returns their number.
    ///
    /// Pass up to 4,096 sequences, or an empty slice for all parked messages. From feature level 10, "all"
    /// excludes the deferred messages of a Service Bus entity. The call is not retried if its response is
    /// lost.
    ///
    /// # Errors
    /// Returns [`Error::QueueNotFound`] if the queue does not exist, and [`Error::OutcomeUnknown`] if no
    /// response arrived.
    pub async fn redrive(&self, queue: &str, sequences: &[u64]) -> Result<u64, Error> {
        let uid = self.lookup(queue).await?.uid;
        let first = self.redrive_some((queue, uid), sequences).await?;
        let mut redriven = first.redriven;
        let all = first.redriven + first.left;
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
