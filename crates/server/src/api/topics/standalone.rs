//! Standalone subscriptions, which have names of their own and may outlive their topic: the permissions that
//! they need on the topic, and their listings.

use phalanx_levels::Feature;
use phalanx_proto::v1;
use phalanx_state_machine::catalog::QueueEntry;
use phalanx_state_machine::command::{QueueKind, UpdateQueue};
use phalanx_state_machine::ids::QueueUid;
use tonic::Status;

use crate::api::admin_call::AdminCall;
use crate::api::page::{cut_page, page_size};
use crate::auth::authorize::Action;
use crate::convert::topics::subscription_to_proto;
use crate::replica::Replica;
use crate::routing::{catalog_reader, router};
use crate::{convert, status};

type ListCall<'a> = AdminCall<'a, v1::ListSubscriptionsRequest>;

/// The topic of a new subscription. Only that of a standalone one has its namespace set.
pub(super) fn admit_source(
    call: &AdminCall<'_, v1::CreateSubscriptionRequest>,
) -> Result<v1::TopicName, Status> {
    let asked = &call.request;
    let Some(source) = &asked.source else {
        convert::queue_name("topic", &asked.topic)?;
        call.check_subscribing_not_denied(&asked.topic)?;
        return Ok(v1::TopicName { namespace: String::new(), name: asked.topic.clone() });
    };
    if !asked.topic.is_empty() {
        return Err(status::invalid("topic", "must be empty if there is a source"));
    }
    let namespace = if source.namespace.is_empty() { &call.namespace } else { &source.namespace };
    call.admit_also(Action::Subscribe, convert::namespace(namespace)?, &source.name)?;
    convert::queue_name("source.name", &source.name)?;
    catalog_reader::check_supported(call.state, Feature::Standalone, "a standalone subscription")?;
    Ok(v1::TopicName { namespace: namespace.clone(), name: source.name.clone() })
}

/// Authorizes a change of pattern or filter, which is for those who manage the topic. Ties the update to the
/// row that was checked.
pub(super) async fn admit_conditions(
    call: &AdminCall<'_, v1::UpdateSubscriptionRequest>,
    update: &mut UpdateQueue,
) -> Result<(), Status> {
    let entry = router::find_queue_at_leader(call.state, &call.namespace, &update.name).await?;
    let is_expected = update.uid == 0 || update.uid == entry.uid;
    let Some(source) = entry.source.filter(|_| is_expected) else {
        return Err(status::queue_not_found(&call.namespace, &update.name));
    };
    update.uid = entry.uid;
    if source.pattern == update.pattern && source.filter == update.filter {
        return Ok(());
    }
    let catalog = &call.state.catalog().group;
    let topic = catalog.read(|machine| machine.catalog_state()?.queue(source.topic).cloned());
    let topic = topic.ok_or_else(|| status::unavailable("this node does not know the topic yet"))?;
    call.admit_also(Action::Manage, &topic.namespace, &topic.name)
}

/// A page of the standalone subscriptions of a namespace. Holds the catalog's lock only for one page of rows
/// at a time.
pub(super) fn of_namespace(call: &ListCall<'_>, replica: &Replica) -> v1::ListSubscriptionsResponse {
    let size = page_size(call.request.page_size);
    let mut after = call.request.page_token.as_str().max("/").to_owned();
    let mut found = Vec::new();
    while found.len() <= size {
        let rows: Vec<QueueEntry> = replica.group.read(|machine| {
            let catalog = machine.catalog_state();
            let rows =
                catalog.map(|all| all.list(QueueKind::Subscription, &call.namespace, &after, size + 1));
            rows.into_iter().flatten().take_while(|row| row.name.starts_with('/')).cloned().collect()
        });
        let Some(last) = rows.last() else { break };
        after.clone_from(&last.name);
        let is_shown =
            |row: &&QueueEntry| row.is_standalone() && !row.is_deleted() && call.is_visible(&row.name);
        found.extend(rows.iter().filter(is_shown).map(subscription_to_proto));
    }
    let (subscriptions, next_page_token) = cut_page(found, size, |one| &one.queue);
    v1::ListSubscriptionsResponse { subscriptions, next_page_token }
}

/// A page of the standalone subscriptions of a topic. The page token is the last uid.
pub(super) fn of_topic(
    call: &ListCall<'_>,
    replica: &Replica,
) -> Result<v1::ListSubscriptionsResponse, Status> {
    let asked = &call.request;
    let size = page_size(asked.page_size);
    let after: QueueUid = match asked.page_token.as_str() {
        "" => 0,
        token => token.parse().map_err(|_| status::invalid("page_token", "is not from an earlier page"))?,
    };
    let found = replica.group.read(|machine| {
        let catalog = machine.catalog_state()?;
        let topic =
            catalog.lookup(&call.namespace, &asked.topic).filter(|row| row.kind() == QueueKind::Topic)?;
        let rows =
            catalog.standalone_subscriptions(topic.uid).filter(|row| row.uid > after && !row.is_deleted());
        Some(rows.take(size + 1).map(subscription_to_proto).collect::<Vec<_>>())
    });
    let found = found.ok_or_else(|| status::topic_not_found(&call.namespace, &asked.topic))?;
    let shown = found.into_iter().map(|one| {
        if call.state.is_visible_to(&call.caller, &one.namespace, &one.queue) {
            return one;
        }
        let v1::Subscription { namespace, name, queue, uid, source, topic_uid, .. } = one;
        v1::Subscription { namespace, name, queue, uid, source, topic_uid, ..v1::Subscription::default() }
    });
    let (subscriptions, last_name) = cut_page(shown.collect(), size, |one: &v1::Subscription| &one.queue);
    let last = subscriptions.last().filter(|_| !last_name.is_empty());
    let next_page_token = last.map(|one| one.uid.to_string()).unwrap_or_default();
    Ok(v1::ListSubscriptionsResponse { subscriptions, next_page_token })
}
