//! Keeps the retry of a send from reaching a recreated queue, which does not know the request id and would
//! store the messages again.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use phalanx_proto::v1;

use crate::call::{Call, Idempotency};
use crate::client::{Client, Shared};
use crate::error::Error;
use crate::parts::SendBatch;
use crate::router::QueueKey;

/// The state of a client from [`Client::with_send_guard`].
#[derive(Clone, Copy)]
pub(crate) struct SendGuard {
    uid_in_doubt: Option<u64>,
}

impl Client {
    /// Returns a client whose send retries never reach a recreated queue.
    ///
    /// A send fails with [`Error::OutcomeUnknown`] if its queue is deleted and recreated after an attempt
    /// that may have stored the messages. The first send to each queue costs one extra call.
    ///
    /// To retry an attempt of [`try_send_each`](Self::try_send_each) whose outcome is unknown, pass as
    /// `uid_in_doubt` the value that [`known_uid`](Self::known_uid) returned before that attempt, and use the
    /// returned client only for that retry.
    #[must_use]
    pub fn with_send_guard(&self, uid_in_doubt: Option<u64>) -> Self {
        let shared = Shared { send_guard: Some(SendGuard { uid_in_doubt }), ..Shared::clone(&self.shared) };
        Self { shared: Arc::new(shared), ..self.clone() }
    }

    /// Returns the cached uid that a guarded send or a commit last saw for this queue name. It makes no call.
    #[must_use]
    pub fn known_uid(&self, queue: &str) -> Option<u64> {
        Some(self.shared.home_uids.get(&self.key(queue))).filter(|uid| *uid != 0)
    }
}

impl Shared {
    pub(crate) async fn send_guarded(
        &self,
        queue: &QueueKey,
        batch: SendBatch<'_>,
        guard: SendGuard,
    ) -> Result<v1::SendResponse, Error> {
        let outcome_unknown = AtomicBool::new(guard.uid_in_doubt.is_some());
        let call =
            Call { outcome_unknown: Some(&outcome_unknown), ..self.to_queue(queue, Idempotency::Idempotent) };
        let mut uid = guard.uid_in_doubt.unwrap_or_else(|| self.home_uids.get(queue));
        loop {
            let result = self.call_send(call, queue, batch, Some(uid)).await;
            // An attempt without a uid only asks for the uid. But older nodes store its messages, so the flag
            // stays set.
            let may_have_stored = uid != 0 && outcome_unknown.load(Ordering::Relaxed);
            // Reporting an unknown outcome also keeps the retry from reaching the parts of a recreated queue.
            let response =
                result.map_err(|error| if may_have_stored { error.into_unknown() } else { error })?;
            if response.later_queue_uid == 0 {
                let repeated = response.repeated && !outcome_unknown.load(Ordering::Relaxed);
                return Ok(v1::SendResponse { repeated, ..response });
            }
            uid = response.later_queue_uid;
            self.home_uids.set(queue, uid);
            if may_have_stored {
                let message = format!("queue {:?} was created again before the send's retry", queue.name);
                return Err(Error::OutcomeUnknown { message });
            }
        }
    }
}
