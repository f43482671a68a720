//! `Publish`: all messages of a request are stored, in order, or none.

use phalanx_client::{AccessAction, Error};
use phalanx_gateway::Resource;
use phalanx_gateway::publish::SendRequest;
use prost::Message as _;
use tonic::Status;

use crate::errors::{OrStatus as _, status_of};
use crate::names::TopicName;
use crate::topics::{self, Topic};
use crate::{Call, api, message, schemas};

const MESSAGES_MAX: usize = 1000;
/// Some clients take the documented 10 MB for this much.
const REQUEST_BYTES_MAX: usize = 10 * 1024 * 1024;

pub(crate) async fn publish(
    call: &Call,
    mut request: api::PublishRequest,
) -> Result<api::PublishResponse, Status> {
    let name = TopicName::parse(&request.topic)?;
    let client = call.client(&name.project)?;
    call.require(AccessAction::Send, Resource::Name { namespace: client.namespace(), name: &name.id })?;
    check_limits(&request).map_err(Status::invalid_argument)?;
    let mut topic = topics::lookup(call, &name).await?;
    if let Err(refusal) = check_schema(call, &topic, &mut request.messages).await {
        // Another gateway may just have changed the topic so that these messages fit.
        let cached = std::mem::replace(&mut topic, topics::lookup_fresh(call, &name).await?);
        if topic.resource == cached.resource && topic.schema_uid == cached.schema_uid {
            return Err(refusal);
        }
        check_schema(call, &topic, &mut request.messages).await?;
    }
    let ids = call.state.message_ids.ids(topic.uid).await.or_status()?;
    let messages: Vec<_> = request.messages.into_iter().map(message::to_native).collect();
    let send = SendRequest::new(&client, call.caller.name.as_deref(), &topic.queue);
    let receipt = call.state.publisher.send(send, messages).await;
    let receipt = receipt.map_err(|error| refusal_of(error, &name))?;
    // The topic may have been created again since it was cached.
    let uid = receipt.queue_uid.unwrap_or(topic.uid);
    let message_ids = receipt.sent.iter().map(|sent| ids.number_of(uid, sent.sequence).to_string());
    Ok(api::PublishResponse { message_ids: message_ids.collect() })
}

fn refusal_of(error: Error, topic: &TopicName) -> Status {
    match error {
        // It names no holder, because a publisher need not be allowed to see the subscriptions.
        Error::QueueFull { .. } => Status::resource_exhausted(format!(
            "{error}. Snapshots and idle subscriptions of any project hold messages too: \
             `phalanx topic info` shows which."
        )),
        _ if error.is_queue_missing() => topic.not_found(),
        _ => status_of(error),
    }
}

fn check_limits(request: &api::PublishRequest) -> Result<(), String> {
    let count = request.messages.len();
    if !(1..=MESSAGES_MAX).contains(&count) {
        return Err(format!("The request has {count} messages, not 1 to {MESSAGES_MAX}."));
    }
    let bytes = request.encoded_len();
    if bytes > REQUEST_BYTES_MAX {
        return Err(format!("The request has {bytes} bytes, at most {REQUEST_BYTES_MAX}."));
    }
    request.messages.iter().enumerate().try_for_each(|(position, message)| {
        message::check(message).map_err(|fault| format!("messages[{position}] has {fault}."))
    })
}

async fn check_schema(call: &Call, topic: &Topic, messages: &mut [api::PubsubMessage]) -> Result<(), Status> {
    match &topic.resource.schema_settings {
        Some(settings) => schemas::check_messages(call, settings, &topic.schema_uid, messages).await,
        None => Ok(()),
    }
}
