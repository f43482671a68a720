//! The rules of subscriptions (ADR 0063).
//!
//! An annotation keeps them as they were given. The subscription's filter is their translation, with the
//! actions, so the gateway evaluates nothing. Both change in one update.

mod change;
mod management;
mod property;
mod spec;
mod sql;
mod stored;
#[cfg(test)]
mod tests;
mod value;
mod xml;

use std::collections::BTreeMap;
use std::time::{SystemTime, UNIX_EPOCH};

use phalanx_gateway::quote::filter_string;
use serde::{Deserialize, Serialize};

pub(crate) use change::{RuleLocks, add, remove, update};
pub(crate) use management::{add_rule, adds_action, enumerate_rules, remove_rule};
pub(crate) use spec::{from_spec, summary, to_spec, to_table, type_name_of};
pub(crate) use stored::{fails_silently, list, may_have_action, set_options, store};

use crate::Error;
use property::Property;
use value::TypedValue;

const DEFAULT_NAME: &str = "$Default";
const NAME_CHARS_MAX: usize = 50;

/// What a correlation filter can test: the name in XML and SQL, and the key in `add-rule`. Both XML and
/// `enumerate-rules` have them in this order.
const CORRELATION_FIELDS: [(&str, &str); 8] = [
    ("CorrelationId", "correlation-id"),
    ("MessageId", "message-id"),
    ("To", "to"),
    ("ReplyTo", "reply-to"),
    ("Label", "label"),
    ("SessionId", "session-id"),
    ("ReplyToSessionId", "reply-to-session-id"),
    ("ContentType", "content-type"),
];

type NamedValues = Vec<(String, TypedValue)>;

/// Stored.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Rule {
    pub(crate) name: String,
    pub(crate) created_ms: u64,
    filter: RuleFilter,
    action: Option<Sql>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
enum RuleFilter {
    True,
    False,
    Sql(Sql),
    Correlation {
        fields: BTreeMap<String, String>,
        properties: NamedValues,
    },
    /// A filter that the subscription got through another protocol, in the language of Phalanx.
    Native(String),
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Sql {
    expression: String,
    parameters: NamedValues,
    requires_preprocessing: bool,
}

fn epoch_ms(time: SystemTime) -> u64 {
    time.duration_since(UNIX_EPOCH).map_or(0, |since| since.as_millis() as u64)
}

impl Sql {
    fn new(expression: &str) -> Self {
        Self { expression: expression.to_owned(), parameters: Vec::new(), requires_preprocessing: false }
    }
}

impl Rule {
    fn new(name: &str, filter: RuleFilter, action: Option<Sql>) -> Result<Self, Error> {
        let is_forbidden = |c: char| c.is_control() || "/\\?#@*".contains(c);
        if name.trim().is_empty() || name.chars().count() > NAME_CHARS_MAX || name.contains(is_forbidden) {
            return Err(Error::argument(format!(
                "The rule name '{name}' must have 1 to {NAME_CHARS_MAX} characters, and none of / \\ ? # @ *."
            )));
        }
        let action = action.filter(|action| !action.expression.trim().is_empty());
        let rule = Self { name: name.to_owned(), created_ms: epoch_ms(SystemTime::now()), filter, action };
        rule.condition()?;
        rule.actions()?;
        Ok(rule)
    }

    /// Names are compared in any case.
    pub(crate) fn is_named(&self, name: &str) -> bool {
        self.name.to_lowercase() == name.to_lowercase()
    }

    pub(crate) fn has_action(&self) -> bool {
        self.action.is_some()
    }

    pub(crate) fn is_correlation(&self) -> bool {
        matches!(self.filter, RuleFilter::Correlation { .. })
    }

    /// The rule's filter in Phalanx's filter language.
    fn condition(&self) -> Result<String, Error> {
        let translated = match &self.filter {
            RuleFilter::True => Ok("true".to_owned()),
            RuleFilter::False => Ok("false".to_owned()),
            RuleFilter::Native(filter) => Ok(filter.clone()),
            RuleFilter::Sql(filter) => sql::translate_filter(filter),
            RuleFilter::Correlation { fields, properties } => translate_correlation(fields, properties),
        };
        translated.map_err(|why| self.invalid("filter", &why))
    }

    /// The rule's action in Phalanx's filter language.
    fn actions(&self) -> Result<Option<String>, Error> {
        let Some(action) = &self.action else { return Ok(None) };
        let actions = sql::translate_action(action).map_err(|why| self.invalid("action", &why))?;
        Ok(Some(format!("set $RuleName = {} {actions}", filter_string(&self.name))))
    }

    fn invalid(&self, part: &str, why: &str) -> Error {
        Error::argument(format!("The {part} of the rule '{}' is not valid: {why}.", self.name))
    }
}

fn translate_correlation(
    fields: &BTreeMap<String, String>,
    properties: &NamedValues,
) -> Result<String, String> {
    let mut tests = Vec::new();
    for (name, text) in fields {
        tests.push(format!("{} = {}", Property::system(name)?.operand(), filter_string(text)));
    }
    for (name, value) in properties {
        let constant = value.constant()?;
        let operator = if constant == "null" { "is" } else { "=" };
        tests.push(format!("{} {operator} {constant}", Property::user(name)?.operand()));
    }
    if tests.is_empty() {
        return Err("a correlation filter needs at least one system or user property".to_owned());
    }
    Ok(tests.join(" and "))
}

/// Whether this is a filter or an action.
#[cfg(debug_assertions)]
pub(crate) fn is_valid_sql(expression: &str) -> bool {
    let sql = Sql::new(expression);
    sql::translate_filter(&sql).is_ok() || sql::translate_action(&sql).is_ok()
}
