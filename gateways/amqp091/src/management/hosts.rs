//! `/api/vhosts`.

use http::StatusCode;
use phalanx_client::AccessAction;
use phalanx_gateway::{Caller, Resource};
use serde_json::{Value, json};

use super::call::Call;
use super::fields::{Fields, merged};
use super::reply::{ApiError, Reply, Result};
use super::users::Users;
use super::{figures, permissions, queues};
use crate::config::node_name;
use crate::statistics::Subject;
use crate::topology::records::HostSettings;
use crate::topology::{Session, Topology};
use crate::users::WrittenPermission;
use crate::{AmqpGateway, ReplyCode};

const PROTECTED: &str = "protected_from_deletion";

pub(super) async fn answer(call: &Call<'_>, path: &[&str]) -> Result<Reply> {
    let topology = call.gateway.topology();
    match (call.method, path) {
        ("GET", []) => Ok(Reply::list(describe(call, None).await?)),
        ("GET", [name]) => Reply::first(describe(call, Some(name)).await?),
        ("PUT", [name]) => {
            let fields = call.fields()?;
            let is_new = topology.put_host(&call.caller, name, read(&fields)?).await?;
            if let Some(reason) = protect_if_asked(topology, &call.caller, name, &fields).await? {
                tracing::warn!(%reason, "a virtual host is not protected from deletion");
                call.warn("'protected_from_deletion' has no effect: it needs a boolean and feature level 10");
            }
            if let Some(warning) = tracing_warning(&fields) {
                call.warn(warning);
            }
            // As in RabbitMQ, its creator may use it. Other logins have that right by their rules.
            if is_new
                && call.imported_tags.is_some()
                && let Some(user) = call.users().list().await?.remove(&call.caller.user)
            {
                let everything = WrittenPermission([".*"; 3].map(str::to_owned));
                permissions::replace(&call.users(), user.access, name, Some(everything)).await?;
            }
            Ok(Reply::stored(is_new))
        }
        ("DELETE", [name]) => {
            delete(call.gateway, &call.caller, &call.session(name).await?).await?;
            Ok(Reply::NoContent)
        }
        ("POST" | "DELETE", [name, "deletion", "protection"]) => {
            call.session(name).await?;
            topology.set_protected(&call.caller, name, call.method == "POST").await?;
            Ok(Reply::NoContent)
        }
        _ => Err(ApiError::unsupported()),
    }
}

/// Deletes a virtual host with its contents, and for an administrator the permissions in it.
pub(crate) async fn delete(gateway: &AmqpGateway, caller: &Caller, session: &Session) -> Result<()> {
    let deletion = gateway.topology().prepare_deletion(session)?;
    if gateway.topology().is_protected(session.vhost()) {
        let reason = format!("vhost '{}' is protected from deletion", session.vhost());
        return Err(ApiError::new(StatusCode::PRECONDITION_FAILED, reason));
    }
    // First, so that a deletion that was interrupted can be repeated.
    if gateway.callers().allows(caller, AccessAction::Manage, Resource::Cluster, None) {
        let users = Users::new(gateway.callers().client_of(caller).admin(), gateway.topology());
        permissions::remove_all(&users, session.vhost()).await?;
    }
    Ok(deletion.await?)
}

/// `Some`: why the cluster cannot do that. It is no error, because earlier releases took such definitions.
pub(super) async fn protect_if_asked(
    topology: &Topology,
    caller: &Caller,
    name: &str,
    fields: &Fields,
) -> Result<Option<String>> {
    let in_metadata = fields.object("metadata")?.flag(PROTECTED).transpose();
    match in_metadata.or(fields.flag(PROTECTED).transpose()) {
        Some(Ok(true)) => {}
        Some(Err(error)) => return Ok(Some(error.reason)),
        Some(Ok(false)) | None => return Ok(None),
    }
    match topology.set_protected(caller, name, true).await {
        Ok(()) => Ok(None),
        Err(error) if error.code == ReplyCode::PreconditionFailed => Ok(Some(error.text)),
        Err(error) => Err(error.into()),
    }
}

pub(super) fn tracing_warning(fields: &Fields) -> Option<&'static str> {
    let asks = |fields: &Fields| matches!(fields.flag("tracing"), Ok(Some(true)));
    let is_asked = asks(fields) || fields.object("metadata").is_ok_and(|metadata| asks(&metadata));
    is_asked.then_some("'tracing' of a virtual host has no effect: its messages are not traced")
}

pub(crate) fn read(fields: &Fields) -> Result<HostSettings> {
    // Files of definitions have the settings in `metadata`.
    let mut all = fields.clone();
    all.0.extend(fields.object("metadata")?.0);
    let is_quorum_default = match all.text("default_queue_type")? {
        None | Some("" | "classic" | "undefined") => false,
        Some("quorum") => true,
        Some(other) => return Err(ApiError::bad_request(format!("unsupported queue type '{other}'"))),
    };
    if let Some(warning) = tracing_warning(fields) {
        tracing::warn!("{warning}");
    }
    let description = all.text("description")?.unwrap_or_default().to_owned();
    Ok(HostSettings { description, tags: all.tags()?, is_quorum_default })
}

/// The members that a file of definitions has.
pub(super) fn definition(call: &Call<'_>, session: &Session) -> Value {
    let name = session.vhost();
    let HostSettings { description, tags, is_quorum_default } = &session.settings;
    let queue_type = if *is_quorum_default { "quorum" } else { "classic" };
    let mut metadata = json!({ "description": description, "tags": tags, "default_queue_type": queue_type });
    if call.gateway.topology().is_protected(name) {
        metadata[PROTECTED] = true.into();
    }
    merged(json!({ "name": name, "metadata": metadata }), metadata)
}

async fn describe(call: &Call<'_>, host: Option<&&str>) -> Result<Vec<Value>> {
    let sessions = call.sessions(host).await?;
    let subjects: Vec<_> = sessions.iter().map(|session| Subject::Host(session.vhost().to_owned())).collect();
    let counted = figures::read(call, &subjects).await;
    let nodes = call.gateway.callers().own().admin().status().await?.nodes;
    let states =
        nodes.iter().map(|node| (node_name(node.node), if node.reachable { "running" } else { "nodedown" }));
    let cluster_state: Value = states.collect();
    let mut items = Vec::new();
    for (session, counted) in sessions.iter().zip(counted) {
        let depths = call.rates.figures(&queues::read_all(session).await?).depths();
        let state = json!({
            "tracing": false,
            PROTECTED: call.gateway.topology().is_protected(session.vhost()),
            "cluster_state": cluster_state,
            "message_stats": figures::message_stats(&counted),
        });
        items.push(
            [state, depths, figures::bytes(&counted)].into_iter().fold(definition(call, session), merged),
        );
    }
    Ok(items)
}
