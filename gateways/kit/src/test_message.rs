//! The action `send`: an operator sends one message to an object, as a client of its protocol would.

use phalanx_objects::{Action, Input, Inputs, ObjectError};

/// The name of the action.
pub const SEND: &str = "send";
/// The input that has the body. It may have several lines.
pub const BODY: &str = "body";
const KEY: &str = "key";
const HEADERS: &str = "headers";

/// What an operator has typed.
#[derive(Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct TestMessage {
    /// The message body.
    pub body: String,
    /// What orders it in its protocol, such as a session id.
    pub key: Option<String>,
    /// Names and values, in their order.
    pub headers: Vec<(String, String)>,
}

/// The action with no input but the body.
#[must_use]
pub fn plain_action() -> Action {
    Action::new(SEND, "Send a message").with_change(true).with_input(Input::new(BODY, "Body"))
}

/// The action whose inputs are a [`TestMessage`]. The titles are the protocol's words for them.
#[must_use]
pub fn action(key_title: Option<&str>, headers_title: &str) -> Action {
    let mut action = plain_action();
    action.inputs.extend(key_title.map(|title| Input::new(KEY, title)));
    action.with_input(Input::new(HEADERS, headers_title).with_hint("Strings, such as region=eu, plan=free"))
}

impl TestMessage {
    /// Reads the inputs of `action`.
    ///
    /// # Errors
    /// [`ObjectError::Invalid`] for malformed headers, and for an input that the action does not have.
    pub fn read(action: &Action, inputs: &Inputs) -> Result<Self, ObjectError> {
        if let Some(key) = inputs.keys().find(|key| action.inputs.iter().all(|input| input.key != **key)) {
            return Err(ObjectError::Invalid(format!("{SEND} takes no {key:?} here")));
        }
        let text = |key: &str| inputs.get(key).filter(|text| !text.is_empty()).cloned();
        let headers = read_headers(text(HEADERS).unwrap_or_default().trim()).ok_or_else(|| {
            let why = "write headers as name=value with commas between, or as a JSON object of strings";
            ObjectError::Invalid(why.to_owned())
        })?;
        Ok(Self { body: text(BODY).unwrap_or_default(), key: text(KEY), headers })
    }
}

fn read_headers(text: &str) -> Option<Vec<(String, String)>> {
    if text.starts_with('{') {
        let members: std::collections::BTreeMap<String, String> = serde_json::from_str(text).ok()?;
        return Some(members.into_iter().collect());
    }
    let mut headers = Vec::new();
    for pair in text.split(',').map(str::trim).filter(|pair| !pair.is_empty()) {
        let (name, value) = pair.split_once('=').filter(|(name, _)| !name.is_empty())?;
        headers.push((name.trim().to_owned(), value.trim().to_owned()));
    }
    Some(headers)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_input_is_ignored() {
        let read = |key: &str, text: &str| {
            TestMessage::read(&action(None, "Headers"), &Inputs::from([(key.to_owned(), text.to_owned())]))
        };
        for text in ["a = b=c,", r#"{"a": "b=c"}"#] {
            assert_eq!(read(HEADERS, text).unwrap().headers, [("a".to_owned(), "b=c".to_owned())]);
        }
        for (key, text) in [(KEY, "k"), (HEADERS, "a=1,b"), (HEADERS, "=1"), (HEADERS, r#"{"a": 1}"#)] {
            assert!(read(key, text).is_err(), "{key}={text}");
        }
    }
}
