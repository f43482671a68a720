//! Topics. Each is the topic of Phalanx that has its id as the name, whoever has created it.

mod calls;
pub(crate) mod object;
pub(crate) mod retention;

use std::sync::Arc;

pub(crate) use calls::{
    create_topic, delete_topic, get_topic, is_part, list_topics, read_deletable, update_topic,
};
use phalanx_client::{AccessAction, Client, Extended};
use tonic::Status;

use crate::lookups::REFRESH_WAIT;
use crate::names::TopicName;
use crate::resource::annotations::{self, Annotated as _, SCHEMA_UID};
use crate::resource::{check_access, unless_conflict, unless_missing};
use crate::{Call, api};

/// A topic as the catalog has it.
pub(crate) type Row = Extended<phalanx_client::Topic>;

/// What a publisher needs to know of a topic.
pub(crate) struct Topic {
    /// The topic's name in Phalanx.
    pub(crate) queue: String,
    pub(crate) uid: u64,
    pub(crate) schema_uid: String,
    pub(crate) resource: api::Topic,
}

impl Topic {
    fn new(name: &TopicName, row: &Row) -> Result<Self, Status> {
        let resource = api::Topic {
            name: name.to_string(),
            state: api::topic::State::Active.into(),
            message_retention_duration: retention::of_topic(row)?,
            ..api::Topic::load(&row.annotations)?
        };
        Ok(Self {
            queue: row.name.clone(),
            uid: row.uid,
            schema_uid: annotations::text(&row.annotations, SCHEMA_UID),
            resource,
        })
    }
}

/// The topic as it was a moment ago. A caller without permissions does not learn whether it exists.
pub(crate) async fn lookup(call: &Call, name: &TopicName) -> Result<Arc<Topic>, Status> {
    check_access(call, AccessAction::Observe, &name.project, &name.id)?;
    call.state.lookups.topics.get_or_stale(name, REFRESH_WAIT, || load(call, name)).await
}

pub(crate) async fn lookup_fresh(call: &Call, name: &TopicName) -> Result<Arc<Topic>, Status> {
    check_access(call, AccessAction::Observe, &name.project, &name.id)?;
    call.state.lookups.topics.get_fresh(name, || load(call, name)).await
}

/// Refuses a subscriber before the gateway raises the topic's retention for it.
pub(crate) fn check_may_subscribe(call: &Call, name: &TopicName) -> Result<(), Status> {
    check_access(call, AccessAction::Subscribe, &name.project, &name.id)
}

pub(crate) fn forget(call: &Call, name: &TopicName) {
    call.state.lookups.topics.forget(name);
}

pub(crate) async fn read(client: &Client, name: &TopicName) -> Result<Row, Status> {
    let info = unless_missing(client.admin().extended().topic_info(&name.id).await)?;
    info.map(|info| info.topic()).ok_or_else(|| name.not_found())
}

/// Writes the settings and annotations of a row back. `None`: it was changed or deleted since it was read.
pub(crate) async fn write(client: &Client, row: &Row) -> Result<Option<()>, Status> {
    let admin = client.admin().only_uid(row.uid);
    let annotations = Some(row.annotations.clone());
    let update = admin.extended().update_topic(&row.name, row.settings(), annotations, Some(row.version));
    unless_conflict(update.await.map(drop))
}

async fn load(call: &Call, name: &TopicName) -> Result<Arc<Topic>, Status> {
    Topic::new(name, &read(&call.own_client(&name.project)?, name).await?).map(Arc::new)
}
