//! Deduplication ids, which count in the whole queue or topic, or in one message group.

use phalanx_client::Message;
use phalanx_client::headers::deduplication::ALIAS;

use super::headers::DEDUPLICATION_ID;
use crate::auth::sigv4::sha256_hex;

const ALIAS_DIGITS: usize = 32;

/// `by_group` is the message group if ids count in their group only.
pub(crate) fn set_id(message: &mut Message, id: String, by_group: Option<&str>) {
    message.deduplication_id = match by_group {
        None => id,
        Some(group) => {
            let hash = id_in_group(&id, group);
            message.headers.insert(DEDUPLICATION_ID.to_owned(), id.into());
            hash
        }
    };
}

/// Names the id that the other scope gives the message, so that a duplicate is found across a change of the
/// scope. Every message needs it, because this node may not know of a change yet.
pub(crate) fn add_alias(message: &mut Message) {
    let mut alias = match message.headers.get(DEDUPLICATION_ID) {
        Some(given) => sha256_hex(given),
        None => {
            let group = String::from_utf8_lossy(&message.group);
            sha256_hex(id_in_group(&message.deduplication_id, &group).as_bytes())
        }
    };
    alias.truncate(ALIAS_DIGITS);
    message.headers.insert(ALIAS.to_owned(), alias.into());
}

fn id_in_group(id: &str, group: &str) -> String {
    sha256_hex(format!("{}:{group}{id}", group.len()).as_bytes())
}
