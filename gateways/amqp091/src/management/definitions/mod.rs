//! `/api/definitions`: a whole set-up as one JSON document, without messages.

mod access;
mod import;

use http::StatusCode;
use phalanx_client::AccessAction;
use serde_json::{Value, json};

use super::call::Call;
use super::reply::{ApiError, Reply, Result};
use super::{bindings, exchanges, hosts, limits, parameters, permissions, policies, queues, users};
use crate::topology::{Destination, Session};
pub use import::{ImportProblem, ImportReport, import_definitions, import_dev_definitions};

/// JSON values in the definitions of an administrator: about 12,000 queues or bindings.
const JSON_VALUES_MAX: usize = 100_000;
/// Operator policies are among the parameters, as this component.
const OPERATOR_POLICY: &str = "operator_policy";

pub(super) async fn answer(call: &Call<'_>, path: &[&str]) -> Result<Reply> {
    match (call.method, path) {
        ("GET", [] | [_]) => export(call, path.first()).await.map(Reply::Json),
        ("POST", [] | [_]) => {
            if let Some(host) = path.first() {
                call.session(host).await?;
            }
            let import = import::Import::new(
                call.gateway.topology(),
                &call.caller,
                call.users(),
                path.first().copied(),
            );
            let is_administrator = call.has_cluster_right(AccessAction::Manage);
            let document = if is_administrator { call.fields_within(JSON_VALUES_MAX) } else { call.fields() };
            let report = import.run(document?).await?;
            if report.failed.is_empty() {
                return Ok(if report.warnings.is_empty() {
                    Reply::NoContent
                } else {
                    Reply::Json(json!(report))
                });
            }
            let failed: Vec<_> = report.failed.iter().map(ToString::to_string).collect();
            let reason = format!("all was imported but this: {}", failed.join("; "));
            Ok(Reply::Failed(
                StatusCode::BAD_REQUEST,
                json!({ "error": "bad_request", "reason": reason, "report": report }),
            ))
        }
        _ => Err(ApiError::unsupported()),
    }
}

/// All that the caller may see.
async fn export(call: &Call<'_>, host: Option<&&str>) -> Result<Value> {
    let sessions = call.sessions(host).await?;
    let mut objects = ExportedObjects::default();
    for session in &sessions {
        objects.add(session).await?;
    }
    let parameters = list_parameters(call, host).await?;
    let version = call.gateway.settings().management_version();
    let policies = policies::list(&sessions, false).await?;
    let mut document = json!({
        "rabbit_version": version, "rabbitmq_version": version,
        "policies": policies, "parameters": parameters,
        "queues": objects.queues, "exchanges": objects.exchanges, "bindings": objects.bindings,
    });
    if host.is_none() {
        document["vhosts"] = sessions.iter().map(|session| hosts::definition(call, session)).collect();
        document["global_parameters"] = parameters::list(call).await?.into();
        document["topic_permissions"] = json!([]);
        if call.has_cluster_right(AccessAction::Manage) {
            let users = call.users().list().await?;
            document["permissions"] = permissions::list(&users, &call.host_names().await?).into();
            document["users"] = users.values().map(users::describe).collect();
        }
    }
    Ok(document)
}

/// RabbitMQ keeps operator policies and the limits of virtual hosts as parameters.
pub(super) async fn list_parameters(call: &Call<'_>, host: Option<&&str>) -> Result<Vec<Value>> {
    let sessions = call.sessions(host).await?;
    let mut parameters: Vec<_> =
        policies::list(&sessions, true).await?.into_iter().map(as_parameter).collect();
    for (host, value) in limits::of_hosts(call, host).await? {
        parameters.push(
            json!({ "component": limits::HOST_LIMITS, "vhost": host, "name": "limits", "value": value }),
        );
    }
    Ok(parameters)
}

fn as_parameter(mut policy: Value) -> Value {
    let [host, name] = ["vhost", "name"].map(|member| policy.as_object_mut()?.remove(member));
    json!({ "component": OPERATOR_POLICY, "vhost": host, "name": name, "value": policy })
}

#[derive(Default)]
struct ExportedObjects {
    queues: Vec<Value>,
    exchanges: Vec<Value>,
    bindings: Vec<Value>,
}

impl ExportedObjects {
    /// Leaves out what belongs to a connection, and what the server has named.
    async fn add(&mut self, session: &Session) -> Result<()> {
        let is_declarable = |name: &str| !name.is_empty() && !name.starts_with("amq.");
        let mut exported = std::collections::HashSet::new();
        for queue in session.queues().list().await? {
            let mut declared = queues::declaration_of(&queue);
            if declared.connection.is_none() && is_declarable(&queue.name) {
                declared.arguments.insert("x-queue-type".to_owned(), declared.type_name().into());
                self.queues.push(queues::definition(session, &queue.name, &declared));
                exported.insert(queue.name);
            }
        }
        for exchange in session.exchanges().list().await? {
            if is_declarable(&exchange.name) {
                self.exchanges.push(exchanges::definition(session, &exchange));
            }
        }
        for binding in session.bindings().list().await? {
            if !matches!(&binding.destination, Destination::Queue(name) if !exported.contains(name)) {
                self.bindings.push(bindings::definition(session, &binding));
            }
        }
        Ok(())
    }
}
