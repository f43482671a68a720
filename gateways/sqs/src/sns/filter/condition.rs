//! Conditions on one value. Errors use the wording of SNS.

use std::cmp::Ordering::{self, Equal, Greater, Less};
use std::net::IpAddr;

use ipnet::IpNet;
use serde_json::{Number, Value};

#[derive(Debug)]
pub(super) enum Condition {
    Text(String),
    /// `true`, `false` or `null`.
    Literal(Value),
    /// Bounds, each with the results of the comparison that it allows.
    Numeric(Vec<(Number, &'static [Ordering])>),
    /// The strings before, between and after the stars. Prefixes and suffixes are wildcards, too.
    Wildcard(Vec<String>),
    /// A case-insensitive match. The string is in lower case.
    EqualsIgnoreCase(String),
    Cidr(IpNet),
    Exists(bool),
    AnythingBut(Vec<Self>),
}

/// A value in each of the types that it can pass for.
pub(super) struct Scalar<'a> {
    pub(super) text: Option<&'a str>,
    pub(super) number: Option<Number>,
    pub(super) literal: Option<&'a Value>,
}

impl<'a> Scalar<'a> {
    pub(super) fn of_json(value: &'a Value) -> Option<Self> {
        let scalar =
            || Self { text: value.as_str(), number: value.as_number().cloned(), literal: Some(value) };
        (!value.is_array() && !value.is_object()).then(scalar)
    }
}

impl Condition {
    pub(super) fn parse(value: &Value) -> Result<Self, String> {
        match value {
            Value::String(text) => Ok(Self::Text(text.clone())),
            Value::Number(number) => Ok(Self::Numeric(vec![(number.clone(), &[Equal])])),
            Value::Bool(_) | Value::Null => Ok(Self::Literal(value.clone())),
            Value::Array(_) => Err("Match value must be String, number, true, false, or null".to_owned()),
            Value::Object(_) => sole_member(value).and_then(|(name, operand)| parse_operator(name, operand)),
        }
    }

    pub(super) fn holds(&self, value: &Scalar<'_>) -> bool {
        match self {
            Self::Text(text) => value.text == Some(text),
            Self::Literal(literal) => value.literal == Some(literal),
            Self::Numeric(bounds) => bounds.iter().all(|(bound, allowed)| {
                let order = value.number.as_ref().and_then(|number| compare(number, bound));
                order.is_some_and(|order| allowed.contains(&order))
            }),
            Self::Wildcard(parts) => value.text.is_some_and(|text| fits_wildcard(parts, text)),
            Self::EqualsIgnoreCase(lower) => value.text.is_some_and(|text| text.to_lowercase() == *lower),
            Self::Cidr(network) => {
                let address = value.text.and_then(|text| text.parse::<IpAddr>().ok());
                address.is_some_and(|address| network.contains(&address))
            }
            Self::Exists(is_wanted) => *is_wanted,
            Self::AnythingBut(excluded) => !excluded.iter().any(|condition| condition.holds(value)),
        }
    }
}

/// Attributes may have forms that JSON has not, such as `007` and `.5`.
pub(super) fn parse_number(text: &str) -> Option<Number> {
    let whole = text.parse().ok().and_then(Number::from_i128);
    whole.or_else(|| Number::from_f64(text.parse().ok()?))
}

/// Whole numbers are often ids, which floating point would not tell apart.
fn compare(left: &Number, right: &Number) -> Option<Ordering> {
    match (left.as_i128(), right.as_i128()) {
        (Some(left), Some(right)) => Some(left.cmp(&right)),
        _ => left.as_f64()?.partial_cmp(&right.as_f64()?),
    }
}

fn fits_wildcard(parts: &[String], text: &str) -> bool {
    let [first, between @ .., last] = parts else { return parts == [text] };
    let inner = text.strip_prefix(first).and_then(|rest| rest.strip_suffix(last));
    inner
        .and_then(|inner| between.iter().try_fold(inner, |rest, part| Some(rest.split_once(part)?.1)))
        .is_some()
}

fn sole_member(value: &Value) -> Result<(&String, &Value), String> {
    let members = value.as_object().filter(|members| members.len() == 1);
    members
        .and_then(|members| members.iter().next())
        .ok_or("Only one key allowed in match expression".to_owned())
}

fn parse_operator(name: &str, operand: &Value) -> Result<Condition, String> {
    let text = || operand.as_str().ok_or_else(|| format!("{name} match pattern must be a string"));
    Ok(match name {
        "prefix" => Condition::Wildcard(vec![text()?.to_owned(), String::new()]),
        "suffix" => Condition::Wildcard(vec![String::new(), text()?.to_owned()]),
        "wildcard" => Condition::Wildcard(split_at_stars(text()?)?),
        "equals-ignore-case" => Condition::EqualsIgnoreCase(text()?.to_lowercase()),
        "cidr" => Condition::Cidr(text()?.parse().map_err(|_| format!("Malformed CIDR: {operand}"))?),
        "exists" => {
            Condition::Exists(operand.as_bool().ok_or("exists match pattern must be either true or false.")?)
        }
        "numeric" => parse_numeric(operand)?,
        "anything-but" => Condition::AnythingBut(parse_excluded(operand)?),
        _ => return Err(format!("Unrecognized match type {name}")),
    })
}

fn parse_excluded(operand: &Value) -> Result<Vec<Condition>, String> {
    if operand.is_object() {
        let (name, inner) = sole_member(operand)?;
        if !matches!(name.as_str(), "prefix" | "suffix" | "wildcard" | "equals-ignore-case") {
            return Err(format!("Unsupported anything-but pattern: {name}"));
        }
        return one_or_more(inner)?.iter().map(|text| parse_operator(name, text)).collect();
    }
    let values = one_or_more(operand)?;
    if values.iter().any(Value::is_object) {
        return Err("The list of anything-but can only have values".to_owned());
    }
    values.iter().map(Condition::parse).collect()
}

pub(super) fn one_or_more(value: &Value) -> Result<&[Value], String> {
    match value {
        Value::Array(items) if items.is_empty() => Err("Empty arrays are not allowed".to_owned()),
        Value::Array(items) => Ok(items),
        one => Ok(std::slice::from_ref(one)),
    }
}

fn parse_numeric(operand: &Value) -> Result<Condition, String> {
    let bounds = one_or_more(operand)?.chunks(2).map(|pair| {
        let operator =
            pair[0].as_str().ok_or_else(|| format!("Invalid member in numeric match: {}", pair[0]))?;
        let allowed: &[Ordering] = match operator {
            "=" => &[Equal],
            "<" => &[Less],
            "<=" => &[Less, Equal],
            ">" => &[Greater],
            ">=" => &[Greater, Equal],
            _ => return Err(format!("Unrecognized numeric range operator: {operator}")),
        };
        let bound = pair.get(1).and_then(Value::as_number);
        Ok((bound.ok_or_else(|| format!("Value of {operator} must be numeric"))?.clone(), allowed))
    });
    bounds.collect::<Result<_, _>>().map(Condition::Numeric)
}

fn split_at_stars(pattern: &str) -> Result<Vec<String>, String> {
    let mut parts = Vec::new();
    let mut part = String::new();
    let mut characters = pattern.chars();
    while let Some(character) = characters.next() {
        match character {
            '*' => parts.push(std::mem::take(&mut part)),
            '\\' => {
                let escaped = characters.next().filter(|next| matches!(next, '*' | '\\'));
                part.push(escaped.ok_or("In a wildcard, a backslash must be followed by * or a backslash")?);
            }
            other => part.push(other),
        }
    }
    parts.push(part);
    Ok(parts)
}
