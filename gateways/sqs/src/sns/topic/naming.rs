//! The name of a topic in Phalanx. A long one is shortened, to leave room for the names of subscriptions.

use phalanx_client::Error;
use phalanx_levels::Feature;

use crate::call::hashed_id;
use crate::gateway::State;

/// End of the names of topics in Phalanx. No queue of SQS can have such a name.
pub(crate) const TOPIC_SUFFIX: &str = ".topic";
/// The names of a topic and a subscription together, bytes.
pub(in crate::sns) const NAMES_BYTES_MAX: usize = 254;
/// The shortest name of a subscription, characters.
pub(in crate::sns) const SHORT_NAME_CHARS: usize = 8;
/// Longest name that is never shortened, bytes.
pub(super) const PLAIN_NAME_BYTES_MAX: usize = NAMES_BYTES_MAX - SHORT_NAME_CHARS - TOPIC_SUFFIX.len();
/// Longest name that version 0.1 takes, bytes. It shortens none.
const OLD_NAME_BYTES_MAX: usize = 255 - TOPIC_SUFFIX.len();
/// What stays of a long name before its hash, characters.
const SHORTENED_NAME_CHARS: usize = 100;

/// The name that the topic has, or would get.
pub(crate) async fn stored_name(state: &State, namespace: &str, name: &str) -> Result<String, Error> {
    let plain = format!("{name}{TOPIC_SUFFIX}");
    if name.len() <= PLAIN_NAME_BYTES_MAX {
        return Ok(plain);
    }
    let beginning: String = name.chars().take(SHORTENED_NAME_CHARS).collect();
    let shortened = format!("{beginning}.{}{TOPIC_SUFFIX}", hashed_id(&[name]));
    // Boxed, so that the futures of all other calls stay small.
    let is_plain = name.len() <= OLD_NAME_BYTES_MAX
        && Box::pin(has_old_name(state, namespace, &plain, &shortened)).await?;
    Ok(if is_plain { plain } else { shortened })
}

async fn has_old_name(state: &State, namespace: &str, plain: &str, shortened: &str) -> Result<bool, Error> {
    if !state.features.has(Feature::SnsRelays) {
        return Ok(true);
    }
    let topics = &state.sns.topics;
    // An old topic must not come from the cache: once it is deleted, its successor gets the shortened name.
    Ok(!exists(topics.find(state, namespace, shortened).await)?
        && exists(topics.find_current(state, namespace, plain).await)?)
}

pub(in crate::sns) fn exists<T>(found: Result<T, Error>) -> Result<bool, Error> {
    match found {
        Err(error) if error.is_queue_missing() => Ok(false),
        found => found.map(|_| true),
    }
}
