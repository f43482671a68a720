//! Recognises the administrative calls that programs make all the time, so that they do not flood the audit
//! log.
//!
//! An update is never one of them, because it can turn a temporary queue into a lasting one.

use std::any::Any;

use phalanx_proto::v1;
use phalanx_state_machine::catalog::{Catalog, QueueEntry};
use phalanx_state_machine::limits::GATEWAY_PREFIX;

use crate::auth::audit::Routine;
use crate::auth::authorize::{Action, Rule, Target};
use crate::auth::caller::Caller;
use crate::convert::settings::{
    settings_from_proto, subscription_settings_from_proto, topic_settings_from_proto,
};
use crate::routing::catalog_reader::read_local;
use crate::routing::node_state::NodeState;

/// Why a call is routine, if it is. Nothing has checked the request yet.
pub(super) fn classify(
    state: &NodeState,
    (caller, rule): (&Caller, &Rule),
    asked: &dyn Any,
    target: &Target<'_>,
) -> Option<Routine> {
    if caller.is_forwarded || !matches!(rule.action, Action::Manage | Action::Subscribe) {
        return None;
    }
    if let Some(kind) = record_kind(asked) {
        let is_own = kind.starts_with(GATEWAY_PREFIX) && state.access.audit.may_be_gateway(caller);
        return is_own.then_some(Routine::Repeated);
    }
    let Target::Queue { namespace, name } = *target else { return None };
    let is_update = asked.is::<v1::UpdateQueueRequest>()
        || asked.is::<v1::UpdateTopicRequest>()
        || asked.is::<v1::UpdateSubscriptionRequest>()
        || asked.is::<v1::UpdateBindingRequest>();
    let name = member_name(asked).unwrap_or_else(|| name.to_owned());
    let is_temporary = |catalog: &Catalog| match catalog.lookup(namespace, &name) {
        Some(row) => is_or_feeds_temporary(catalog, row),
        None => creates_temporary(catalog, namespace, asked),
    };
    (!is_update && read_local(state, is_temporary)?).then_some(Routine::Temporary(name))
}

fn record_kind(asked: &dyn Any) -> Option<&str> {
    let put = asked.downcast_ref().map(|asked: &v1::PutRecordRequest| asked.kind.as_str());
    put.or_else(|| asked.downcast_ref().map(|asked: &v1::DeleteRecordRequest| asked.kind.as_str()))
}

/// The full name of the subscription or binding that a request creates or deletes.
fn member_name(asked: &dyn Any) -> Option<String> {
    let names = [
        asked.downcast_ref().map(|asked: &v1::CreateSubscriptionRequest| (&asked.topic, &asked.name)),
        asked.downcast_ref().map(|asked: &v1::DeleteSubscriptionRequest| (&asked.topic, &asked.name)),
        asked.downcast_ref().map(|asked: &v1::CreateBindingRequest| (&asked.topic, &asked.name)),
        asked.downcast_ref().map(|asked: &v1::DeleteBindingRequest| (&asked.topic, &asked.name)),
    ];
    names.into_iter().flatten().next().map(|(topic, name)| format!("{topic}/{name}"))
}

fn is_or_feeds_temporary(catalog: &Catalog, row: &QueueEntry) -> bool {
    let target = row.source.as_ref().and_then(|source| catalog.queue(source.target));
    row.is_temporary() || (!row.is_draining() && target.is_some_and(QueueEntry::is_temporary))
}

fn creates_temporary(catalog: &Catalog, namespace: &str, asked: &dyn Any) -> bool {
    if let Some(asked) = asked.downcast_ref::<v1::CreateQueueRequest>() {
        !asked.owner.is_empty() || settings_from_proto(asked.settings.clone()).ends_when_unused()
    } else if let Some(asked) = asked.downcast_ref::<v1::CreateTopicRequest>() {
        topic_settings_from_proto(asked.settings.clone().unwrap_or_default()).ends_when_unused()
    } else if let Some(asked) = asked.downcast_ref::<v1::CreateSubscriptionRequest>() {
        subscription_settings_from_proto(asked.settings.clone().unwrap_or_default()).ends_when_unused()
    } else if let Some(asked) = asked.downcast_ref::<v1::CreateBindingRequest>() {
        catalog.lookup(namespace, &asked.target).is_some_and(QueueEntry::is_temporary)
    } else {
        false
    }
}
