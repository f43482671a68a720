//! `CreateQueue`, `DeleteQueue`, `GetQueueUrl`, `ListQueues`, `PurgeQueue` and `ListDeadLetterSourceQueues`.

use std::collections::BTreeMap;

use phalanx_client::{Annotations, Error, Queue};
use phalanx_gateway::{LogLimit, is_name_of_topic};
use serde_json::json;

use super::attributes::check_dead_letter_queue;
use super::listing::{self, Page};
use super::tags;
use crate::call::{Answer, Call, QueueAddress};
use crate::queue::attributes::{self, AttributeValues};
use crate::queue::{StoredQueue, name, parts, store};
use crate::region::naming::plain;
use crate::region::{self, RegionalName, ResolvedName, Service};
use crate::wire::Input;
use crate::wire::errors::{ApiError, QUEUE_NAME_EXISTS};
use crate::wire::input::invalid_value;

/// Creates a queue. If it exists, only the attributes and tags that the caller gives are compared.
pub(super) async fn create(call: &Call, mut input: Input) -> Result<Answer, ApiError> {
    let queue_name = input.required("QueueName")?;
    name::check(&queue_name)?;
    let is_fifo = name::is_fifo(&queue_name);
    let given = input.text_map("Attributes")?;
    let says_fifo = given.get("FifoQueue").is_some_and(|value| value.trim().eq_ignore_ascii_case("true"));
    if says_fifo != is_fifo {
        let reason =
            "The name of a FIFO queue must end with .fifo, and it needs the attribute FifoQueue=true.";
        return Err(invalid_value("QueueName", &queue_name, reason));
    }
    let mut wanted = attributes::check(given, is_fifo)?;
    region::resolve_policy(call, wanted.get_mut("RedrivePolicy")).await?;
    let mut tags = input.text_map("tags")?;
    tags.extend(input.text_map("Tags")?);
    let address = call.address(&call.account, &queue_name)?;
    let location = RegionalName::new(call, Service::Sqs, &address).reserve().await?;
    Box::pin(find_or_create(call, &address, &location, &wanted, tags)).await?;
    Ok(json!({ "QueueUrl": call.queue_url(&address.account, &queue_name) }).into())
}

async fn find_or_create(
    call: &Call,
    address: &QueueAddress,
    location: &ResolvedName,
    wanted: &AttributeValues,
    tags: BTreeMap<String, String>,
) -> Result<(), ApiError> {
    let address = &QueueAddress { name: location.name.clone(), ..address.clone() };
    match store::find(&address.client, &address.name).await {
        Err(Error::QueueNotFound { .. }) => {}
        found => {
            let existing = found?;
            check_is_no_topic(address).await?;
            return check_same(call, address, &existing, wanted, &tags);
        }
    }
    check_dead_letter_queue(call, address, wanted).await?;
    let mut settings = attributes::new_settings(name::is_fifo(&address.name));
    let mut annotations = Annotations::new();
    attributes::apply(wanted, &mut settings, &mut annotations)?;
    tags::add(tags.clone(), &mut annotations)?;
    location.mark(&mut annotations);
    let count = parts::wanted(wanted);
    parts::check(wanted, count)?;
    match store::create(&address.client, &call.state.features, &address.name, settings, count, annotations)
        .await
    {
        // Somebody else has created it meanwhile.
        Err(Error::AlreadyExists { .. }) => {
            let existing = store::find(&address.client, &address.name).await?;
            check_is_no_topic(address).await?;
            check_same(call, address, &existing, wanted, &tags)?;
        }
        created => created?,
    }
    call.state.cache.forget(&address.client, &address.name);
    Ok(())
}

async fn check_is_no_topic(address: &QueueAddress) -> Result<(), ApiError> {
    if is_name_of_topic(&address.client.admin(), &address.name).await? {
        return Err(invalid_value("QueueName", &address.name, "A topic of another protocol has this name."));
    }
    Ok(())
}

fn check_same(
    call: &Call,
    address: &QueueAddress,
    existing: &StoredQueue,
    wanted: &AttributeValues,
    tags: &BTreeMap<String, String>,
) -> Result<(), ApiError> {
    static IGNORED: LogLimit = LogLimit::new();
    for (name, value) in wanted {
        crate::protections::warn_if_asked_for(name, value);
    }
    let now = attributes::read(existing, &call.arn("sqs", &address.account, &address.name));
    let exists =
        |with: &str| QUEUE_NAME_EXISTS.with(format!("A queue already exists with the same name and {with}"));
    let with_value = |name: &str| format!("a different value for attribute {name}");
    if let Some(name) = attributes::first_difference(&now, wanted) {
        return Err(exists(&with_value(name)));
    }
    let stored = tags::read(&existing.info.queue.annotations);
    let lacks_tag = tags.iter().any(|(key, value)| stored.get(key.as_str()) != Some(value));
    let lack = attributes::first_without_effect(existing, wanted).map(with_value);
    let Some(lack) = lack.or(lacks_tag.then(|| "different tags".to_owned())) else { return Ok(()) };
    // Releases have accepted this for the queues of their time.
    if !existing.is_recognised {
        return Err(exists(&lack));
    }
    if let Some(silent) = IGNORED.admit() {
        tracing::warn!(queue = address.name, silent, "CreateQueue has left an existing queue with {lack}");
    }
    Ok(())
}

pub(super) async fn delete(call: &Call, mut input: Input) -> Result<Answer, ApiError> {
    let address = call.named_queue(&mut input)?;
    // Not from the cache, because the read records whose name this is while the queue can still tell.
    let location = RegionalName::new(call, Service::Sqs, &address).resolve_current().await?;
    call.state.cache.forget(&address.client, &location.name);
    address.client.admin().delete_queue(&location.name).await?;
    region::forget(call, Service::Sqs, &address.client, &address.name);
    Ok(Answer::default())
}

pub(super) async fn get_url(call: &Call, mut input: Input) -> Result<Answer, ApiError> {
    let queue_name = input.required("QueueName")?;
    let account = input.text("QueueOwnerAWSAccountId")?.unwrap_or_else(|| call.account.clone());
    let address = call.address(&account, &queue_name)?;
    // Not from the cache: the queue may be gone.
    let own = RegionalName::new(call, Service::Sqs, &address).resolve_current().await?;
    store::find(&address.client, &own.name).await?;
    Ok(json!({ "QueueUrl": call.queue_url(&account, &queue_name) }).into())
}

pub(super) async fn list(call: &Call, mut input: Input) -> Result<Answer, ApiError> {
    let prefix = input.text("QueueNamePrefix")?.unwrap_or_default();
    let address = call.address(&call.account, "*")?;
    let page = Page::read(&mut input)?;
    let matches = |queue: &Queue| {
        plain(&queue.name).starts_with(&prefix) && region::is_listed(call, &queue.name, &queue.annotations)
    };
    let (names, next) = listing::list(&address.client, page, matches).await?;
    let urls: Vec<String> = names.iter().map(|name| call.queue_url(&address.account, &plain(name))).collect();
    Ok(json!({ "QueueUrls": urls, "NextToken": next }).into())
}

pub(super) async fn list_dead_letter_sources(call: &Call, mut input: Input) -> Result<Answer, ApiError> {
    let address = call.queue_address(&mut input).await?;
    call.find_queue(&address).await?;
    let page = Page::read(&mut input)?;
    let is_source = |queue: &Queue| {
        queue.settings.dead_letter.as_ref() == Some(&address.name)
            && region::is_listed(call, &queue.name, &queue.annotations)
    };
    let (names, next) = listing::list(&address.client, page, is_source).await?;
    let urls: Vec<String> = names.iter().map(|name| call.queue_url(&address.account, &plain(name))).collect();
    Ok(json!({ "queueUrls": urls, "NextToken": next }).into())
}

pub(super) async fn purge(call: &Call, mut input: Input) -> Result<Answer, ApiError> {
    let address = call.queue_address(&mut input).await?;
    // Deduplication ids stay, because SQS tracks them after their messages are deleted.
    address.client.admin().purge_queue(&address.name).await?;
    Ok(Answer::default())
}
