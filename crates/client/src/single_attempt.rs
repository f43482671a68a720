//! Sends that the client does not retry, for gateways and other proxies that have their own retry policy.

use std::sync::OnceLock;

use phalanx_proto::v1;
use phalanx_proto::v1::confirmation::Result as SendResult;
use tonic::Request;
use tracing::Span;

use crate::call::{Call, Idempotency};
use crate::client::{Client, Shared, messages_client};
use crate::encoded_message::EncodedMessage;
use crate::error::Error;
use crate::id::Id;
use crate::message::SendReceipt;
use crate::parts::SendBatch;
use crate::router::QueueKey;
use crate::status::Failure;

/// The state that all attempts of one send share. See [`Client::try_send_encoded`].
#[derive(Debug)]
pub struct SendAttempts {
    request_id: Id,
    /// The uid of the queue that may have stored the messages. A recreated queue does not know the request
    /// id.
    pub(crate) uid_in_doubt: OnceLock<u64>,
    /// See [`Self::up_to_uid`].
    pub(crate) uid_max: Option<u64>,
}

impl SendAttempts {
    /// Starts a send with the given request id.
    #[must_use]
    pub fn new(request_id: Id) -> Self {
        Self { request_id, uid_in_doubt: OnceLock::new(), uid_max: None }
    }

    /// Makes the attempts fail with [`Error::QueueGone`], and store nothing, if the name belongs to a queue
    /// or topic that was created after the one with this uid.
    #[must_use]
    pub fn up_to_uid(self, uid: u64) -> Self {
        Self { uid_max: Some(uid), ..self }
    }
}

impl Client {
    /// Makes a single attempt of [`send_encoded`](Self::send_encoded), without retries.
    ///
    /// The node times out before the client does, so that while there is no leader it can report that nothing
    /// was written. The first send to each queue costs one extra call, which fetches the queue's uid.
    ///
    /// # Errors
    /// Returns the same errors as [`send`](Self::send), but they describe only this attempt. Also returns
    /// [`Error::QueueGone`] if the queue was recreated after an attempt with an unknown outcome.
    pub async fn try_send_encoded(
        &self,
        queue: &str,
        messages: &[EncodedMessage],
        attempts: &SendAttempts,
    ) -> Result<SendReceipt, Error> {
        let batch = SendBatch {
            messages,
            request_id: attempts.request_id,
            mandatory: false,
            attempts: Some(attempts),
        };
        self.send_batch(&self.key(queue), batch, Span::none()).await
    }

    /// Makes a single attempt of up to [`SEND_EACH_COUNT_MAX`](crate::limits::SEND_EACH_COUNT_MAX)
    /// independent sends in one call.
    ///
    /// As with [`try_send_encoded`](Self::try_send_encoded), each send has its own request id and result, and
    /// can be retried separately. The sends are not ordered.
    ///
    /// All sends fail if the queue [is partitioned](Error::is_partitioned) or a node is [too
    /// old](Error::is_unsupported).
    pub async fn try_send_each(
        &self,
        queue: &str,
        sends: &[(&[EncodedMessage], Id)],
    ) -> Vec<Result<SendReceipt, Error>> {
        let shared = &self.shared;
        let key = self.key(queue);
        let checksum_for = shared.settings.checksums.then_some(&key);
        let response = shared.call(shared.single_attempt(&key), |target, _| {
            let sends = sends.iter().map(|(messages, request_id)| v1::SingleSend {
                messages: messages.iter().map(|one| one.clone().into_wire_for(checksum_for)).collect(),
                request_id: request_id.to_bytes(),
            });
            let request = shared.with_timeout(v1::SendEachRequest {
                namespace: key.namespace.to_string(),
                queue: queue.to_owned(),
                sends: sends.collect(),
            });
            async move { messages_client(&target).send_each(request).await }
        });
        let mut confirmations = match response.await {
            Ok(response) => response.confirmations.into_iter(),
            Err(error) => return vec![Err(error); sends.len()],
        };
        let results =
            sends.iter().map(|(messages, _)| match confirmations.next().and_then(|one| one.result) {
                Some(SendResult::Sent(sent)) => Ok(SendReceipt::from_wire(&sent, messages.len())),
                Some(SendResult::Failure(failure)) => Err(Failure::from_stream(&failure).error),
                None => Err(Error::OutcomeUnknown { message: "the node returned no result".into() }),
            });
        results.collect()
    }
}

impl Shared {
    /// A single attempt that outlasts the server-side timeout of [`Self::with_timeout`], even if the node
    /// starts to wait for a leader just before that timeout.
    pub(crate) fn single_attempt<'a>(&self, queue: &'a QueueKey) -> Call<'a> {
        Call { attempt_max: 2 * self.attempt_max(), ..self.to_queue(queue, Idempotency::SingleAttempt) }
    }

    pub(crate) fn with_timeout<T>(&self, message: T) -> Request<T> {
        let mut request = Request::new(message);
        request.set_timeout(self.attempt_max());
        request
    }
}
