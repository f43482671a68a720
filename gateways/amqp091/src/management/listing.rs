//! The parameters that all lists take: `name`, `use_regex`, `sort`, `sort_reverse`, `page`, `page_size` and
//! `columns`.

use std::cmp::Ordering;

use phalanx_gateway::LogLimit;
use serde_json::{Value, json};

use super::call::Call;
use super::reply::{ApiError, Result};
use crate::topology::NamePattern;

const PAGE_SIZE_DEFAULT: usize = 100;
const PAGE_SIZE_MAX: usize = 500;
/// Query parameters that ask for samples and averages.
const HISTORY_PARAMETERS: [&str; 4] = ["lengths_age", "msg_rates_age", "data_rates_age", "node_stats_age"];
const NO_HISTORY: &str = "the management API keeps no samples: scrape /metrics";

/// Warns about a request for samples. It is not rejected, because earlier releases served it.
fn warn_if_history_is_asked(call: &Call<'_>) {
    static ASKED: LogLimit = LogLimit::new();
    let Some(parameter) = HISTORY_PARAMETERS.into_iter().find(|name| call.parameter(name).is_some()) else {
        return;
    };
    call.warn(NO_HISTORY);
    if let Some(silent) = ASKED.admit() {
        let user = &call.caller.user;
        tracing::warn!(parameter, ?user, silent, "{NO_HISTORY}");
    }
}

/// Filters, sorts and cuts a response as the request asks. A page is an object, a whole list an array.
pub(super) fn shape(call: &Call<'_>, answer: Value) -> Result<Value> {
    warn_if_history_is_asked(call);
    let select = |item: Value| match call.parameter("columns") {
        Some(columns) => select_columns(&item, columns),
        None => item,
    };
    let Value::Array(mut items) = answer else { return Ok(select(answer)) };
    if let Some(column) = call.parameter("sort") {
        items.sort_by(|left, right| compare(member(left, column), member(right, column)));
    }
    if call.flag("sort_reverse") {
        items.reverse();
    }
    let Some(page) = number(call, "page", usize::MAX)? else {
        return Ok(items.into_iter().map(select).collect());
    };
    let page_size = number(call, "page_size", PAGE_SIZE_MAX)?.unwrap_or(PAGE_SIZE_DEFAULT);
    let total_count = items.len();
    if let Some(name) = call.parameter("name") {
        let text = if call.flag("use_regex") { name.to_owned() } else { regex::escape(name) };
        let pattern = NamePattern::ignoring_case(&text).map_err(ApiError::bad_request)?;
        items.retain(|item| item["name"].as_str().is_some_and(|name| pattern.matches(name)));
    }
    let filtered_count = items.len();
    let page_count = items.len().div_ceil(page_size);
    if page > page_count.max(1) {
        let reason = format!("Page out of range, page: {page} page size: {page_size}, len: {filtered_count}");
        return Err(ApiError::bad_request(reason));
    }
    let items: Vec<_> = items.into_iter().skip((page - 1) * page_size).take(page_size).map(select).collect();
    Ok(json!({
        "total_count": total_count, "filtered_count": filtered_count, "item_count": items.len(),
        "page": page, "page_size": page_size, "page_count": page_count, "items": items,
    }))
}

fn number(call: &Call<'_>, name: &str, most: usize) -> Result<Option<usize>> {
    let wrong = || ApiError::bad_request(format!("'{name}' must be a number from 1 to {most}"));
    let parse = |text: &str| text.parse().ok().filter(|number| (1..=most).contains(number)).ok_or_else(wrong);
    call.parameter(name).map(parse).transpose()
}

/// `column` may lead into objects, as `message_stats.publish` does.
fn member<'a>(item: &'a Value, column: &str) -> &'a Value {
    column.split('.').fold(item, |value, name| &value[name])
}

fn select_columns(item: &Value, columns: &str) -> Value {
    let mut selected = json!({});
    for column in columns.split(',').filter(|column| !member(item, column).is_null()) {
        *column.split('.').fold(&mut selected, |value, name| &mut value[name]) = member(item, column).clone();
    }
    selected
}

fn compare(left: &Value, right: &Value) -> Ordering {
    let [left, right] = [left, right].map(|value| (value.as_f64(), value.as_str(), value.as_bool()));
    left.partial_cmp(&right).unwrap_or(Ordering::Equal)
}
