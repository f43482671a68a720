//! The style sheet, the scripts and the icon. Their URLs contain a hash, so browsers can cache them
//! indefinitely.

use std::sync::LazyLock;

use bytes::Bytes;
use http::header::{CACHE_CONTROL, CONTENT_TYPE};
use http::{HeaderValue, Response};

const SCRIPT: &str = "text/javascript; charset=utf-8";
/// Name, content type and content.
const FILES: [(&str, &str, &str); 5] = [
    ("console.css", "text/css; charset=utf-8", include_str!("../../assets/console.css")),
    ("live.js", SCRIPT, include_str!("../../assets/live.js")),
    ("keys.js", SCRIPT, include_str!("../../assets/keys.js")),
    ("forms.js", SCRIPT, include_str!("../../assets/forms.js")),
    ("icon.svg", "image/svg+xml", include_str!("../../assets/icon.svg")),
];

static HASH: LazyLock<u32> = LazyLock::new(|| crc32fast::hash(FILES.map(|file| file.2).concat().as_bytes()));

/// The relative address of a file.
pub fn address(name: &str) -> String {
    format!("{name}?v={:08x}", *HASH)
}

pub fn find(name: &str) -> Option<Response<Bytes>> {
    let (_, content_type, content) = FILES.into_iter().find(|file| file.0 == name)?;
    let mut response = Response::new(Bytes::from_static(content.as_bytes()));
    let headers = response.headers_mut();
    headers.insert(CONTENT_TYPE, HeaderValue::from_static(content_type));
    headers.insert(CACHE_CONTROL, HeaderValue::from_static("max-age=31536000, immutable"));
    Some(response)
}
