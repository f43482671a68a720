//! The operations of `$management` on rules.

use phalanx_amqp10_wire::{Map, Value};
use phalanx_client::AccessAction;

use super::change::RuleChange;
use super::value::TypedValue;
use super::{CORRELATION_FIELDS, Rule, RuleFilter, Sql, stored};
use crate::entity::{self, Entity};
use crate::{Error, Scope};

const RULE_DESCRIPTION: u64 = 0x0137_0000_0004;
const EMPTY_ACTION: u64 = 0x0137_0000_0005;
const SQL_ACTION: u64 = 0x0137_0000_0006;
// The codes of filters really have one zero less.
const SQL_FILTER: u64 = 0x0013_7000_0006;
const TRUE_FILTER: u64 = 0x0013_7000_0007;
const FALSE_FILTER: u64 = 0x0013_7000_0008;
const CORRELATION_FILTER: u64 = 0x0013_7000_0009;

/// The only version of SQL that Service Bus has.
pub(super) const COMPATIBILITY_LEVEL: i32 = 20;

pub(crate) async fn add_rule(scope: &Scope, entity: &Entity, body: &Map) -> Result<Option<Value>, Error> {
    let description = map_in(body, "rule-description")?.ok_or_else(|| missing("rule-description"))?;
    let filter = match (map_in(description, "sql-filter")?, map_in(description, "correlation-filter")?) {
        (Some(sql), None) => RuleFilter::Sql(Sql::new(required_text(sql, "expression")?)),
        (None, Some(correlation)) => correlation_filter(correlation)?,
        _ => return Err(Error::argument("A rule needs either a 'sql-filter' or a 'correlation-filter'.")),
    };
    let action = action_in(body)?;
    let rule = Rule::new(required_text(body, "rule-name")?, filter, action.map(Sql::new))?;
    commit(scope, entity, RuleChange::Add(&rule), "servicebus.AddRule").await
}

/// Whether this is the body of a request that adds a rule with an action.
pub(crate) fn adds_action(body: &Value) -> bool {
    body.as_map().is_some_and(|body| matches!(action_in(body), Ok(Some(_))))
}

fn action_in(body: &Map) -> Result<Option<&str>, Error> {
    let Some(description) = map_in(body, "rule-description")? else { return Ok(None) };
    let Some(action) = map_in(description, "sql-rule-action")? else { return Ok(None) };
    Ok(text_in(action, "expression")?.filter(|text| !text.trim().is_empty()))
}

pub(crate) async fn remove_rule(scope: &Scope, entity: &Entity, body: &Map) -> Result<Option<Value>, Error> {
    commit(scope, entity, RuleChange::Remove(required_text(body, "rule-name")?), "servicebus.RemoveRule")
        .await
}

pub(crate) async fn enumerate_rules(
    scope: &Scope,
    entity: &Entity,
    body: &Map,
) -> Result<Option<Value>, Error> {
    stored::settings_of(entity)?;
    if !scope.allows(AccessAction::Observe, &entity.name) {
        scope.require(AccessAction::Receive, &entity.name, "servicebus.EnumerateRules")?;
    }
    let skip = value_in(body, "skip", "a count", Value::as_u32)?.unwrap_or(0) as usize;
    let top = value_in(body, "top", "a count", Value::as_u32)?.unwrap_or(u32::MAX) as usize;
    // Not from the cache: another node may just have changed them.
    let rules = stored::list(&entity::read(scope, &entity.address.entity).await?)?;
    let entry = |rule| Map::new().with("rule-description", rule_description(rule)).into();
    let page: Vec<Value> = rules.iter().skip(skip).take(top).map(entry).collect();
    // Also an empty page has the status 200: the .NET client takes any other as a failure.
    Ok(Some(Map::new().with("rules", page).into()))
}

/// Stores a change of rules. In Service Bus, anyone who may listen to a subscription may change its rules
/// this way. Elsewhere in Phalanx a filter may be what keeps messages from a receiver, so subscriptions of
/// other protocols need `manage`. So does an action: its copies count in the limits of a publish, which all
/// subscriptions share.
async fn commit(
    scope: &Scope,
    entity: &Entity,
    change: RuleChange<'_>,
    operation: &'static str,
) -> Result<Option<Value>, Error> {
    stored::settings_of(entity)?;
    let adds_action = matches!(change, RuleChange::Add(rule) if rule.action.is_some());
    if !adds_action && entity.is_of_service_bus() && scope.allows(AccessAction::Receive, &entity.name) {
        scope.require(AccessAction::Receive, &entity.name, operation)?;
    } else {
        scope.require(AccessAction::Manage, entity.name_to_manage(scope), operation)?;
    }
    if adds_action {
        crate::entity::admit_action(scope, entity.managed_name())?;
    }
    change.commit(scope, &entity.address.entity).await?;
    Ok(Some(Map::new().into()))
}

fn missing(key: &str) -> Error {
    Error::argument(format!("The request lacks '{key}'."))
}

fn value_in<'a, T>(
    map: &'a Map,
    key: &str,
    expected: &str,
    read: fn(&'a Value) -> Option<T>,
) -> Result<Option<T>, Error> {
    let Some(value) = map.get(key).filter(|value| !value.is_null()) else { return Ok(None) };
    read(value).map(Some).ok_or_else(|| Error::argument(format!("'{key}' must be {expected}.")))
}

fn map_in<'a>(map: &'a Map, key: &str) -> Result<Option<&'a Map>, Error> {
    value_in(map, key, "a map", Value::as_map)
}

fn text_in<'a>(map: &'a Map, key: &str) -> Result<Option<&'a str>, Error> {
    value_in(map, key, "a string", Value::as_str)
}

fn required_text<'a>(map: &'a Map, key: &str) -> Result<&'a str, Error> {
    text_in(map, key)?.ok_or_else(|| missing(key))
}

fn correlation_filter(map: &Map) -> Result<RuleFilter, Error> {
    let mut fields = std::collections::BTreeMap::new();
    for (name, key) in CORRELATION_FIELDS {
        if let Some(text) = text_in(map, key)?.filter(|text| !text.is_empty()) {
            fields.insert(name.to_owned(), text.to_owned());
        }
    }
    let mut properties = Vec::new();
    for (name, value) in map_in(map, "properties")?.into_iter().flat_map(Map::iter) {
        let name =
            name.as_str().ok_or_else(|| Error::argument("The name of a property must be a string."))?;
        let unusable =
            || Error::argument(format!("A filter cannot test the {} '{name}'.", value.type_name()));
        properties.push((name.to_owned(), TypedValue::from_amqp(value).ok_or_else(unusable)?));
    }
    Ok(RuleFilter::Correlation { fields, properties })
}

fn rule_description(rule: &Rule) -> Value {
    let list = |code, fields: Vec<Value>| Value::described(code, Value::List(fields));
    let sql = |code, expression: &str| list(code, vec![expression.into(), COMPATIBILITY_LEVEL.into()]);
    let filter = match &rule.filter {
        RuleFilter::True => list(TRUE_FILTER, Vec::new()),
        RuleFilter::False => list(FALSE_FILTER, Vec::new()),
        RuleFilter::Sql(Sql { expression, .. }) | RuleFilter::Native(expression) => {
            sql(SQL_FILTER, expression)
        }
        RuleFilter::Correlation { fields, properties } => {
            let fields = CORRELATION_FIELDS.iter().map(|(name, _)| fields.get(*name).cloned().into());
            let entries =
                properties.iter().map(|(name, value)| (name.as_str().into(), value.to_amqp().into()));
            list(CORRELATION_FILTER, fields.chain([Value::Map(Map(entries.collect()))]).collect())
        }
    };
    let action = match &rule.action {
        Some(action) => sql(SQL_ACTION, &action.expression),
        None => list(EMPTY_ACTION, Vec::new()),
    };
    let created = Value::Timestamp(rule.created_ms.cast_signed());
    list(RULE_DESCRIPTION, vec![filter, action, rule.name.as_str().into(), created])
}
