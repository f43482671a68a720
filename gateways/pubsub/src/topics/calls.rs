//! Creating, reading, changing and deleting topics.

use std::collections::BTreeMap;

use phalanx_client::{AccessAction, Annotations, Client, Error, ResourceKind, TopicSettings};
use phalanx_gateway::PART_MARK;
use tonic::{Code, Status};

use super::{Row, Topic, forget, read, retention, write};
use crate::declarations;
use crate::errors::OrStatus as _;
use crate::names::{self, TopicName};
use crate::resource::annotations::{self, Annotated as _, SCHEMA_UID};
use crate::resource::mask::Mask;
use crate::resource::page::Page;
use crate::resource::{check_access, retry_on_conflict, unless_missing, values};
use crate::{Call, api, fields, schemas};

/// Pub/Sub's largest request, with room for what a dead letter adds.
const BODY_BYTES_MAX: u64 = 10 * 1024 * 1024 + 256 * 1024;
/// The most that the engine allows. It also bounds what is retained, so a lower one would drop messages.
const LENGTH_MAX: u64 = 1_000_000_000;

pub(super) const MUTABLE: &[&str] = &[
    "labels",
    "message_storage_policy",
    "kms_key_name",
    "schema_settings",
    "message_retention_duration",
    "ingestion_data_source_settings",
    "message_transforms",
];

pub(crate) async fn create_topic(call: &Call, request: api::Topic) -> Result<api::Topic, Status> {
    let name = TopicName::parse(&request.name)?;
    check_access(call, AccessAction::Manage, &name.project, &name.id)?;
    let client = call.client(&name.project)?;
    let mut settings = new_settings(call);
    let mut annotations = Annotations::new();
    annotations::make_unique(&mut annotations, &client);
    apply(call, request, &Mask::of(MUTABLE), &mut settings, &mut annotations).await?;
    let admin = client.admin().declaring(declarations::topic());
    let created = admin.extended().create_topic(&name.id, "", settings.into(), annotations).await;
    forget(call, &name);
    if matches!(created, Err(Error::AlreadyExists { .. })) {
        return Err(name_is_taken(&client, &name).await);
    }
    Ok(Topic::new(&name, &created.or_status()?)?.resource)
}

pub(crate) async fn get_topic(call: &Call, request: api::GetTopicRequest) -> Result<api::Topic, Status> {
    let name = TopicName::parse(&request.topic)?;
    let row = read(&call.client(&name.project)?, &name).await?;
    describe(call, Topic::new(&name, &row)?).await
}

pub(crate) async fn list_topics(
    call: &Call,
    request: api::ListTopicsRequest,
) -> Result<api::ListTopicsResponse, Status> {
    let project = names::parse_project(&request.project)?;
    let admin = &call.client(project)?.admin();
    let fetch = |size, token: String| async move { admin.topics_page(size, &token).await };
    let show = |row: Row| {
        let is_shown = names::is_id(&row.name) && row.state != "deleting";
        is_shown.then(|| Topic::new(&TopicName::new(project, &row.name), &row))?.ok()
    };
    let (found, next_page_token) =
        Page::new(request.page_size, &request.page_token)?.fill(fetch, show).await?;
    let mut topics = Vec::new();
    for topic in found {
        topics.push(describe(call, topic).await?);
    }
    Ok(api::ListTopicsResponse { topics, next_page_token })
}

pub(crate) async fn update_topic(
    call: &Call,
    request: api::UpdateTopicRequest,
) -> Result<api::Topic, Status> {
    let wanted = request.topic.unwrap_or_default();
    let name = TopicName::parse(&wanted.name)?;
    let mask = Mask::new(request.update_mask, MUTABLE)?;
    check_access(call, AccessAction::Manage, &name.project, &name.id)?;
    let client = call.client(&name.project)?;
    let updated = retry_on_conflict(|| async {
        let mut row = read(&client, &name).await?;
        check_not_part(&row)?;
        let merged = mask.merge(&Topic::new(&name, &row)?.resource, &wanted)?;
        apply(call, merged, &mask, &mut row.base.settings, &mut row.base.annotations).await?;
        Ok(write(&client, &row).await?.map(|()| row))
    })
    .await;
    forget(call, &name);
    let topic = Topic::new(&name, &updated?)?;
    if mask.has("message_retention_duration") {
        retention::reconcile(call, &name).await?;
    }
    describe(call, topic).await
}

pub(crate) async fn delete_topic(call: &Call, request: api::DeleteTopicRequest) -> Result<(), Status> {
    let name = TopicName::parse(&request.topic)?;
    let client = call.client(&name.project)?;
    let admin = client.admin().only_uid(read_deletable(&client, &name).await?.uid);
    let deleted = admin.delete_topic(&name.id).await;
    forget(call, &name);
    unless_missing(deleted)?.ok_or_else(|| name.not_found())
}

pub(crate) async fn read_deletable(client: &Client, name: &TopicName) -> Result<Row, Status> {
    let row = read(client, name).await?;
    check_not_part(&row)?;
    let admin = client.admin().only_uid(row.uid);
    // In Pub/Sub, deleting a topic costs no subscriber its backlog.
    let subscriptions = admin.list_subscriptions(&name.id).await.or_status()?;
    let bindings = admin.list_bindings(&name.id).await.or_status()?;
    if let Some(attached) =
        subscriptions.first().map(|one| &one.name).or(bindings.first().map(|one| &one.name))
    {
        return Err(Status::failed_precondition(format!(
            "{}/{attached} was not made through Pub/Sub, and would lose its messages. Delete it first.",
            name.id
        )));
    }
    Ok(row)
}

pub(super) fn new_settings(call: &Call) -> TopicSettings {
    TopicSettings {
        body_bytes_max: Some(BODY_BYTES_MAX),
        length_max: Some(LENGTH_MAX),
        bytes_max: Some(call.state.settings.topic_bytes_max).filter(|bytes| *bytes != 0),
        ..TopicSettings::default()
    }
}

/// What needs no cluster.
pub(super) fn check(topic: &api::Topic, mask: &Mask) -> Result<(), Status> {
    values::check_labels(&topic.labels)?;
    fields::check_supported(&topic.to_dynamic())?;
    let duration = topic.message_retention_duration.filter(|_| mask.has("message_retention_duration"));
    values::check_duration("message_retention_duration", duration, values::RETENTION)
}

/// Programs publish after `ALREADY_EXISTS`, so only a topic that works is reported like that.
async fn name_is_taken(client: &Client, name: &TopicName) -> Status {
    if matches!(client.admin().kind_of(&name.id).await, Ok(ResourceKind::Queue)) {
        return Status::failed_precondition(format!("{} is the name of a queue.", name.id));
    }
    match read(client, name).await {
        Ok(_) => names::already_exists(&name.id),
        Err(status) if status.code() != Code::NotFound => status,
        Err(_) => Status::unavailable(format!("{name} is being deleted. Try again.")),
    }
}

/// Checks the fields that the mask names, and puts the topic into the engine's form.
async fn apply(
    call: &Call,
    mut topic: api::Topic,
    mask: &Mask,
    settings: &mut TopicSettings,
    annotations: &mut Annotations,
) -> Result<(), Status> {
    check(&topic, mask)?;
    if mask.has("message_retention_duration") {
        let duration = topic.message_retention_duration;
        // Subscriptions may need what is retained now, so only a reconciliation lowers it.
        retention::set(settings, annotations, values::to_setting(duration).max(settings.retain));
    }
    if mask.has("schema_settings") {
        topic.schema_settings.take_if(|schema| *schema == api::SchemaSettings::default());
        let schema_uid = match &mut topic.schema_settings {
            Some(schema) => schemas::bind(call, schema).await?,
            None => String::new(),
        };
        annotations::set_text(annotations, SCHEMA_UID, &schema_uid);
    }
    api::Topic { name: String::new(), state: 0, satisfies_pzs: false, tags: BTreeMap::new(), ..topic }
        .store(annotations)
}

async fn describe(call: &Call, mut topic: Topic) -> Result<api::Topic, Status> {
    if let Some(schema) = &mut topic.resource.schema_settings {
        schemas::describe(call, schema, &topic.schema_uid).await?;
    }
    Ok(topic.resource)
}

/// A partition of another protocol's topic has a valid id. Its gateway marks it with an annotation.
pub(crate) fn is_part(name: &str, annotations: &Annotations) -> bool {
    name.contains(PART_MARK) && annotations.keys().any(|key| !key.starts_with("pubsub."))
}

fn check_not_part(row: &Row) -> Result<(), Status> {
    if is_part(&row.name, &row.annotations) {
        let why =
            format!("{} is a part of another protocol's topic. Change it with that protocol.", row.name);
        return Err(Status::failed_precondition(why));
    }
    Ok(())
}
