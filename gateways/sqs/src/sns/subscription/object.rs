//! Subscriptions for operators. SNS gives them no name but a random ARN, so they are called `TOPIC/ENDPOINT`.

use std::collections::{BTreeMap, BTreeSet};

use phalanx_client::{AccessAction, Annotations, FEEDS_ANNOTATION};
use phalanx_gateway::Resource;
use phalanx_gateway::catalog_objects::{Entry, FileForm, Selection, Viewer, unless_missing};
use phalanx_gateway::objects::{
    Edge, Field, Object, ObjectError, Owner, Problem, Role, Severity, Stored, Value,
};
use phalanx_gateway::push::{has_mask, mask_url, without_password};
use phalanx_gateway::relay::REVOKED_AUTHOR_FIELD;

use super::attributes::FILTER_POLICY;
use super::definition::spec;
use super::store::Store;
use super::subscribe::{NAME_ID_CHARS, key_of, queue_identity};
use super::{Protocol, Subscription, all};
use crate::call::Call;
use crate::config::HTTP_HOSTS_KEY;
use crate::objects::{DEAD_LETTER_QUEUE, SUBSCRIPTION, TOPIC};
use crate::queue::Arn;
use crate::sns::topic::naming::{NAMES_BYTES_MAX, SHORT_NAME_CHARS, TOPIC_SUFFIX, stored_name};
use crate::sns::upgrade::bindings;
use crate::sns::{TopicAddress, topic};
use crate::wire::ApiError;
use crate::wire::errors::TOPIC_NOT_FOUND;

/// The endpoint is in a secret record, so the owner is named by its backlog, which [`entries`] also takes.
pub(in crate::sns) fn owner_of(native: &str, annotations: &Annotations) -> Option<Owner> {
    let (topic, own) = native.rsplit_once('/')?;
    let (label, id) = own.rsplit_once('-').unwrap_or(("", own));
    let is_backlog = match label {
        _ if !id.bytes().all(|digit| digit.is_ascii_hexdigit()) => false,
        _ if annotations.contains_key(FEEDS_ANNOTATION) => true,
        "http" | "https" => id.len() == NAME_ID_CHARS,
        "" => id.len() == SHORT_NAME_CHARS && topic.len() + "https-".len() + NAME_ID_CHARS > NAMES_BYTES_MAX,
        _ => false,
    };
    let name = format!("{}/{own}", topic.strip_suffix(TOPIC_SUFFIX)?);
    is_backlog.then(|| Owner::new(SUBSCRIPTION, name, Role::Part("the backlog".to_owned())))
}

pub(crate) async fn entries(
    call: &Call,
    viewer: &Viewer,
    selection: Selection<'_>,
) -> Result<Vec<Entry>, ObjectError> {
    let named = selection.name.map(|name| name.split_once('/').unwrap_or((name, "")));
    let only = match named.map(|(topic, _)| topic).or(selection.parent_name()) {
        Some(topic) => Some(stored_name(&call.state, viewer.namespace(), topic).await?),
        None => selection.stored_name().map(|name| name.split('/').next().unwrap_or(name).to_owned()),
    };
    let mut entries = Vec::new();
    for row in viewer.topics(only.as_deref()).await? {
        let Some(name) = topic::object::name_of(&row.name, &row.annotations) else { continue };
        let arn = call.arn("sns", &call.account, name);
        let topic = TopicAddress { client: viewer.client.clone(), arn, name: row.name.clone() };
        let subscriptions = match candidates(call, &topic, named.map(|(_, own)| own)).await {
            Err(error) if error.error == TOPIC_NOT_FOUND => continue,
            found => found?,
        };
        for one in subscriptions {
            let masked = masked_label(call, &one);
            let shown = if one.shows_tokens(call, &topic) { label(call, &one) } else { masked.clone() };
            if named.is_none_or(|(_, own)| own == shown || own == masked || own == one.name) {
                let why = Box::pin(obstacle(call, &one)).await?;
                let mut found = entry(call, viewer, &topic.arn, &one, shown);
                found.object.trouble =
                    why.map(|why| Problem::new(Severity::Stalled, format!("cannot deliver: {why}")));
                let author = revoked_author(call, &topic, &one);
                found.object.fields.extend(author.map(|name| Field::new(REVOKED_AUTHOR_FIELD, name)));
                entries.push(found);
            }
        }
    }
    entries.sort_by(|one, other| one.object.id.cmp(&other.object.id));
    Ok(entries)
}

/// The queues of this namespace that are in the redrive policy of a subscription, in any account.
pub(crate) async fn dead_letter_queues(
    call: &Call,
    viewer: &Viewer,
    selection: Selection<'_>,
) -> Result<Vec<Entry>, ObjectError> {
    let mut topics_by_queue: BTreeMap<String, BTreeSet<String>> = BTreeMap::new();
    for namespace in call.state.settings.accounts.namespaces() {
        let store = Store::new(call.state.callers.own().in_namespace(namespace), &call.state.features);
        for one in store.records_with_prefix("").await? {
            let Some(queue) = local_name(call, one.dead_letter_queue().ok().flatten()) else { continue };
            if viewer.allows(AccessAction::Observe, &queue) && selection.name.is_none_or(|name| name == queue)
            {
                let is_visible = call.may(AccessAction::Observe, &store.0, &one.topic);
                let topic = one.topic_arn.rsplit(':').next().filter(|_| is_visible);
                topics_by_queue.entry(queue).or_default().extend(topic.map(str::to_owned));
            }
        }
    }
    let entries = topics_by_queue.into_iter().map(|(queue, topics)| {
        let object = Object::new(viewer.id(DEAD_LETTER_QUEUE, &queue))
            .with_field("sources", Vec::from_iter(topics).join(", "))
            .with_stored(Stored::Queue(queue));
        Entry::new(object, FileForm::Native)
    });
    Ok(entries.collect())
}

/// What follows the topic in its name: a queue of the same account, an ARN, or a URL.
pub(super) fn label(call: &Call, subscription: &Subscription) -> String {
    local_name(call, subscription.queue()).unwrap_or_else(|| without_password(&subscription.endpoint))
}

/// The [`label`] for observers. Two URLs may differ only in a token, so the backlog's name tells them apart.
fn masked_label(call: &Call, subscription: &Subscription) -> String {
    let label = label(call, subscription);
    let masked = mask_url(&label);
    if masked == label { label } else { format!("{masked}#{}", subscription.backlog_parts().1) }
}

/// `apply` asks for each subscription of a topic, so a label that leads to its record spares the list.
async fn candidates(
    call: &Call,
    topic: &TopicAddress,
    label: Option<&str>,
) -> Result<Vec<Subscription>, ApiError> {
    let is_plain = |label: &&str| {
        let may_be_backlog =
            label.bytes().rev().take_while(u8::is_ascii_hexdigit).count() >= SHORT_NAME_CHARS;
        !may_be_backlog && !has_mask(label) && !label.contains('@') && !label.starts_with("arn:")
    };
    let Some(label) = label.filter(is_plain) else { return all(call, topic).await };
    let identity = if label.contains(':') { label } else { &queue_identity(topic.client.namespace(), label) };
    let store = Store::of(call, topic);
    match store.get_record(&topic.name, &key_of(identity)).await? {
        Some(found) if store.has_backlog(&found).await? => Ok(vec![found]),
        _ => bindings::list(call, topic).await,
    }
}

/// Why messages do not reach the endpoint. SNS has no attribute for that.
async fn obstacle(call: &Call, subscription: &Subscription) -> Result<Option<String>, ObjectError> {
    let state = &call.state;
    if let Some(Arn { account, resource, .. }) = subscription.queue() {
        let Some(namespace) = state.settings.namespace(&account) else {
            return Ok(Some(format!("gateway.sqs.accounts lacks {account}")));
        };
        let admin = state.callers.own().in_namespace(namespace).admin();
        if unless_missing(admin.kind_of(&resource).await)?.is_none() {
            return Ok(Some(format!("the queue {resource} does not exist")));
        }
    } else if subscription.protocol != Protocol::Sqs
        && state.sns.poster.pusher().endpoint(&subscription.endpoint).is_err()
    {
        return Ok(Some(format!("its host is not in {HTTP_HOSTS_KEY}")));
    }
    Ok(state.sns.failures.read().await?.get(&subscription.id).cloned())
}

/// The subscriber, if it could not subscribe now, and may still get the messages.
fn revoked_author<'a>(call: &Call, topic: &TopicAddress, subscription: &'a Subscription) -> Option<&'a str> {
    let directory = call.state.callers.directory();
    let has_rules = directory.is_proof_required() && directory.is_current();
    let author = subscription.subscriber.as_deref().filter(|_| has_rules)?;
    let may_read = |namespace: &str, name: &str, other: AccessAction| {
        [AccessAction::Receive, AccessAction::Manage, other]
            .into_iter()
            .any(|action| directory.allows(author, action, Resource::Name { namespace, name }, None))
    };
    let reaches_author = subscription.queue().is_none_or(|queue| {
        let namespace = call.state.settings.namespace(&queue.account);
        namespace.is_some_and(|namespace| may_read(namespace, &queue.resource, AccessAction::Browse))
    });
    (reaches_author && !may_read(topic.client.namespace(), &topic.name, AccessAction::Subscribe))
        .then_some(author)
}

fn local_name(call: &Call, queue: Option<Arn>) -> Option<String> {
    let is_here = |arn: &Arn| call.state.settings.namespace(&arn.account) == Some(call.client.namespace());
    queue.filter(is_here).map(|arn| arn.resource)
}

fn entry(call: &Call, viewer: &Viewer, topic: &Arn, subscription: &Subscription, label: String) -> Entry {
    let id = viewer.id(SUBSCRIPTION, &format!("{}/{label}", topic.resource));
    let parent = viewer.id(TOPIC, &topic.resource);
    let local = |queue| local_name(call, queue).map(|name| Value::Stored(Stored::Queue(name)));
    let endpoint = local(subscription.queue()).unwrap_or_else(|| label.into());
    let object = Object::new(id)
        .with_alias(format!("{topic}:{}", subscription.id))
        .with_parent(parent.clone())
        .with_stored(Stored::Subscription(subscription.backlog()))
        .with_field("endpoint", endpoint.clone())
        .with_field("state", if subscription.is_pending { "pending confirmation" } else { "confirmed" });
    let mut entry = Entry::new(object, FileForm::Definition);
    entry.edges.push(Edge::new(parent, endpoint, subscription.attribute(FILTER_POLICY)));
    let dead_letters = local(subscription.dead_letter_queue().ok().flatten());
    entry.facts.extend(dead_letters.map(|queue| Field::new("dead_letter_queue", queue)));
    entry.spec = spec(call, topic, subscription);
    if subscription.is_binding {
        entry.file_form = FileForm::Native;
    } else if without_password(&subscription.endpoint) != subscription.endpoint {
        entry.file_form = FileForm::Omitted;
        entry.left_out = Some("its URL has a password");
    } else if subscription.protocol != Protocol::Sqs {
        entry.left_out = Some("only its confirmation: another cluster asks the endpoint again");
    }
    entry
}
