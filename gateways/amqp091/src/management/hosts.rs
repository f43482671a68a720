//! `/api/vhosts`.

use serde_json::{Value, json};

use super::call::Call;
use super::fields::{Fields, merged};
use super::queues;
use super::reply::{ApiError, Reply, Result};
use crate::topology::records::HostSettings;

pub(super) async fn answer(call: &Call<'_>, path: &[&str]) -> Result<Reply> {
    let topology = call.gateway.topology();
    match (call.method, path) {
        ("GET", []) => Ok(Reply::list(describe(call, None).await?)),
        ("GET", [name]) => Reply::first(describe(call, Some(name)).await?),
        ("PUT", [name]) => {
            Ok(Reply::stored(topology.put_host(&call.caller, name, read(&call.fields()?)?).await?))
        }
        ("DELETE", [name]) => {
            topology.delete_host(&call.session(name).await?).await?;
            Ok(Reply::NoContent)
        }
        _ => Err(ApiError::unsupported()),
    }
}

pub(super) fn read(fields: &Fields) -> Result<HostSettings> {
    // Files of definitions have the settings in `metadata`.
    let mut all = fields.clone();
    all.0.extend(fields.object("metadata")?.0);
    let is_quorum_default = match all.text("default_queue_type")? {
        None | Some("" | "classic" | "undefined") => false,
        Some("quorum") => true,
        Some(other) => return Err(ApiError::bad_request(format!("unsupported queue type '{other}'"))),
    };
    let description = all.text("description")?.unwrap_or_default().to_owned();
    Ok(HostSettings { description, tags: all.tags()?, is_quorum_default })
}

/// The members that a file of definitions has.
pub(super) fn definition(name: &str, settings: &HostSettings) -> Value {
    let HostSettings { description, tags, is_quorum_default } = settings;
    let queue_type = if *is_quorum_default { "quorum" } else { "classic" };
    let metadata = json!({ "description": description, "tags": tags, "default_queue_type": queue_type });
    merged(json!({ "name": name, "metadata": metadata }), metadata)
}

async fn describe(call: &Call<'_>, host: Option<&&str>) -> Result<Vec<Value>> {
    let mut items = Vec::new();
    for session in call.sessions(host).await? {
        let figures = call.rates.figures(&queues::read_all(&session).await?);
        let state = json!({
            "tracing": false, "cluster_state": { call.node_name(): "running" },
            "message_stats": figures.message_stats(),
        });
        items.push(merged(merged(definition(session.vhost(), &session.settings), state), figures.depths()));
    }
    Ok(items)
}
