//! Cancels messages that were scheduled for a later time.

use std::collections::BTreeSet;
use std::sync::atomic::AtomicBool;

use futures::future::join_all;
use phalanx_proto::{parts, v1};

use crate::call::{Call, Idempotency};
use crate::client::{Client, messages_client};
use crate::error::Error;
use crate::parts::{all_changed, positions_by_part};
use crate::router::QueueKey;

impl Client {
    /// Cancels up to 16,384 scheduled messages of a queue or topic that are not due yet. Returns the
    /// sequences of the cancelled messages; the others were already due or gone.
    ///
    /// The call needs only the permission to send, and feature level 9. A topic must have
    /// [`keep_scheduled`](crate::ExtraTopicSettings::keep_scheduled) set.
    ///
    /// # Errors
    /// Returns [`Error::QueueNotFound`] if the queue does not exist. Returns [`Error::OutcomeUnknown`] if no
    /// response arrived, or if a retry found messages missing that the first attempt may have cancelled.
    pub async fn cancel_scheduled(
        &self,
        queue: impl AsRef<str>,
        sequences: &[u64],
    ) -> Result<Vec<u64>, Error> {
        let key = self.key(queue);
        let v1::LookupResponse { uid, parts: count, .. } = self.shared.lookup(&key).await?;
        if count == 0 {
            return self.cancel_in(key, uid, sequences.to_vec()).await;
        }
        let mut cancels = Vec::new();
        for (number, positions) in
            positions_by_part(sequences.iter().map(|one| parts::of_sequence(*one, count)))
        {
            let own = positions.into_iter().map(|position| sequences[position]).collect();
            cancels.push(self.cancel_in(key.part(number, count), uid + u64::from(number), own));
        }
        Ok(all_changed(join_all(cancels).await)?.concat())
    }

    async fn cancel_in(&self, key: QueueKey, uid: u64, sequences: Vec<u64>) -> Result<Vec<u64>, Error> {
        let request = v1::CancelScheduledRequest {
            namespace: key.namespace.to_string(),
            queue: key.name.to_string(),
            sequences: sequences.into_iter().collect::<BTreeSet<_>>().into_iter().collect(),
            // A delayed copy of the call must not reach a recreated queue of the same name.
            uid,
        };
        let was_retried = AtomicBool::new(false);
        let call = Call {
            outcome_unknown: Some(&was_retried),
            ..self.shared.to_queue(&key, Idempotency::Idempotent)
        };
        let response = self.shared.call(call, |target, _| {
            let request = request.clone();
            async move { messages_client(&target).cancel_scheduled(request).await }
        });
        let cancelled = response.await?.cancelled;
        if was_retried.into_inner() && cancelled.len() < request.sequences.len() {
            let message =
                String::from("the messages are no longer scheduled: they were already cancelled, or are due");
            return Err(Error::OutcomeUnknown { message });
        }
        Ok(cancelled)
    }
}
