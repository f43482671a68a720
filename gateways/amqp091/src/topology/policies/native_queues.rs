//! Gives the dead-letter exchange of a policy to a native queue that a client has declared. The policy would
//! apply had that client started first, and the client rejects messages in that belief.
//!
//! The exchange gets only what the queue would otherwise drop, so this deletes nothing. The queue's route
//! says that it follows the policies, and outlasts them for the dead letters that are on their way.

use phalanx_client::DeadLetterReason::{self, Expired, Overflow, Rejected};
use phalanx_client::{Error, Extended, Queue};
use phalanx_gateway::LogLimit;

use super::PolicyApplier;
use crate::topology::errors::Result;
use crate::topology::queues::{DeclaredQueue, listing_added};

/// The keys of a policy that have their effect on such a queue.
pub(in crate::topology) const DEAD_LETTER_KEYS: [&str; 2] =
    ["dead-letter-exchange", "dead-letter-routing-key"];
/// Messages that keep failing are still parked, because the exchange may lead nowhere.
const REASONS: [DeadLetterReason; 3] = [Rejected, Expired, Overflow];

impl PolicyApplier {
    /// Follows a change of policies, if the queue's route does. Returns the same as [`Self::route_native`].
    pub(super) async fn follow_native(&self, queue: &Extended<Queue>) -> Result<bool> {
        match self.dead_letter_routes.find(queue).and_then(|route| route.policies_of) {
            Some(kind) => self.route_native(queue, kind == "quorum").await,
            None => Ok(true),
        }
    }

    /// Makes the queue's dead letters go where the policies say, unless somebody has chosen otherwise.
    /// `false`: the queue or its route has changed, so it must be read again.
    pub(in crate::topology) async fn route_native(
        &self,
        queue: &Extended<Queue>,
        is_quorum: bool,
    ) -> Result<bool> {
        let policy = self.records.read().policies.definition(&queue.name, is_quorum);
        let declared = DeclaredQueue { is_quorum, policy, ..DeclaredQueue::default() };
        let implied = declared.settings(&queue.name);
        let (route, route_version) = self.dead_letter_routes.find_with_version(queue);
        let mut settings = queue.settings();
        let is_unset = settings.dead_letter.is_none() && settings.dead_letter_on.is_empty();
        let is_set_here =
            self.dead_letter_routes.uses_transit_queue(queue) && settings.dead_letter_on == REASONS;
        if !(is_unset || is_set_here) || route.as_ref().is_some_and(|route| route.policies_of.is_none()) {
            return Ok(true);
        }
        if let Some(exchange) = declared.dead_letter_exchange() {
            let key = declared.dead_letter_key();
            if route.is_none_or(|route| route.exchange != exchange || route.routing_key.as_deref() != key) {
                self.dead_letter_routes.put(queue, &declared, None, Some(route_version)).await?;
                return Ok(false);
            }
        }
        if settings.dead_letter == implied.dead_letter {
            return Ok(true);
        }
        self.dead_letter_routes.create_transit_queue(&implied).await?;
        settings.dead_letter_on = if is_unset { REASONS.to_vec() } else { Vec::new() };
        settings.dead_letter = implied.dead_letter;
        let annotations = Some(listing_added(queue, &settings));
        let admin = self.client.admin().only_uid(queue.uid);
        match admin.extended().update_queue(&queue.name, settings, annotations, Some(queue.version)).await {
            Ok(_) | Err(Error::VersionMismatch { .. }) => Ok(false),
            Err(error) if error.is_queue_missing() => Ok(false),
            Err(Error::Invalid { message, .. }) => {
                static LOG_LIMIT: LogLimit = LogLimit::new();
                if let Some(silent) = LOG_LIMIT.admit() {
                    let queue = &queue.name;
                    tracing::warn!(
                        queue,
                        why = message,
                        silent,
                        "a queue cannot follow a policy's dead-letter exchange"
                    );
                }
                Ok(true)
            }
            Err(error) => Err(error.into()),
        }
    }
}
