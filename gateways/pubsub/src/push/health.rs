//! Says why a push subscription delivers nothing.

use phalanx_client::{AccessAction, subject};
use phalanx_gateway::Resource;

use super::registration::{KIND, Registration};
use crate::subscriptions::Subscription;
use crate::{State, api};

/// The field `state` of a subscription.
pub(crate) async fn state_of(state: &State, subscription: &Subscription) -> i32 {
    i32::from(match obstacle(state, subscription).await {
        Some(_) => api::subscription::State::ResourceError,
        None => api::subscription::State::Active,
    })
}

/// What keeps this node from pushing until somebody acts, or else why the endpoint takes nothing.
pub(crate) async fn obstacle(state: &State, subscription: &Subscription) -> Option<String> {
    let Subscription { name, queue, push_id, resource, .. } = subscription;
    if resource.detached || resource.push_config.as_ref()?.push_endpoint.is_empty() {
        return None;
    }
    let mut found = state.push.registrations.read().by_id.get(push_id).cloned();
    if found.is_none() && !push_id.is_empty() {
        // The mirror may not have a new registration yet.
        let record = state.callers.own().records().get(KIND, push_id).await.ok()?;
        found = record.as_ref().and_then(Registration::decode);
    }
    let Some(registration) = found.filter(|registration| registration.name(state) == *name) else {
        return Some("Its push config is not registered. Set it again.".to_owned());
    };
    if let Some(caller) = registration.receiver()
        && lacks_receive(state, caller, subscription)
    {
        let caller = subject::name(caller);
        return Some(format!(
            "{caller} has set its push config, and lacks `receive` for {queue}. Set it again before its \
             messages expire."
        ));
    }
    if let Err(status) = registration.authorize(state) {
        return Some(status.message().to_owned());
    }
    state.push.failures.read().await.ok()?.get(push_id).cloned()
}

/// Who has set the push config.
pub(crate) fn author(state: &State, subscription: &Subscription) -> Option<String> {
    author_with_roles(state, subscription).map(|caller| subject::name(&caller).to_owned())
}

fn author_with_roles(state: &State, subscription: &Subscription) -> Option<String> {
    let registration = state.push.registrations.read().by_id.get(&subscription.push_id).cloned()?;
    if registration.name(state) == subscription.name { registration.caller } else { None }
}

/// The [`author`], if pushes go on although it may no longer receive these messages.
pub(crate) fn revoked_author(state: &State, subscription: &Subscription) -> Option<String> {
    let Subscription { push_id, resource, .. } = subscription;
    let caller = author_with_roles(state, subscription).filter(|_| !resource.detached)?;
    let outlives_caller = state.push.registrations.read().by_id.get(push_id)?.receiver().is_none();
    (outlives_caller && lacks_receive(state, &caller, subscription))
        .then(|| subject::name(&caller).to_owned())
}

fn lacks_receive(state: &State, caller: &str, subscription: &Subscription) -> bool {
    let Subscription { namespace, queue, .. } = subscription;
    let directory = state.callers.directory();
    directory.is_proof_required()
        && directory.is_current()
        && !directory.allows(caller, AccessAction::Receive, Resource::Name { namespace, name: queue }, None)
}
