//! Filter policies: which messages a subscription gets. Pure.
//!
//! A policy is kept as alternatives, one for each way through its `$or`s. An alternative names fields, and
//! for each field conditions of which one must hold for one of its values.

mod body;
mod condition;
mod parse;
#[cfg(test)]
mod tests;
mod types;

use std::sync::Arc;

use phalanx_client::Message;
use phalanx_client::headers::stored_name;
use phalanx_gateway::quote::filter_string;
use serde_json::Value;

use crate::message::{AttributeValue, attributes, headers};
use condition::{Condition, Scalar};
pub(crate) use types::ComparedTypes;

/// Values in a prefilter. It must stay within the limits of the cluster's filters.
const PREFILTER_VALUES_MAX: usize = 32;
/// Longest value in a prefilter, bytes.
const PREFILTER_VALUE_BYTES_MAX: usize = 48;

/// What a policy looks at.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Scope {
    Attributes,
    Body,
}

/// A valid policy that has at least one field.
#[derive(Debug)]
pub(crate) struct FilterPolicy {
    scope: Scope,
    alternatives: Vec<Alternative>,
}

type Alternative = Vec<Arc<Field>>;

#[derive(Debug)]
struct Field {
    /// The names from the top on, with dots between them. SNS does not tell them from dots in a name.
    path: String,
    /// Names in the path.
    depth: usize,
    conditions: Vec<Condition>,
}

impl FilterPolicy {
    pub(crate) fn matches(&self, message: &Message) -> bool {
        if self.scope == Scope::Body {
            let Ok(body @ Value::Object(_)) = serde_json::from_slice(&message.body) else { return false };
            return self.alternatives.iter().any(|fields| body::matches(fields, &body));
        }
        let attributes = attributes::from_headers(message);
        let has_types = message.headers.contains_key(headers::TOPIC);
        let matches = |field: &Arc<Field>| field.accepts_attribute(attributes.get(&field.path), has_types);
        self.alternatives.iter().any(|fields| fields.iter().all(matches))
    }

    /// A filter of Phalanx that lets pass at least all that match, so that a relay need not read the others.
    pub(crate) fn prefilter(&self) -> String {
        match (self.scope, self.alternatives.as_slice()) {
            (Scope::Attributes, [fields]) => {
                fields.iter().find_map(|field| field.prefilter()).unwrap_or_default()
            }
            _ => String::new(),
        }
    }
}

impl Field {
    fn accepts(&self, value: &Scalar<'_>) -> bool {
        self.conditions.iter().any(|condition| condition.holds(value))
    }

    fn accepts_absence(&self) -> bool {
        self.conditions.iter().any(|condition| matches!(condition, Condition::Exists(false)))
    }

    /// Whether an attribute satisfies the field. Without `has_types` the message comes from another protocol,
    /// whose headers match as both strings and numbers.
    fn accepts_attribute(&self, attribute: Option<&AttributeValue>, has_types: bool) -> bool {
        let Some(attribute) = attribute else { return self.accepts_absence() };
        if attribute.is_binary() {
            return self.conditions.iter().any(|condition| matches!(condition, Condition::Exists(true)));
        }
        let text = String::from_utf8_lossy(&attribute.value);
        if attribute.is_array()
            && let Ok(Value::Array(items)) = serde_json::from_str(&text)
        {
            let mut values = items.iter().filter_map(Scalar::of_json).peekable();
            return if values.peek().is_none() {
                self.accepts_absence()
            } else {
                values.any(|value| self.accepts(&value))
            };
        }
        let is_number = attribute.data_type.starts_with("Number");
        self.accepts(&Scalar {
            text: (!is_number).then_some(&text),
            number: condition::parse_number(&text).filter(|_| is_number || !has_types),
            literal: None,
        })
    }

    fn prefilter(&self) -> Option<String> {
        let is_plain =
            |text: &str| text.len() <= PREFILTER_VALUE_BYTES_MAX && !text.contains(char::is_control);
        if !attributes::is_valid_name(&self.path) || stored_name(&self.path) != self.path {
            return None;
        }
        let texts = self.conditions.iter().map(|condition| match condition {
            Condition::Text(text) if is_plain(text) => Some(filter_string(text)),
            _ => None,
        });
        let texts = texts.collect::<Option<Vec<_>>>().filter(|texts| texts.len() <= PREFILTER_VALUES_MAX)?;
        // With types, the header may be an array.
        Some(format!("\"{}\" in ({}) or exists(\"{}\")", self.path, texts.join(", "), headers::TYPES))
    }
}
