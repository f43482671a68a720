//! Unary sends, to an ordinary queue or to the right part of a partitioned one.

use futures::future::join_all;
use phalanx_proto::encoded::EncodedSendRequest;
use phalanx_proto::{call, parts, v1};
use tonic::Request;
use tonic::client::Grpc;

use super::{all_changed, in_order, only_part, positions_by_part};
use crate::call::{Call, Idempotency};
use crate::client::{Client, Shared};
use crate::encoded_message::EncodedMessage;
use crate::error::Error;
use crate::id::Id;
use crate::message::{Message, SendReceipt};
use crate::router::QueueKey;
use crate::single_attempt::SendAttempts;

const SEND_PATH: &str = "/phalanx.v1.Messages/Send";

/// The messages that one call appends atomically.
#[derive(Clone, Copy)]
pub(crate) struct SendBatch<'a> {
    pub(crate) messages: &'a [EncodedMessage],
    pub(crate) request_id: Id,
    pub(crate) mandatory: bool,
    /// The state of a send that the caller retries. If it is `None`, the client retries automatically.
    pub(crate) attempts: Option<&'a SendAttempts>,
}

impl Client {
    /// Sends a batch like [`send_with_receipt`](Self::send_with_receipt), but splits it if its messages map
    /// to several parts of a partitioned queue. Each part appends its share atomically.
    ///
    /// # Errors
    /// Returns the same errors as [`send`](Self::send). Also returns [`Error::OutcomeUnknown`] if only some
    /// parts have stored their shares: retry with the same `request_id`.
    pub async fn send_by_part(
        &self,
        queue: &str,
        messages: Vec<Message>,
        request_id: Id,
    ) -> Result<SendReceipt, Error> {
        if !messages.iter().any(|message| message.part(1).is_some()) {
            return self.send_with_receipt(queue, messages, request_id).await;
        }
        let key = self.key(queue);
        if let count @ 2.. = self.shared.known_parts.count(&key) {
            return Box::pin(self.send_shares(queue, count, &messages, request_id)).await;
        }
        let result = self.send_with_receipt(queue, messages.clone(), request_id).await;
        // After such a rejection, the number of parts has just been refreshed.
        match self.shared.known_parts.count(&key) {
            count @ 2.. if matches!(result, Err(Error::Invalid { .. })) => {
                Box::pin(self.send_shares(queue, count, &messages, request_id)).await
            }
            _ => result,
        }
    }

    /// Returns the receipt of the send that had this request id, if the queue remembers it. It stores
    /// nothing.
    ///
    /// It finds nothing at a leader of version 0.3 or older, and may miss a send to a partitioned queue whose
    /// messages had a group or a deduplication id.
    ///
    /// # Errors
    /// Returns the same errors as [`send`](Self::send).
    #[doc(hidden)]
    pub async fn find_receipt(&self, queue: &str, request_id: Id) -> Result<Option<SendReceipt>, Error> {
        let batch = SendBatch { messages: &[], request_id, mandatory: false, attempts: None };
        match self.shared.send(&self.key(queue), batch).await {
            Ok(response) => {
                let count = response.count as usize + response.duplicates.len();
                Ok(Some(SendReceipt::from_wire(&response, count)))
            }
            // An empty batch is rejected unless it is a retry.
            Err(Error::Invalid { .. }) => Ok(None),
            Err(error) => Err(error),
        }
    }

    /// Returns the cached number of a queue's parts, if this client has found the queue to be partitioned. It
    /// makes no call.
    #[must_use]
    pub fn known_parts(&self, queue: &str) -> Option<u32> {
        Some(self.shared.known_parts.count(&self.key(queue))).filter(|count| *count != 0)
    }

    async fn send_shares(
        &self,
        queue: &str,
        count: u32,
        messages: &[Message],
        request_id: Id,
    ) -> Result<SendReceipt, Error> {
        let any = messages.iter().find_map(|message| message.part(count)).unwrap_or(1);
        let by_part = positions_by_part(messages.iter().map(|message| message.part(count).unwrap_or(any)));
        let mut sends = Vec::new();
        for (number, positions) in &by_part {
            let share: Vec<Message> = positions.iter().map(|position| messages[*position].clone()).collect();
            // Each share gets its own request id. If the number of parts has changed, two shares may reach
            // the same part, and the second must not look like a retry of the first.
            let variant =
                if by_part.len() == 1 { 0 } else { u128::from(count) << 96 | u128::from(*number) << 64 };
            sends.push(self.send_with_receipt(queue, share, Id::from_u128(request_id.to_u128() ^ variant)));
        }
        let receipts = all_changed(join_all(sends).await)?;
        let queue_uid = receipts[0].queue_uid;
        let is_repeated = receipts.iter().any(|one| one.is_repeated);
        let sent = in_order(by_part.into_values().flatten(), receipts.into_iter().flat_map(|one| one.sent));
        Ok(SendReceipt { sent, queue_uid, is_repeated })
    }
}

impl Message {
    /// Returns the part, counted from 1, to which the message is routed in a partitioned queue of `count`
    /// parts. Returns `None` if it can go to any part.
    #[must_use]
    pub fn part(&self, count: u32) -> Option<u32> {
        parts::of_message(&self.group, &self.deduplication_id, count)
    }
}

impl Shared {
    pub(crate) async fn send(
        &self,
        queue: &QueueKey,
        batch: SendBatch<'_>,
    ) -> Result<v1::SendResponse, Error> {
        self.with_parts(queue, |count| async move {
            match count {
                0 => self.send_to(queue, 0, batch).await,
                _ => Box::pin(self.send_to_part(queue, count, batch)).await,
            }
        })
        .await
    }

    async fn send_to_part(
        &self,
        queue: &QueueKey,
        count: u32,
        batch: SendBatch<'_>,
    ) -> Result<v1::SendResponse, Error> {
        let number = only_part(
            batch.messages.iter().filter_map(|message| message.part(count)),
            "the messages of the batch",
        )?;
        // Derive the part from the request id, because a retry must reach the part that remembers the id.
        let number = number.unwrap_or_else(|| parts::of_key(&batch.request_id.to_bytes(), count));
        let response = self.send_to(&queue.part(number, count), number, batch).await?;
        Ok(v1::SendResponse { queue_uid: response.queue_uid.saturating_sub(number.into()), ..response })
    }

    /// `part` is the number of the part that `queue` names, or 0. A part's uid is higher by that number.
    async fn send_to(
        &self,
        queue: &QueueKey,
        part: u32,
        batch: SendBatch<'_>,
    ) -> Result<v1::SendResponse, Error> {
        let Some(attempts) = batch.attempts else {
            return match self.send_guard {
                Some(guard) => Box::pin(self.send_guarded(queue, batch, guard)).await,
                None => {
                    self.call_send(self.to_queue(queue, Idempotency::Idempotent), queue, batch, None).await
                }
            };
        };
        let uid_in_doubt = attempts.uid_in_doubt.get().copied();
        let uid_max = attempts.uid_max.map(|uid| uid.saturating_add(part.into()));
        let mut uid = uid_in_doubt.or(uid_max).unwrap_or_else(|| self.home_uids.get(queue));
        loop {
            let result = self.call_send(self.single_attempt(queue), queue, batch, Some(uid)).await;
            if uid != 0 && result.as_ref().is_err_and(Error::is_outcome_unknown) {
                attempts.uid_in_doubt.get_or_init(|| uid);
            }
            let response = result?;
            if response.later_queue_uid == 0 {
                return Ok(response);
            }
            uid = response.later_queue_uid;
            self.home_uids.set(queue, uid);
            if uid_in_doubt.is_some() {
                let message = format!("queue {:?} was created again before the send's retry", queue.name);
                return Err(Error::QueueGone { message });
            }
            if uid_max.is_some() {
                return Err(Error::QueueGone {
                    message: format!("queue {:?} was created again", queue.name),
                });
            }
        }
    }

    pub(crate) async fn call_send(
        &self,
        call: Call<'_>,
        queue: &QueueKey,
        batch: SendBatch<'_>,
        queue_uid: Option<u64>,
    ) -> Result<v1::SendResponse, Error> {
        let checksum_for = self.settings.checksums.then_some(queue);
        self.call(call, |target, _| {
            let mut request = EncodedSendRequest::default();
            request.namespace = queue.namespace.to_string();
            request.queue = queue.name.to_string();
            request.messages =
                batch.messages.iter().map(|one| one.clone().into_wire_for(checksum_for)).collect();
            request.request_id = batch.request_id.to_bytes();
            request.mandatory = batch.mandatory;
            request.queue_uid = queue_uid;
            let request =
                if batch.attempts.is_some() { self.with_timeout(request) } else { Request::new(request) };
            let mut grpc = Grpc::new(target.channel).max_decoding_message_size(target.decode_bytes_max);
            async move { call::unary(&mut grpc, SEND_PATH, request).await }
        })
        .await
    }
}
