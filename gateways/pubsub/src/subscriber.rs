//! A caller's access to a subscription, shared by `Pull`, `StreamingPull` and the ack calls.

use std::sync::Arc;

use phalanx_client::{AccessAction, Client, Error, ReceivedMessage};
use phalanx_gateway::Resource;
use phalanx_levels::Feature;
use tonic::{Code, Status};

use crate::acks::{AckIds, Holder, Receipts};
use crate::errors::status_of;
use crate::message::DeliveryForm;
use crate::names::{SubscriptionName, queue_of};
use crate::subscriptions::{self, Subscription};
use crate::{Call, api};

/// A caller who may receive from a subscription.
pub(crate) struct Subscriber {
    /// The subscription, from a recent lookup.
    pub(crate) subscription: Arc<Subscription>,
    pub(crate) client: Client,
    pub(crate) ack_ids: AckIds,
    pub(crate) receipts: Receipts,
    form: DeliveryForm,
}

impl Subscriber {
    /// Looks up a subscription for settling, which stays possible after it has switched to push.
    pub(crate) async fn settling(call: &Call, name: &SubscriptionName) -> Result<Self, Status> {
        Self::find(call, name, Subscription::check_attached).await
    }

    pub(crate) async fn pulling(call: &Call, name: &SubscriptionName) -> Result<Self, Status> {
        Self::find(call, name, check_pullable).await
    }

    async fn find(
        call: &Call,
        name: &SubscriptionName,
        check: fn(&Subscription) -> Result<(), Status>,
    ) -> Result<Self, Status> {
        let client = call.client(&name.project)?;
        let queue = queue_of(&name.native());
        call.require(AccessAction::Receive, Resource::Name { namespace: client.namespace(), name: &queue })?;
        let mut subscription = subscriptions::lookup(call, name).await?;
        // Clients give up after such a refusal, so it must not come from the cache.
        if check(&subscription).is_err() {
            subscription = subscriptions::lookup_fresh(call, name).await?;
            check(&subscription)?;
        }
        let form = DeliveryForm::of(&call.state, &subscription).await?;
        let receipts = call.state.receipts.clone();
        let is_scoped = call.state.features.has(Feature::ScopedAckIds);
        let ack_ids = AckIds::new(call.state.cluster_id, client.namespace(), &queue, is_scoped);
        Ok(Self { subscription, client, ack_ids, receipts, form })
    }

    pub(crate) fn is_exactly_once(&self) -> bool {
        self.subscription.resource.enable_exactly_once_delivery
    }

    pub(crate) fn is_ordered(&self) -> bool {
        self.subscription.resource.enable_message_ordering
    }

    /// Whether a failed message goes behind the others, because no policy would get it out of their way.
    pub(crate) fn returns_last(&self) -> bool {
        subscriptions::settings::has_no_policy(&self.subscription.resource)
    }

    /// Whether the queue that has responded is a later subscription of the same name.
    pub(crate) fn is_replaced_by(&self, queue_uid: Option<u64>) -> bool {
        queue_uid.is_some_and(|uid| uid != self.subscription.uid)
    }

    pub(crate) fn present(&self, holder: Holder, received: &ReceivedMessage) -> api::ReceivedMessage {
        api::ReceivedMessage {
            ack_id: self.ack_ids.encode(&holder.ack_id(received, self.is_exactly_once())),
            message: Some(self.form.message(&received.message, received.sequence, received.enqueued_ms)),
            delivery_attempt: self.form.delivery_attempt(received.attempt),
        }
    }

    pub(crate) fn status_of(&self, error: Error) -> Status {
        if error.is_queue_missing() { self.subscription.name.not_found() } else { status_of(error) }
    }
}

/// Whether the same call may succeed later.
pub(crate) fn is_transient(status: &Status) -> bool {
    matches!(status.code(), Code::Unavailable | Code::ResourceExhausted)
}

fn check_pullable(subscription: &Subscription) -> Result<(), Status> {
    subscription.check_attached()?;
    if subscription.resource.push_config.as_ref().is_some_and(|push| !push.push_endpoint.is_empty()) {
        let name = &subscription.name;
        return Err(Status::failed_precondition(format!("{name} pushes. Clear its push_config to pull.")));
    }
    Ok(())
}
