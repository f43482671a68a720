//! `TagQueue`, `UntagQueue` and `ListQueueTags`.

use std::collections::BTreeMap;

use phalanx_client::Annotations;
use serde_json::json;

use crate::call::{Answer, Call};
use crate::queue::store;
use crate::wire::Input;
use crate::wire::errors::{ApiError, ErrorType, INVALID_PARAMETER_VALUE};
use crate::wire::input::missing;

/// Begins the annotation of a tag.
pub(crate) const ANNOTATION: &str = "sqs.tag.";
/// Tags of one queue.
const TAGS_MAX: usize = 50;
/// Key of a tag, characters.
const KEY_CHARS_MAX: usize = 128;
/// Value of a tag, characters.
const VALUE_CHARS_MAX: usize = 256;

pub(super) async fn tag(call: &Call, mut input: Input) -> Result<Answer, ApiError> {
    let address = call.queue_address(&mut input).await?;
    let tags = input.text_map("Tags")?;
    if tags.is_empty() {
        return Err(missing("Tags"));
    }
    let change = |_: &mut _, annotations: &mut Annotations| add(tags.clone(), annotations);
    store::update(&address.client, &call.state.features, &address.name, change).await?;
    Ok(Answer::default())
}

pub(super) async fn untag(call: &Call, mut input: Input) -> Result<Answer, ApiError> {
    let address = call.queue_address(&mut input).await?;
    let keys = input.texts("TagKeys")?;
    if keys.is_empty() {
        return Err(missing("TagKeys"));
    }
    let change = |_: &mut _, annotations: &mut Annotations| {
        remove(&keys, annotations);
        Ok(())
    };
    store::update(&address.client, &call.state.features, &address.name, change).await?;
    Ok(Answer::default())
}

pub(super) async fn list(call: &Call, mut input: Input) -> Result<Answer, ApiError> {
    let address = call.queue_address(&mut input).await?;
    let stored = store::find(&address.client, &address.name).await?;
    Ok(json!({ "Tags": read(&stored.info.queue.annotations) }).into())
}

/// The tags among the annotations of a queue or topic.
pub(crate) fn read(annotations: &Annotations) -> BTreeMap<&str, String> {
    let tags = annotations.iter().filter_map(|(key, value)| {
        Some((key.strip_prefix(ANNOTATION)?, String::from_utf8_lossy(value).into_owned()))
    });
    tags.collect()
}

/// Adds tags, or replaces those with the same keys.
///
/// # Errors
/// If there are too many, or one is too long.
pub(crate) fn add(tags: BTreeMap<String, String>, annotations: &mut Annotations) -> Result<(), ApiError> {
    add_with(tags, annotations, INVALID_PARAMETER_VALUE)
}

/// Adds tags for a service that has an error of its own for too many.
pub(crate) fn add_with(
    tags: BTreeMap<String, String>,
    annotations: &mut Annotations,
    too_many: ErrorType,
) -> Result<(), ApiError> {
    for (key, value) in tags {
        if key.is_empty() || key.chars().count() > KEY_CHARS_MAX || value.chars().count() > VALUE_CHARS_MAX {
            return Err(INVALID_PARAMETER_VALUE.with(format!(
                "The tag {key:?} is not valid: a key has 1 to {KEY_CHARS_MAX} characters, a value at most \
                 {VALUE_CHARS_MAX}."
            )));
        }
        annotations.insert(format!("{ANNOTATION}{key}"), value.into());
    }
    if read(annotations).len() > TAGS_MAX {
        return Err(too_many.with(format!("Too many tags: at most {TAGS_MAX} are allowed.")));
    }
    Ok(())
}

/// Removes the tags with these keys, as far as they are there.
pub(crate) fn remove(keys: &[String], annotations: &mut Annotations) {
    keys.iter().for_each(|key| drop(annotations.remove(&format!("{ANNOTATION}{key}"))));
}
