//! Reads a policy, within the limits of SNS.

use std::sync::Arc;

use serde_json::{Map, Value};

use super::condition::{Condition, one_or_more};
use super::{Alternative, Field, FilterPolicy, Scope};
use crate::wire::json;

/// Fields of one alternative.
pub(super) const FIELDS_MAX: usize = 5;
/// The sum over the alternatives of the product over their fields of conditions times depth.
const COMBINATIONS_MAX: usize = 150;
/// A policy on attributes with no more conditions is taken beyond these limits, as version 0.1 does.
const SMALL_CONDITIONS_MAX: usize = 64;
/// Path of a field, bytes. Each field has a copy of the names above it.
const PATH_BYTES_MAX: usize = 1_024;
const TOO_COMPLEX: &str = "Filter policy is too complex";

impl FilterPolicy {
    /// `None`: the policy is empty, and every message matches.
    ///
    /// # Errors
    /// The reason, for people.
    pub(crate) fn parse(text: &str, scope: Scope) -> Result<Option<Self>, String> {
        let members = json::object(text).map_err(|why| format!("FilterPolicy: {why}"))?;
        if members.is_empty() {
            return Ok(None);
        }
        let alternatives = read_object(&members, &[]).map_err(|why| format!("FilterPolicy: {why}"))?;
        let fields = || alternatives.iter().flatten();
        if scope == Scope::Attributes && fields().any(|field| field.depth > 1) {
            return Err(
                "Filter policy scope MessageAttributes does not support nested filter policy".to_owned()
            );
        }
        let condition_count: usize = fields().map(|field| field.conditions.len()).sum();
        if scope == Scope::Body || alternatives.len() > 1 || condition_count > SMALL_CONDITIONS_MAX {
            check_limits(&alternatives).map_err(|why| format!("FilterPolicy: {why}"))?;
        }
        Ok(Some(Self { scope, alternatives }))
    }
}

fn check_limits(alternatives: &[Alternative]) -> Result<(), String> {
    if alternatives.iter().any(|fields| fields.len() > FIELDS_MAX) {
        return Err(format!("Filter policy can not have more than {FIELDS_MAX} keys"));
    }
    let products = alternatives.iter().map(|fields| {
        fields.iter().map(|field| field.conditions.len() * field.depth).fold(1, usize::saturating_mul)
    });
    if products.fold(0, usize::saturating_add) > COMBINATIONS_MAX {
        Err(TOO_COMPLEX.to_owned())
    } else {
        Ok(())
    }
}

fn read_object(members: &Map<String, Value>, above: &[&str]) -> Result<Vec<Alternative>, String> {
    if members.is_empty() {
        return Err("Empty objects are not allowed".to_owned());
    }
    let mut alternatives = vec![Alternative::new()];
    for (name, value) in members {
        let choices = read_member(name, value, above)?;
        let is_long = alternatives.iter().any(|fields| fields.len() >= SMALL_CONDITIONS_MAX);
        if is_long || alternatives.len() * choices.len() > COMBINATIONS_MAX {
            return Err(TOO_COMPLEX.to_owned());
        }
        let pairs = alternatives.iter().flat_map(|before| choices.iter().map(move |choice| (before, choice)));
        alternatives = pairs.map(|(before, choice)| [&before[..], choice].concat()).collect();
    }
    Ok(alternatives)
}

fn read_member(name: &str, value: &Value, above: &[&str]) -> Result<Vec<Alternative>, String> {
    let names = [above, &[name]].concat();
    let items = match value {
        Value::Object(members) => return read_object(members, &names),
        Value::Array(_) => one_or_more(value)?,
        _ => return Err(format!("\"{name}\" must be an object or an array")),
    };
    match items.iter().map(Condition::parse).collect() {
        Ok(conditions) => {
            let path = names.join(".");
            if path.len() > PATH_BYTES_MAX {
                return Err(format!("A key has more than {PATH_BYTES_MAX} bytes with those above it"));
            }
            Ok(vec![vec![Arc::new(Field { path, depth: names.len(), conditions })]])
        }
        // With a list of conditions, `$or` is a name like any other.
        Err(_) if name == "$or" && items.iter().all(Value::is_object) => {
            let branches = items.iter().filter_map(Value::as_object).map(|branch| read_object(branch, above));
            Ok(branches.collect::<Result<Vec<_>, _>>()?.concat())
        }
        Err(why) => Err(why),
    }
}
