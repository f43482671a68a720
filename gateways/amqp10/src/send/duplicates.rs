//! Duplicate detection as in ActiveMQ Artemis.

use phalanx_client::Message;
use phalanx_client::headers::deduplication::KEEP_RECENT;
use phalanx_levels::Feature;
use ring::digest::{Context, SHA256};

use crate::Scope;
use crate::nodes::Target;

const DUPLICATE_ID: &str = "_AMQ_DUPL_ID";

pub(super) fn set_id(scope: &Scope, target: &Target, message: &mut Message) {
    if let Some(id) = message.headers.get(DUPLICATE_ID).filter(|id| !id.is_empty())
        && !target.follows_rabbitmq()
        && scope.state.features.has(Feature::DedupOptions)
    {
        let topic = target.topic_string().unwrap_or_default();
        message.deduplication_id = hash(topic, id);
        message.headers.insert(KEEP_RECENT.to_owned(), topic.to_owned().into());
    }
}

/// An id counts for one address, and all topic strings share one topic. Stored.
fn hash(topic: &str, id: &[u8]) -> String {
    let mut context = Context::new(&SHA256);
    context.update(&(topic.len() as u64).to_be_bytes());
    context.update(topic.as_bytes());
    context.update(id);
    let bits = u128::from_be_bytes(*context.finish().as_ref().first_chunk().expect("a SHA-256 has 32 bytes"));
    format!("{bits:032x}")
}
