//! Derives the deduplication id of a forwarded message from the headers that `forward_dedup_by` names.
//!
//! The format must never change: clients that send to the target directly build the same id, and its hash is
//! stored.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use phalanx_proto::v1;
use sha2::{Digest as _, Sha256};

/// Maximum length of an id. A longer one is replaced by its hash, because no sender could set it.
const PLAIN_ID_BYTES_MAX: usize = 256;

/// Returns the value of the first header in the comma-separated list `dedup_by`, or `None` if that is
/// missing, empty or not UTF-8.
///
/// If the list has further headers, the id is `LENGTH:SCOPE` followed by that value. SCOPE is the value of
/// the first further header that the message has, and LENGTH is its length.
pub(super) fn forwarded_id(message: &v1::Message, dedup_by: &str) -> Option<String> {
    let text = |name: &str| std::str::from_utf8(message.headers.get(name.trim())?).ok();
    let (id_header, key_headers) = dedup_by.split_once(',').unwrap_or((dedup_by, ""));
    let mut id = text(id_header).filter(|id| !id.is_empty())?.to_owned();
    if !key_headers.is_empty() {
        let key = key_headers.split(',').find_map(text).unwrap_or_default();
        id = format!("{}:{key}{id}", key.len());
    }
    Some(if id.len() <= PLAIN_ID_BYTES_MAX { id } else { STANDARD.encode(Sha256::digest(id)) })
}
