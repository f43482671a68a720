//! The annotation that lists the settings which a gateway has added to a queue of somebody else.
//!
//! The queue's owner need not know of them. So its creations and updates leave them alone, unless they send
//! this annotation back, which shows that they have read the queue.

/// The key of the annotation. Its value has the keys of the settings, with commas between them.
pub const ANNOTATION: &str = "phalanx.added-settings";

/// The keys of the settings that a value of the annotation lists.
pub fn keys(value: &[u8]) -> impl Iterator<Item = &str> {
    str::from_utf8(value).unwrap_or_default().split(',').filter(|key| !key.is_empty())
}
