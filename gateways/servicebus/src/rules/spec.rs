//! Rules in the files of `phalanx apply`. Unlike the emulator's file, these can express every part of a rule.

use std::collections::BTreeMap;

use phalanx_gateway::quote::filter_string;
use serde_json::{Map, Value, json};

use super::value::TypedValue;
use super::{CORRELATION_FIELDS, NamedValues, Rule, RuleFilter, Sql};
use crate::Error;
use crate::emulator::{Object, text_of};

pub(crate) fn to_spec(mut rules: Vec<Rule>) -> Value {
    rules.sort_by_cached_key(|rule| rule.name.to_lowercase());
    let tables = rules.iter().map(|rule| {
        let mut table = json!({ "Name": rule.name, "Filter": write_filter(&rule.filter) });
        if let Some(action) = &rule.action {
            table["Action"] = write_sql(action);
        }
        table
    });
    tables.collect()
}

pub(crate) fn from_spec(declared: &Value) -> Result<Vec<Rule>, Error> {
    let mut rules = Vec::new();
    for rule in declared.as_array().ok_or_else(|| Error::argument("Rules must be a list."))? {
        let rule = Object::new(rule, "A rule")?;
        rule.allow_only(&["Name", "Filter", "Action"])?;
        let filter = rule.get("Filter").map_or(Ok(RuleFilter::True), read_filter)?;
        let action = rule.get("Action").map(read_sql).transpose()?;
        rules.push(Rule::new(&rule.text("Name")?.unwrap_or_default(), filter, action)?);
    }
    Ok(rules)
}

/// Renders the rules as a human-readable table.
pub(crate) fn to_table(rules: &[Rule]) -> Value {
    let rows = rules.iter().map(|rule| {
        let action = rule.action.as_ref().map(sql_text);
        json!({ "Name": rule.name, "Filter": filter_text(&rule.filter), "SQL action": action })
    });
    rows.collect()
}

/// Which messages they take, for a picture. Empty: all.
pub(crate) fn summary(rules: &[Rule]) -> String {
    match rules {
        [Rule { filter: RuleFilter::True, .. }] => String::new(),
        [rule] => filter_text(&rule.filter),
        _ => format!("{} rules", rules.len()),
    }
}

fn filter_text(filter: &RuleFilter) -> String {
    match filter {
        RuleFilter::True => "all messages".to_owned(),
        RuleFilter::False => "no message".to_owned(),
        RuleFilter::Sql(sql) => sql_text(sql),
        RuleFilter::Native(filter) => filter.clone(),
        RuleFilter::Correlation { fields, properties } => {
            let system = fields.iter().map(|(name, text)| format!("sys.{name} = {}", filter_string(text)));
            Vec::from_iter(system.chain(properties.iter().map(equation))).join(" AND ")
        }
    }
}

fn sql_text(sql: &Sql) -> String {
    sql.parameters.iter().fold(sql.expression.clone(), |text, named| text + ", " + equation(named).as_str())
}

fn equation((name, value): &(String, TypedValue)) -> String {
    format!(
        "{name} = {}",
        if value.type_name == "string" { filter_string(&value.text) } else { value.text.clone() }
    )
}

fn write_filter(filter: &RuleFilter) -> Value {
    match filter {
        RuleFilter::True => true.into(),
        RuleFilter::False => false.into(),
        RuleFilter::Sql(sql) => write_sql(sql),
        RuleFilter::Native(filter) => json!({ "Native": filter }),
        RuleFilter::Correlation { fields, properties } => {
            let mut table = json!(fields);
            if !properties.is_empty() {
                table["Properties"] = write_values(properties);
            }
            table
        }
    }
}

fn read_filter(value: &Value) -> Result<RuleFilter, Error> {
    let table = match value {
        Value::Bool(true) => return Ok(RuleFilter::True),
        Value::Bool(false) => return Ok(RuleFilter::False),
        Value::String(_) => return read_sql(value).map(RuleFilter::Sql),
        _ => Object::new(value, "A filter")?,
    };
    if table.get("SqlExpression").is_some() {
        return read_sql(value).map(RuleFilter::Sql);
    }
    if let Some(filter) = table.text("Native")? {
        return table.allow_only(&["Native"]).map(|()| RuleFilter::Native(filter));
    }
    let names = CORRELATION_FIELDS.map(|(name, _)| name);
    table.allow_only(&[&names[..], &["Properties"]].concat())?;
    let mut fields = BTreeMap::new();
    for name in names {
        fields.extend(table.text(name)?.map(|text| (name.to_owned(), text)));
    }
    Ok(RuleFilter::Correlation { fields, properties: read_values(table.get("Properties"))? })
}

fn write_sql(sql: &Sql) -> Value {
    if sql.parameters.is_empty() && !sql.requires_preprocessing {
        return sql.expression.as_str().into();
    }
    let mut table =
        json!({ "SqlExpression": sql.expression, "RequiresPreprocessing": sql.requires_preprocessing });
    if !sql.parameters.is_empty() {
        table["Parameters"] = write_values(&sql.parameters);
    }
    table
}

fn read_sql(value: &Value) -> Result<Sql, Error> {
    if let Some(expression) = value.as_str() {
        return Ok(Sql::new(expression));
    }
    let table = Object::new(value, "An expression")?;
    table.allow_only(&["SqlExpression", "Parameters", "RequiresPreprocessing"])?;
    Ok(Sql {
        expression: table.text("SqlExpression")?.unwrap_or_default(),
        parameters: read_values(table.get("Parameters"))?,
        requires_preprocessing: table.text("RequiresPreprocessing")?.is_some_and(|flag| flag == "true"),
    })
}

/// A value that a file cannot say plainly is a table of its type and text, such as `{ long = "5" }`.
fn write_values(values: &NamedValues) -> Value {
    let mut table = Map::new();
    for (name, value) in values {
        let plain = match value.type_name.as_str() {
            "string" => Some(value.text.as_str().into()),
            _ => value.text.parse().ok().filter(|plain| read_plain(plain).as_ref() == Some(value)),
        };
        table.insert(name.clone(), plain.unwrap_or_else(|| json!({ &value.type_name: value.text })));
    }
    table.into()
}

fn read_values(table: Option<&Value>) -> Result<NamedValues, Error> {
    let Some(table) = table else { return Ok(Vec::new()) };
    let read = |(name, value): (&String, &Value)| {
        let typed =
            match value.as_object().filter(|typed| typed.len() == 1).and_then(|typed| typed.iter().next()) {
                Some((type_name, text)) => TypedValue::new(type_name, text_of(text)?),
                None => read_plain(value)?,
            };
        Some((name.clone(), typed))
    };
    table.as_object().and_then(|table| table.iter().map(read).collect()).ok_or_else(|| {
        Error::argument("Properties and Parameters are tables of texts, numbers, flags and { TYPE = TEXT }.")
    })
}

fn read_plain(value: &Value) -> Option<TypedValue> {
    Some(TypedValue::new(type_name_of(value), text_of(value)?))
}

/// The type that a value of a file has in a rule.
pub(crate) fn type_name_of(value: &Value) -> &'static str {
    match value {
        Value::Bool(_) => "boolean",
        // The JavaScript SDK cannot read a rule with a long.
        Value::Number(number) if number.as_i64().is_some_and(|n| i32::try_from(n).is_ok()) => "int",
        Value::Number(number) if number.is_i64() => "long",
        Value::Number(_) => "double",
        _ => "string",
    }
}
