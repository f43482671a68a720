//! Gives the dead-letter exchange of a policy to the queues of other protocols for which nobody has chosen a
//! target. The policy would apply had a client of this gateway created them.
//!
//! The exchange gets only dead letters, so this deletes nothing. The queue's route says that it follows the
//! policies, and outlasts them for the dead letters that are on their way.

use phalanx_client::DeadLetterReason::{self, Expired, Rejected};
use phalanx_client::{Error, Extended, Overflow, Queue, Trait};
use phalanx_gateway::LogLimit;
use phalanx_gateway_amqp10_kit::stored_names::DEFAULT_DEAD_LETTER_TOPIC;
use phalanx_levels::Feature;

use super::PolicyApplier;
use crate::topology::dead_letters::uses_transit_queue;
use crate::topology::errors::Result;
use crate::topology::queues::{DeclaredQueue, is_added, is_annotated, listing_added};

/// The keys of a policy that have their effect on such a queue.
pub(in crate::topology) const DEAD_LETTER_KEYS: [&str; 2] =
    ["dead-letter-exchange", "dead-letter-routing-key"];
/// A virtual host with this many records gets no routes for further queues, because clients need the rest.
const RECORDS_MAX: usize = 20_000;

/// What a queue that can follow the policies does with its dead letters when none has an exchange.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(in crate::topology) enum DefaultTarget {
    /// It has no target.
    Absent,
    /// It has the target that each queue gets which a link creates.
    OfLinks,
}

impl DefaultTarget {
    /// `None`: the queue is this gateway's, or somebody has chosen where its dead letters go.
    pub(in crate::topology) fn of(queue: &Extended<Queue>) -> Option<Self> {
        let reasons = queue.settings.dead_letter_on.as_slice();
        let is_of_gateway = !queue.declaration().gateway.is_empty();
        let found = match queue.settings.dead_letter.as_deref() {
            _ if uses_transit_queue(queue) => {
                [Self::Absent, Self::OfLinks].into_iter().find(|one| one.reasons() == reasons)
            }
            None if reasons.is_empty() => Some(Self::Absent),
            Some(DEFAULT_DEAD_LETTER_TOPIC) if reasons.is_empty() && is_of_gateway => Some(Self::OfLinks),
            _ => None,
        };
        found.filter(|_| DeclaredQueue::of(queue).is_none())
    }

    /// The queue as it would be without the policies.
    pub(in crate::topology) fn restore(self, queue: &Extended<Queue>) -> Extended<Queue> {
        let mut queue = queue.clone();
        queue.settings.dead_letter = (self == Self::OfLinks).then(|| DEFAULT_DEAD_LETTER_TOPIC.to_owned());
        queue.settings.dead_letter_on.clear();
        queue
    }

    /// What the exchange gets. These lists are stored, and tell which default to restore.
    fn reasons(self) -> &'static [DeadLetterReason] {
        match self {
            // Messages that keep failing are still parked, where their owner looks for them.
            Self::Absent => &[Rejected, Expired, DeadLetterReason::Overflow],
            Self::OfLinks => DeadLetterReason::ALL,
        }
    }
}

/// Whether a queue may get another target than its default.
fn is_open(queue: &Extended<Queue>) -> bool {
    let declaration = queue.declaration();
    let mut of_policies = queue.policies.iter().map(|policy| &policy.settings);
    // Other gateways derive the settings of such a queue from its definition, which has no place for a target.
    let is_defined = !declaration.is_native() && (queue.settings.count_all_deliveries || is_annotated(queue));
    !(is_defined
        || queue.name.starts_with('~')
        || !queue.owner.is_empty()
        || declaration.traits.has(Trait::OwnDeadLetterQueue)
        || declaration.traits.has(Trait::AwaitsTarget)
        || of_policies.any(|settings| settings.dead_letter.is_some() || !settings.dead_letter_on.is_empty()))
}

impl PolicyApplier {
    /// Whether a policy's dead-letter exchange would get the dead letters of another protocol's queue.
    pub(in crate::topology) fn can_route(&self, queue: &Extended<Queue>) -> bool {
        self.features.has(Feature::AddedSettings)
            && !self.features.is_assumed()
            && DefaultTarget::of(queue).is_some()
            && is_open(queue)
            && match self.dead_letter_routes.find(queue) {
                Some(route) => route.policies_of.is_some(),
                None => self.records.read().entries.len() < RECORDS_MAX,
            }
    }

    /// Follows a change of policies. Returns the same as [`Self::route_native`].
    pub(super) async fn follow_native(&self, queue: &Extended<Queue>) -> Result<bool> {
        let kind = self.dead_letter_routes.find(queue).and_then(|route| route.policies_of);
        self.route_native(queue, kind.is_some_and(|kind| kind == "quorum")).await
    }

    /// Makes the queue's dead letters go where the policies say, unless somebody has chosen otherwise.
    /// `false`: the queue or its route has changed, so it must be read again.
    pub(in crate::topology) async fn route_native(
        &self,
        queue: &Extended<Queue>,
        is_quorum: bool,
    ) -> Result<bool> {
        let Some(default) = DefaultTarget::of(queue) else { return Ok(true) };
        let is_routed = uses_transit_queue(queue);
        let policy = self.records.read().policies.definition(&queue.name, is_quorum);
        let declared = DeclaredQueue { is_quorum, policy, ..DeclaredQueue::default() };
        let (route, route_version) = self.dead_letter_routes.find_with_version(queue);
        let Some(exchange) = declared.dead_letter_exchange().filter(|_| self.can_route(queue)) else {
            // Without a route, the queue is a copy whose policy may be about to arrive.
            if !is_routed
                || route.is_none_or(|route| route.policies_of.is_none())
                || self.features.is_assumed()
            {
                return Ok(true);
            }
            return self.change_target(queue, &default.restore(queue)).await;
        };
        let key = declared.dead_letter_key();
        if route.is_none_or(|route| route.exchange != exchange || route.routing_key.as_deref() != key) {
            self.dead_letter_routes.put(queue, &declared, None, Some(route_version)).await?;
            return Ok(false);
        }
        if is_routed {
            return Ok(true);
        }
        let implied = declared.settings(&queue.name);
        self.dead_letter_routes.create_transit_queue(&implied).await?;
        let mut routed = queue.clone();
        routed.settings.dead_letter = implied.dead_letter;
        routed.settings.dead_letter_on = default.reasons().to_vec();
        if queue.settings.overflow == Overflow::DropOldest && is_added(queue, "overflow") {
            routed.settings.overflow = Overflow::DeadLetterOldest;
        }
        self.change_target(queue, &routed).await
    }

    async fn change_target(&self, queue: &Extended<Queue>, wanted: &Extended<Queue>) -> Result<bool> {
        static LOG_LIMIT: LogLimit = LogLimit::new();
        let settings = wanted.settings();
        let annotations = Some(listing_added(queue, &settings));
        let admin = self.client.admin().only_uid(queue.uid);
        match admin.extended().update_queue(&queue.name, settings, annotations, Some(queue.version)).await {
            Ok(_) | Err(Error::VersionMismatch { .. }) => Ok(false),
            Err(error) if error.is_queue_missing() => Ok(false),
            // One queue must not keep the policies from all others.
            Err(error) if !phalanx_gateway::is_transient(&error) => {
                if let Some(silent) = LOG_LIMIT.admit() {
                    let queue = &queue.name;
                    tracing::warn!(queue, %error, silent, "a queue cannot follow a policy's dead-letter exchange");
                }
                Ok(true)
            }
            Err(error) => Err(error.into()),
        }
    }
}
