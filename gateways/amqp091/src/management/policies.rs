//! `/api/policies` and `/api/operator-policies`.

use serde_json::{Value, json};

use super::call::Call;
use super::fields::Fields;
use super::reply::{ApiError, Reply, Result};
use crate::topology::keys::{NO_FEDERATION, expiry_warning, is_of_federation};
use crate::topology::records::Policy;
use crate::topology::{MISSES_QUEUES, Session};

pub(super) async fn answer(call: &Call<'_>, path: &[&str], is_operator: bool) -> Result<Reply> {
    let sessions = call.sessions(path.first()).await?;
    let mut found = list(&sessions, is_operator).await?;
    found.retain(|policy| path.get(1).is_none_or(|name| policy["name"] == *name));
    match (call.method, path, sessions.as_slice()) {
        ("GET", [] | [_], _) => Ok(Reply::list(found)),
        ("GET", [_, _], _) => Reply::first(found),
        ("PUT", [_, name], [session]) => {
            let policy = read(name, &call.fields()?, is_operator)?;
            if let Some(warning) = policy.definition.get("expires").and_then(expiry_warning) {
                call.warn(warning);
            }
            if policy.definition.keys().any(|key| is_of_federation(key)) {
                call.warn(NO_FEDERATION);
            }
            let is_new = session.policies().put(policy.clone()).await?;
            session.policies().apply().await?;
            if !session.policies().missed_queues(&policy, &session.queues().list().await?).is_empty() {
                call.warn(MISSES_QUEUES);
            }
            Ok(Reply::stored(is_new))
        }
        ("DELETE", [_, name], [session]) => {
            Reply::first(found)?;
            session.policies().delete(name, is_operator).await?;
            session.policies().apply().await?;
            Ok(Reply::NoContent)
        }
        _ => Err(ApiError::unsupported()),
    }
}

pub(crate) fn read(name: &str, fields: &Fields, is_operator: bool) -> Result<Policy> {
    Ok(Policy {
        name: name.to_owned(),
        is_operator,
        pattern: fields.required("pattern")?.to_owned(),
        apply_to: fields.text("apply-to")?.unwrap_or("all").to_owned(),
        priority: fields.number("priority")?.unwrap_or(0),
        definition: fields.object("definition")?.0.into_iter().collect(),
        set_at_level: None,
    })
}

pub(super) async fn list(sessions: &[Session], is_operator: bool) -> Result<Vec<Value>> {
    let mut items = Vec::new();
    for session in sessions {
        let policies =
            session.policies().list().await?.into_iter().filter(|policy| policy.is_operator == is_operator);
        items.extend(policies.map(|policy| {
            json!({
                "vhost": session.vhost(), "name": policy.name, "pattern": policy.pattern,
                "apply-to": policy.apply_to, "definition": policy.definition, "priority": policy.priority,
            })
        }));
    }
    Ok(items)
}
