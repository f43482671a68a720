//! Lenient reading of the JSON objects that tools send: booleans and numbers may be strings, and an empty
//! object may be `[]`.

use serde_json::{Map, Value};

use super::reply::{ApiError, Result};
use crate::codec::{FieldTable, SHORT_STRING_BYTES_MAX};
use crate::topology::arguments;

#[derive(Clone, Default)]
pub(crate) struct Fields(pub(crate) Map<String, Value>);

impl Fields {
    pub(crate) fn parse(body: &[u8]) -> Result<Self> {
        let body = body.strip_prefix("\u{feff}".as_bytes()).unwrap_or(body).trim_ascii();
        if body.is_empty() {
            return Ok(Self::default());
        }
        let value = serde_json::from_slice(body)
            .map_err(|error| ApiError::bad_request(format!("not_json: {error}")))?;
        Self::of(value).ok_or_else(|| ApiError::bad_request("not_json: an object is expected"))
    }

    fn of(value: Value) -> Option<Self> {
        match value {
            Value::Object(members) => Some(Self(members)),
            Value::Array(items) if items.is_empty() => Some(Self::default()),
            _ => None,
        }
    }

    pub(crate) fn text(&self, name: &str) -> Result<Option<&str>> {
        self.read(name, "text", Value::as_str)
    }

    pub(crate) fn required(&self, name: &str) -> Result<&str> {
        self.text(name)?.ok_or_else(|| ApiError::bad_request(format!("'{name}' is missing")))
    }

    pub(crate) fn flag(&self, name: &str) -> Result<Option<bool>> {
        self.read(name, "true or false", |value| {
            value.as_bool().or_else(|| value.as_str()?.to_lowercase().parse().ok())
        })
    }

    pub(crate) fn number<T: TryFrom<i64>>(&self, name: &str) -> Result<Option<T>> {
        self.read(name, "a whole number within its range", |value| {
            value.as_i64().or_else(|| value.as_str()?.parse().ok())?.try_into().ok()
        })
    }

    pub(crate) fn object(&self, name: &str) -> Result<Self> {
        Ok(self.read(name, "an object", |value| Self::of(value.clone()))?.unwrap_or_default())
    }

    /// Takes a list out, which may be too large to copy.
    pub(crate) fn take_objects(&mut self, name: &str) -> Result<Vec<Self>> {
        let objects = match self.0.remove(name) {
            None | Some(Value::Null) => Some(Vec::new()),
            Some(Value::Array(items)) => items.into_iter().map(Self::of).collect(),
            Some(_) => None,
        };
        objects.ok_or_else(|| ApiError::bad_request(format!("'{name}' must be a list of objects")))
    }

    pub(crate) fn table(&self, name: &str) -> Result<FieldTable> {
        self.read(name, "an object with names of at most 255 bytes", |value| {
            has_short_names(value).then_some(())
        })?;
        Ok(arguments::to_table(&self.object(name)?.0))
    }

    pub(crate) fn texts(&self, name: &str) -> Result<Option<Vec<&str>>> {
        self.read(name, "a list of texts", |value| value.as_array()?.iter().map(Value::as_str).collect())
    }

    /// A list, or text with commas.
    pub(crate) fn tags(&self) -> Result<Vec<String>> {
        let tags: Option<Vec<&str>> = self.read("tags", "text or a list of texts", |value| match value {
            Value::String(text) => Some(text.split(',').collect()),
            other => other.as_array()?.iter().map(Value::as_str).collect(),
        })?;
        Ok(tags
            .into_iter()
            .flatten()
            .map(|tag| tag.trim().to_owned())
            .filter(|tag| !tag.is_empty())
            .collect())
    }

    fn read<'a, T>(
        &'a self,
        name: &str,
        expected: &str,
        convert: impl Fn(&'a Value) -> Option<T>,
    ) -> Result<Option<T>> {
        let wrong = || ApiError::bad_request(format!("'{name}' must be {expected}"));
        self.0
            .get(name)
            .filter(|value| !value.is_null())
            .map(|value| convert(value).ok_or_else(wrong))
            .transpose()
    }
}

/// Returns an upper bound of the number of values in a JSON document.
pub(crate) fn count_values(text: &[u8]) -> usize {
    let mut bytes = text.iter();
    let mut is_quoted = false;
    let mut count = 0;
    while let Some(byte) = bytes.next() {
        match byte {
            b'\\' => _ = bytes.next(),
            b'"' => is_quoted = !is_quoted,
            b'{' | b'[' | b',' if !is_quoted => count += 1,
            _ => {}
        }
    }
    count
}

fn has_short_names(value: &Value) -> bool {
    match value {
        Value::Object(members) => {
            members.iter().all(|(name, value)| name.len() <= SHORT_STRING_BYTES_MAX && has_short_names(value))
        }
        Value::Array(items) => items.iter().all(has_short_names),
        _ => true,
    }
}

/// The members of both objects.
pub(crate) fn merged(mut first: Value, second: Value) -> Value {
    if let (Value::Object(members), Value::Object(more)) = (&mut first, second) {
        members.extend(more);
    }
    first
}
