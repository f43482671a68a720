//! `/api/global-parameters` and `/api/cluster-name`.

use serde_json::{Value, json};

use super::call::Call;
use super::fields::Fields;
use super::reply::{ApiError, Reply, Result};
use crate::topology::CLUSTER_NAME;

pub(super) async fn answer(call: &Call<'_>, path: &[&str]) -> Result<Reply> {
    let topology = call.gateway.topology();
    let mut found = list(call).await?;
    found.retain(|parameter| path.first().is_none_or(|name| parameter["name"] == *name));
    match (call.method, path) {
        ("GET", []) => Ok(Reply::list(found)),
        ("GET", [_]) => Reply::first(found),
        ("PUT", [name]) => {
            let value = read_value(&call.fields()?)?;
            topology.set_global_parameter(&call.caller, name, Some(value)).await?;
            Ok(Reply::stored(found.is_empty()))
        }
        ("DELETE", [name]) => {
            topology.set_global_parameter(&call.caller, name, None).await?;
            Reply::first(found).map(|_| Reply::NoContent)
        }
        _ => Err(ApiError::unsupported()),
    }
}

pub(super) async fn answer_cluster_name(call: &Call<'_>) -> Result<Reply> {
    match call.method {
        "GET" => Ok(Reply::Json(json!({ "name": call.gateway.state().cluster_name() }))),
        "PUT" => {
            let name = Value::from(call.fields()?.required("name")?);
            call.gateway.topology().set_global_parameter(&call.caller, CLUSTER_NAME, Some(name)).await?;
            Ok(Reply::NoContent)
        }
        _ => Err(ApiError::unsupported()),
    }
}

pub(super) fn read_value(fields: &Fields) -> Result<Value> {
    fields.0.get("value").cloned().ok_or_else(|| ApiError::bad_request("'value' is missing"))
}

pub(super) async fn list(call: &Call<'_>) -> Result<Vec<Value>> {
    let parameters = call.gateway.topology().global_parameters(&call.caller).await?;
    Ok(parameters.into_iter().map(|(name, value)| json!({ "name": name, "value": value })).collect())
}
