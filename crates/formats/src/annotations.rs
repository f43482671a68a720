//! The serialized form of annotations in files and JSON.

use std::collections::BTreeMap;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use phalanx_client::Annotations;
use serde::de::Error as _;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

/// Suffix of the keys whose values are Base64-encoded.
const BASE64_SUFFIX: &str = "_base64";

/// Annotations in JSON and in files. A UTF-8 value is written as a string. Any other value is Base64-encoded,
/// and its key gets the suffix `_base64`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct DeclaredAnnotations(pub Annotations);

impl DeclaredAnnotations {
    /// Wraps the annotations of an existing resource; `None` if it has none.
    pub fn of(annotations: &Annotations) -> Option<Self> {
        (!annotations.is_empty()).then(|| Self(annotations.clone()))
    }
}

impl Serialize for DeclaredAnnotations {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_map(self.0.iter().map(|(key, value)| match std::str::from_utf8(value) {
            // A key that itself has the suffix must be encoded too, or its value would be decoded on reading.
            Ok(text) if !key.ends_with(BASE64_SUFFIX) => (key.clone(), text.to_owned()),
            _ => (format!("{key}{BASE64_SUFFIX}"), STANDARD.encode(value)),
        }))
    }
}

impl<'de> Deserialize<'de> for DeclaredAnnotations {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let mut annotations = Annotations::new();
        for (key, text) in BTreeMap::<String, String>::deserialize(deserializer)? {
            let (key, value) = match key.strip_suffix(BASE64_SUFFIX) {
                Some(plain) => {
                    let value =
                        STANDARD.decode(text).map_err(|error| D::Error::custom(format!("{key}: {error}")))?;
                    (plain.to_owned(), value)
                }
                None => (key, text.into_bytes()),
            };
            if annotations.insert(key.clone(), value.into()).is_some() {
                return Err(D::Error::custom(format!("it has both {key} and {key}{BASE64_SUFFIX}")));
            }
        }
        Ok(Self(annotations))
    }
}
