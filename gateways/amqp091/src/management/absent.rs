//! RabbitMQ resources that Phalanx does not have. Tools list them along with everything else, so the
//! endpoints exist and return empty lists.

use super::call::Call;
use super::definitions::list_parameters;
use super::reply::{ApiError, Reply, Result};

pub(super) async fn answer(call: &Call<'_>, path: &[&str]) -> Result<Reply> {
    match call.method {
        "GET" => list(call, path).await,
        "PUT" => Err(refusal(path)),
        _ => Err(ApiError::unsupported()),
    }
}

async fn list(call: &Call<'_>, path: &[&str]) -> Result<Reply> {
    match path {
        ["parameters"] | ["parameters", _] | ["parameters", _, _] => {
            let mut parameters = list_parameters(call, path.get(2)).await?;
            parameters.retain(|one| path.get(1).is_none_or(|component| one["component"] == *component));
            Ok(Reply::list(parameters))
        }
        ["topic-permissions" | "extensions" | "shovels" | "federation-links" | "deprecated-features"]
        | ["stream", "connections" | "publishers" | "consumers"]
        | ["deprecated-features", "used"] => Ok(Reply::list([])),
        ["shovels" | "federation-links", host]
        | ["stream", "connections" | "publishers" | "consumers", host]
        | ["vhosts", host, "topic-permissions"] => call.session(host).await.map(|_| Reply::list([])),
        ["users", user, "topic-permissions"] => {
            call.users().list().await?.get(*user).map(|_| Reply::list([])).ok_or_else(ApiError::not_found)
        }
        _ => Err(ApiError::unsupported()),
    }
}

/// Clients would read a 404 as a missing user or virtual host.
fn refusal(path: &[&str]) -> ApiError {
    ApiError::bad_request(match path {
        ["parameters", ..] => "Phalanx has no shovels, federation or other components with parameters",
        ["topic-permissions", ..] => "Phalanx has no topic permissions: its rules do not see routing keys",
        _ => return ApiError::unsupported(),
    })
}
