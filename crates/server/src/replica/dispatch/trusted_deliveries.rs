//! A deliberate bug, [`Canary::EffectsTrusted`], with which test builds prove that the checkers detect such a
//! fault: a dispatcher that treats effects as the source of truth.
//!
//! It remembers the messages that it delivered, removes those whose lease an effect ended, and resends the
//! rest to a consumer that attaches again. That is wrong, because no effect reports a lease that its consumer
//! has settled.

use std::collections::BTreeMap;

use phalanx_canary::Canary;
use phalanx_state_machine::ids::{Id128, QueueUid};
use phalanx_state_machine::reply::{Delivery, Effect};

/// Messages that were delivered to each consumer.
#[derive(Default)]
pub(crate) struct TrustedDeliveries(BTreeMap<(QueueUid, Id128), Vec<Delivery>>);

impl TrustedDeliveries {
    pub(crate) fn record_trusted(&mut self, effect: &Effect) {
        match effect {
            Effect::Deliver { uid, consumer, delivery, .. } => {
                self.0.entry((*uid, *consumer)).or_default().push(delivery.clone());
            }
            Effect::LeaseEnded { uid, consumer, token, .. } => {
                let known = self.0.entry((*uid, *consumer)).or_default();
                known.retain(|delivery| delivery.token != *token);
            }
            Effect::Detached { .. }
            | Effect::HoldEnded { .. }
            | Effect::Drained { .. }
            | Effect::Ready { .. }
            | Effect::GroupReady { .. }
            | Effect::Selecting { .. }
            | Effect::Published { .. }
            | Effect::QueueMoved { .. }
            | Effect::QueueGone { .. } => {}
        }
    }

    /// Returns effects that deliver a consumer's remembered messages again. Empty unless the bug is enabled.
    pub(crate) fn resend_trusted(&self, uid: QueueUid, consumer: Id128, incarnation: u64) -> Vec<Effect> {
        let known = self.0.get(&(uid, consumer)).filter(|_| Canary::EffectsTrusted.is_planted());
        let deliver = |delivery: &Delivery| {
            let delivery = delivery.clone();
            Effect::Deliver { uid, consumer, incarnation, delivery }
        };
        known.into_iter().flatten().map(deliver).collect()
    }
}
