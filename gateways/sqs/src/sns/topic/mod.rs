//! The actions on topics.

mod archive;
pub(crate) mod attributes;
pub(super) mod cache;
pub(super) mod namesake;
pub(crate) mod naming;
pub(crate) mod object;
pub(super) mod permissions;

use std::collections::BTreeMap;

use phalanx_client::{AccessAction, Annotations, Error, Topic, TopicSettings};
use serde_json::{Value, json};

use self::naming::{PLAIN_NAME_BYTES_MAX, TOPIC_SUFFIX};
use super::errors::{invalid, no_topic, topic_error};
use super::subscription::store::Store;
use super::{
    AttributeTexts, TopicAddress, read_attributes, read_new_attribute, stored_address, subscription,
    topic_address, write_attributes,
};
use crate::actions::tags;
use crate::call::{Answer, Call};
use crate::config::is_region;
use crate::declarations;
use crate::queue::name;
use crate::region::naming::{plain, region_in};
use crate::region::{self, RegionalName, Service};
use crate::sns::upgrade::bindings;
use crate::wire::errors::{INVALID_STATE, TAG_LIMIT_EXCEEDED, TOPIC_NOT_FOUND};
use crate::wire::{ApiError, Input};

/// Name of a topic, characters.
const NAME_CHARS_MAX: usize = 256;
/// Has the name of a topic whose name in Phalanx is shortened.
const NAME_ANNOTATION: &str = "sns.name";

/// If the topic exists, only what the caller gives is compared. That needs no right to manage it.
pub(super) async fn create(call: &Call, mut input: Input) -> Result<Answer, ApiError> {
    let topic_name = input.text("Name")?.unwrap_or_default();
    if region_in(&topic_name).is_some() {
        return Err(invalid("Topic Name"));
    }
    let mut annotations = new_annotations(&topic_name, input.text_map("Attributes")?)?;
    tags::add_with(read_tags(&mut input)?, &mut annotations, TAG_LIMIT_EXCEEDED)?;
    let address = call.address(&call.account, &topic_name).map_err(|_| no_topic())?;
    let location = RegionalName::new(call, Service::Sns, &address).reserve().await.map_err(topic_error)?;
    check_qualified_length(&location.name)?;
    location.mark(&mut annotations);
    let arn = call.arn("sns", &call.account, &location.name);
    let mut topic = stored_address(call, address.client, arn).await?;
    topic.arn = region::owned_arn(topic.arn, &annotations);
    namesake::mark(call, &topic, &mut annotations);
    let found = find_or_create(&topic, &annotations).await.map_err(topic_error)?;
    let lacks_archive = archive::has_policy(&annotations) && !archive::is_active(&found);
    let stored = found.annotations;
    call.state.sns.topics.forget(&topic);
    if !attributes::has_all(read_attributes(&stored), &read_attributes(&annotations), &topic.arn) {
        return Err(invalid("Attributes Reason: Topic already exists with different attributes"));
    }
    let stored_tags = tags::read(&stored);
    if tags::read(&annotations).iter().any(|(key, value)| stored_tags.get(key) != Some(value)) {
        return Err(invalid("Tags Reason: Topic already exists with different tags"));
    }
    // Version 0.1 has only stored the policy, and many programs set it with no other call than this one.
    if lacks_archive && call.may(AccessAction::Manage, &topic.client, &topic.name) {
        Box::pin(edit_with_settings(&topic, |annotations, settings| {
            archive::follow(&Annotations::new(), annotations, settings);
            Ok(())
        }))
        .await?;
    }
    if !call.is_account_uncertain
        && stored.contains_key(namesake::ASSUMED_ANNOTATION)
        && call.may(AccessAction::Manage, &topic.client, &topic.name)
    {
        Box::pin(namesake::confirm(call, &topic)).await;
    }
    Ok(json!({ "TopicArn": topic.arn.to_string() }).into())
}

/// Checks the name and the attributes of a new topic.
fn new_annotations(topic_name: &str, mut given: AttributeTexts) -> Result<Annotations, ApiError> {
    let is_fifo =
        given.remove(attributes::FIFO_TOPIC).is_some_and(|value| value.trim().eq_ignore_ascii_case("true"));
    let plain_name = plain(topic_name);
    let is_valid = name::has_valid_characters(&plain_name)
        && plain_name.len() <= NAME_CHARS_MAX
        && region_in(topic_name).is_none_or(is_region);
    if !is_valid || is_fifo != name::is_fifo(topic_name) {
        return Err(invalid("Topic Name"));
    }
    let wanted =
        attributes::check(given, is_fifo).map_err(|why| invalid(&format!("Attributes Reason: {why}")))?;
    let mut annotations = Annotations::new();
    write_attributes(&wanted, &mut annotations);
    check_qualified_length(topic_name)?;
    if topic_name.len() > PLAIN_NAME_BYTES_MAX {
        annotations.insert(NAME_ANNOTATION.to_owned(), topic_name.to_owned().into());
    }
    Ok(annotations)
}

/// A shortened name would lose its scope, and so escape the access rules for the plain name.
fn check_qualified_length(topic_name: &str) -> Result<(), ApiError> {
    if topic_name.len() > PLAIN_NAME_BYTES_MAX && region_in(topic_name).is_some() {
        return Err(invalid(&format!(
            "Topic Name Reason: With its region, {topic_name} has more than {PLAIN_NAME_BYTES_MAX} characters"
        )));
    }
    Ok(())
}

async fn find_or_create(topic: &TopicAddress, annotations: &Annotations) -> Result<Topic, Error> {
    let admin = topic.client.admin().declaring(declarations::topic());
    match admin.topic_info(&topic.name).await {
        Err(error) if error.is_queue_missing() => {}
        found => return Ok(found?.topic),
    }
    match admin
        .create_topic_with(&topic.name, archive::implied_settings(annotations), annotations.clone())
        .await
    {
        Err(Error::AlreadyExists { .. }) => Ok(admin.topic_info(&topic.name).await?.topic),
        created => created,
    }
}

pub(super) async fn delete(call: &Call, mut input: Input) -> Result<Answer, ApiError> {
    let topic = topic_address(call, &mut input, "TopicArn").await?;
    if name::is_fifo(&topic.arn.resource) && call.may(AccessAction::Manage, &topic.client, &topic.name) {
        match topic.client.admin().topic_info(&topic.name).await {
            Ok(info) if archive::is_active(&info.topic) => {
                return Err(INVALID_STATE.with("Invalid state: Cannot delete a topic with an ArchivePolicy"));
            }
            Err(error) if !error.is_queue_missing() => return Err(topic_error(error)),
            _ => {}
        }
    }
    delete_with_archive(call, topic).await
}

async fn delete_with_archive(call: &Call, topic: TopicAddress) -> Result<Answer, ApiError> {
    let store = Store::of(call, &topic);
    let mut subscriptions = store.list_records(&topic.name).await?;
    subscriptions.retain(|subscription| subscription.deleted_topic.is_none());
    if call.may(AccessAction::Manage, &topic.client, &topic.name) {
        for lagging in store.wait_for_relays(call, &subscriptions).await? {
            let topics = &call.state.sns.topics;
            let known = match topics.find(&call.state, topic.client.namespace(), &topic.name).await {
                Err(error) if error.is_queue_missing() => break,
                known => known?,
            };
            Box::pin(store.end_with_topic(lagging, known.delivery_attributes())).await?;
        }
        let saved = Box::pin(async {
            let ending = bindings::list(call, &topic).await?;
            store.save_backlogs(call, &topic, &ending).await
        });
        match saved.await {
            Err(error) if error.error == TOPIC_NOT_FOUND => {}
            outcome => outcome?,
        }
    }
    match topic.client.admin().delete_topic(&topic.name).await {
        // Deleting a topic that does not exist succeeds, as in SNS.
        Ok(()) | Err(Error::QueueNotFound { .. }) => {}
        Err(error) => return Err(topic_error(error)),
    }
    call.state.sns.topics.forget(&topic);
    region::forget(call, Service::Sns, &topic.client, &topic.arn.resource);
    store.delete_records(&subscriptions).await?;
    Ok(Answer::default())
}

/// All topics of the caller's account and region, by their names in Phalanx.
pub(super) async fn all(call: &Call) -> Result<Vec<TopicAddress>, ApiError> {
    let client = call.address(&call.account, "*")?.client;
    let mut addresses = Vec::new();
    for topic in client.admin().list_topics().await? {
        if let Some(stem) = topic.name.strip_suffix(TOPIC_SUFFIX) {
            let name = topic
                .annotations
                .get(NAME_ANNOTATION)
                .map_or(stem.into(), |name| String::from_utf8_lossy(name));
            if !name.is_empty() && region::is_listed(call, &name, &topic.annotations) {
                let arn = call.arn("sns", &call.account, &name);
                let mut address = stored_address(call, client.clone(), arn).await?;
                address.arn = region::owned_arn(address.arn, &topic.annotations);
                addresses.push(address);
            }
        }
    }
    addresses.sort_by(|one, other| one.name.cmp(&other.name));
    Ok(addresses)
}

pub(super) async fn get_attributes(call: &Call, mut input: Input) -> Result<Answer, ApiError> {
    let topic = topic_address(call, &mut input, "TopicArn").await?;
    let info = topic.client.admin().topic_info(&topic.name).await.map_err(topic_error)?;
    let subscriptions = subscription::all(call, &topic).await?;
    let pending_count = subscriptions.iter().filter(|subscription| subscription.is_pending).count();
    let mut attributes = attributes::with_defaults(read_attributes(&info.topic.annotations), &topic.arn);
    let known = [
        ("TopicArn", topic.arn.to_string()),
        ("Owner", topic.arn.account.clone()),
        ("SubscriptionsConfirmed", (subscriptions.len() - pending_count).to_string()),
        ("SubscriptionsPending", pending_count.to_string()),
        ("SubscriptionsDeleted", "0".to_owned()),
    ];
    attributes.extend(known.map(|(name, value)| (name.to_owned(), value)));
    Ok(json!({ "Attributes": attributes }).into())
}

pub(super) async fn set_attributes(call: &Call, mut input: Input) -> Result<Answer, ApiError> {
    let topic = topic_address(call, &mut input, "TopicArn").await?;
    let given = BTreeMap::from([read_new_attribute(&mut input)?]);
    let values = attributes::check(given, name::is_fifo(&topic.arn.resource)).map_err(|why| invalid(&why))?;
    let answer = edit_with_settings(&topic, |annotations, settings| {
        let before = annotations.clone();
        write_attributes(&values, annotations);
        if values.contains_key(archive::ARCHIVE_POLICY) {
            archive::follow(&before, annotations, settings);
        }
        Ok(())
    })
    .await;
    call.state.sns.topics.forget(&topic);
    answer
}

pub(super) async fn tag(call: &Call, mut input: Input) -> Result<Answer, ApiError> {
    let topic = topic_address(call, &mut input, "ResourceArn").await?;
    let tags = read_tags(&mut input)?;
    edit(&topic, |annotations| tags::add_with(tags, annotations, TAG_LIMIT_EXCEEDED)).await
}

pub(super) async fn untag(call: &Call, mut input: Input) -> Result<Answer, ApiError> {
    let topic = topic_address(call, &mut input, "ResourceArn").await?;
    let keys = input.texts("TagKeys")?;
    edit(&topic, |annotations| {
        tags::remove(&keys, annotations);
        Ok(())
    })
    .await
}

pub(super) async fn list_tags(call: &Call, mut input: Input) -> Result<Answer, ApiError> {
    let topic = topic_address(call, &mut input, "ResourceArn").await?;
    let info = topic.client.admin().topic_info(&topic.name).await.map_err(topic_error)?;
    let tags: Vec<Value> = tags::read(&info.topic.annotations)
        .into_iter()
        .map(|(key, value)| json!({ "Key": key, "Value": value }))
        .collect();
    Ok(json!({ "Tags": tags }).into())
}

/// Changes the annotations of a topic. After a concurrent change, the caller has to retry.
async fn edit(
    topic: &TopicAddress,
    change: impl FnOnce(&mut Annotations) -> Result<(), ApiError> + Send,
) -> Result<Answer, ApiError> {
    edit_with_settings(topic, |annotations, _| change(annotations)).await
}

async fn edit_with_settings(
    topic: &TopicAddress,
    change: impl FnOnce(&mut Annotations, &mut TopicSettings) -> Result<(), ApiError> + Send,
) -> Result<Answer, ApiError> {
    let admin = topic.client.admin();
    let info = admin.extended().topic_info(&topic.name).await.map_err(topic_error)?.topic();
    let mut annotations = info.annotations.clone();
    let mut settings = info.settings();
    change(&mut annotations, &mut settings)?;
    let update = admin.extended().update_topic(&topic.name, settings, Some(annotations), Some(info.version));
    update.await.map_err(topic_error)?;
    Ok(Answer::default())
}

fn read_tags(input: &mut Input) -> Result<BTreeMap<String, String>, ApiError> {
    let mut tags = BTreeMap::new();
    for mut tag in input.structures("Tags")? {
        if tags.insert(tag.required("Key")?, tag.text("Value")?.unwrap_or_default()).is_some() {
            return Err(invalid("Duplicated keys are not allowed."));
        }
    }
    Ok(tags)
}
