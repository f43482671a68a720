//! Fields that have no engine setting are kept in annotations. The values are text, so that people can read
//! them in the console and in exports. Keys and values are a stored format: see `tests/stored/`.

use phalanx_client::{Annotations, Client};
use prost_reflect::{DeserializeOptions, DynamicMessage, MessageDescriptor};
use tonic::Status;

use crate::api;

/// A random id. The engine treats an identical creation as a success; with this id, only a retry is
/// identical.
pub(crate) const WRITE_ID: &str = "pubsub.write-id";
/// The id of a subscription or snapshot whose name was shortened.
pub(crate) const LONG_ID: &str = "pubsub.id";
/// Topic annotation: the `retain` that the gateway has set, ms. Any other value is an operator's.
pub(crate) const RETAIN_MS: &str = "pubsub.retain-ms";
/// Topic annotation: the uid that distinguishes its schema from a later one of the same name.
pub(crate) const SCHEMA_UID: &str = "pubsub.schema-uid";
/// Subscription annotation: the id of its push registration.
pub(crate) const PUSH_ID: &str = "pubsub.push-id";

/// A message of the API that is kept as JSON, in the form that REST has.
pub(crate) trait Annotated: prost::Message + Default {
    const KEY: &'static str;
    const TYPE: &'static str;

    fn descriptor() -> MessageDescriptor {
        api::pool().get_message_by_name(Self::TYPE).expect("the type is generated from the pool")
    }

    fn to_dynamic(&self) -> DynamicMessage {
        DynamicMessage::decode(Self::descriptor(), &*self.encode_to_vec()).expect("it has this descriptor")
    }

    /// An annotation that somebody has spoiled is an error: its defaults would switch off a schema or
    /// exactly-once delivery without a word.
    fn load(annotations: &Annotations) -> Result<Self, Status> {
        let Some(json) = annotations.get(Self::KEY) else { return Ok(Self::default()) };
        let message = from_json(Self::descriptor(), json).map_err(|error| {
            Status::failed_precondition(format!("The annotation {} is not valid: {error}", Self::KEY))
        })?;
        Ok(message.transcode_to().expect("it has this descriptor"))
    }

    fn store(&self, annotations: &mut Annotations) -> Result<(), Status> {
        set_text(annotations, Self::KEY, &to_json(&self.to_dynamic())?);
        Ok(())
    }
}

impl Annotated for api::Topic {
    const KEY: &'static str = "pubsub.topic";
    const TYPE: &'static str = "google.pubsub.v1.Topic";
}

impl Annotated for api::Subscription {
    const KEY: &'static str = "pubsub.subscription";
    const TYPE: &'static str = "google.pubsub.v1.Subscription";
}

impl Annotated for api::Snapshot {
    const KEY: &'static str = "pubsub.snapshot";
    const TYPE: &'static str = "google.pubsub.v1.Snapshot";
}

impl Annotated for api::iam::Policy {
    const KEY: &'static str = "pubsub.iam-policy";
    const TYPE: &'static str = "google.iam.v1.Policy";
}

pub(crate) fn text(annotations: &Annotations, key: &str) -> String {
    annotations.get(key).map(|value| String::from_utf8_lossy(value).into_owned()).unwrap_or_default()
}

/// An empty text removes the key.
pub(crate) fn set_text(annotations: &mut Annotations, key: &str, text: &str) {
    if text.is_empty() {
        annotations.remove(key);
    } else {
        annotations.insert(key.to_owned(), text.to_owned().into());
    }
}

/// Makes the annotations differ from all that were written before.
pub(crate) fn make_unique(annotations: &mut Annotations, client: &Client) {
    set_text(annotations, WRITE_ID, &client.random_id().to_string());
}

fn from_json(descriptor: MessageDescriptor, json: &[u8]) -> Result<DynamicMessage, serde_json::Error> {
    // A newer version may have written it.
    let options = DeserializeOptions::new().deny_unknown_fields(false);
    let value: serde_json::Value = serde_json::from_slice(json)?;
    DynamicMessage::deserialize_with_options(descriptor, value, &options)
}

fn to_json(message: &DynamicMessage) -> Result<String, Status> {
    let mut value =
        serde_json::to_value(message).map_err(|error| Status::invalid_argument(error.to_string()))?;
    value.sort_all_objects();
    Ok(value.to_string())
}
