//! Converts a rule in a `Config.json` by way of its `RuleDescription` in the administration API.

use serde_json::Value;

use super::document::{Object, text_of};
use crate::Error;
use crate::rules::{Rule, type_name_of};
use crate::xml::Element;

const CORRELATION_KEYS: &[&str] = &[
    "ContentType",
    "CorrelationId",
    "Label",
    "MessageId",
    "Properties",
    "ReplyTo",
    "ReplyToSessionId",
    "SessionId",
    "Subject",
    "To",
];

/// A subscription that declares none has the default rule.
pub(super) fn read_rules(declared: &[Value]) -> Result<Vec<Rule>, Error> {
    if declared.is_empty() {
        return Ok(vec![Rule::from_xml(None, &Element::default())?]);
    }
    declared.iter().map(read_rule).collect()
}

fn read_rule(value: &Value) -> Result<Rule, Error> {
    let rule = Object::new(value, "A rule")?;
    rule.allow_only(&["Name", "Properties"])?;
    let name = rule.text("Name")?.ok_or_else(|| Error::argument("A rule has no Name."))?;
    let description = describe(rule.get("Properties").unwrap_or(&Value::Null));
    let description = description.map_err(|error| Error::argument(format!("rule '{name}': {error}")))?;
    Rule::from_xml(Some(name.trim()), &description)
}

fn describe(value: &Value) -> Result<Element, Error> {
    let properties = Object::new(value, "Properties")?;
    properties.allow_only(&["FilterType", "CorrelationFilter", "SqlFilter", "Action"])?;
    let filter_type = properties.text("FilterType")?.unwrap_or_default().trim().to_lowercase();
    let filters = (properties.get("SqlFilter"), properties.get("CorrelationFilter"));
    let filter = match (filter_type.trim_end_matches("filter"), filters) {
        ("sql", (Some(sql), _)) | ("", (Some(sql), None)) => {
            describe_sql("Filter", &Object::new(sql, "SqlFilter")?)?
        }
        ("correlation", (_, Some(fields))) | ("", (None, Some(fields))) => describe_correlation(fields)?,
        _ => {
            let why = "FilterType must be Sql, with a SqlFilter, or Correlation, with a CorrelationFilter.";
            return Err(Error::argument(why));
        }
    };
    let action =
        properties.get("Action").map(|action| describe_sql("Action", &Object::new(action, "Action")?));
    Ok(Element::new("RuleDescription").with_child(filter).with_children(action.transpose()?))
}

fn describe_sql(name: &str, sql: &Object<'_>) -> Result<Element, Error> {
    sql.allow_only(&["SqlExpression", "CompatibilityLevel", "RequiresPreprocessing"])?;
    Ok(Element::new(name).with_children([
        Element::leaf("SqlExpression", sql.text("SqlExpression")?.unwrap_or_default()),
        Element::leaf("RequiresPreprocessing", sql.text("RequiresPreprocessing")?.unwrap_or_default()),
    ]))
}

fn describe_correlation(value: &Value) -> Result<Element, Error> {
    let fields = Object::new(value, "CorrelationFilter")?;
    fields.allow_only(CORRELATION_KEYS)?;
    let mut filter = Element::new("Filter");
    for &key in CORRELATION_KEYS {
        filter.children.extend(match key {
            "Properties" => fields.get(key).map(describe_properties).transpose()?,
            // Today's SDKs call the label so.
            "Subject" => fields.text(key)?.map(|text| Element::leaf("Label", text)),
            _ => fields.text(key)?.map(|text| Element::leaf(key, text)),
        });
    }
    Ok(filter)
}

/// Converts user properties, which keep their names and the types of their values.
fn describe_properties(value: &Value) -> Result<Element, Error> {
    let refusal =
        || Error::argument("The Properties of a filter must be an object of texts, numbers and flags.");
    let mut pairs: Vec<_> = value.as_object().ok_or_else(refusal)?.iter().collect();
    pairs.sort_by_key(|(key, _)| *key);
    let mut properties = Element::new("Properties");
    for (key, value) in pairs {
        let type_name = type_name_of(value);
        let value =
            Element::leaf("Value", text_of(value).ok_or_else(refusal)?).with_attribute("type", type_name);
        properties.children.push(Element::new("KeyValue").with_children([Element::leaf("Key", key), value]));
    }
    Ok(properties)
}
