//! How annotations are written to files.

use std::collections::BTreeMap;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use phalanx_client::Annotations;
use serde::de::Error as _;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

/// Ending of the keys of values that are not text.
const BASE64_SUFFIX: &str = "_base64";

/// Annotations in JSON and in files. Text has its key; other bytes are Base64 under the key with
/// `_base64` at its end.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct DeclaredAnnotations(pub Annotations);

impl DeclaredAnnotations {
    /// The annotations of something that a cluster has; `None` if there are none.
    pub fn of(annotations: &Annotations) -> Option<Self> {
        (!annotations.is_empty()).then(|| Self(annotations.clone()))
    }
}

impl Serialize for DeclaredAnnotations {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_map(self.0.iter().map(|(key, value)| match std::str::from_utf8(value) {
            // A key that ends like that itself would be read as one of Base64.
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
