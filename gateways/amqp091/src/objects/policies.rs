//! Policies and operator policies.

use phalanx_client::Queue;
use phalanx_gateway::objects::{
    Change, Definition, Detail, Field, Footprint, Object, ObjectError, ObjectId, Problem, Table, Value,
};
use serde_json::json;

use super::{OPERATOR_POLICY, POLICY, Result, arguments_text, id_of, link_to, spec};
use crate::management;
use crate::topology::keys::{NO_FEDERATION, is_of_federation};
use crate::topology::records::Policy;
use crate::topology::{DeclaredQueue, Destination, MISSES_QUEUES, PolicyTarget, Session};

pub(super) async fn list(session: &Session, kind: &str) -> Result<Vec<Object>> {
    let policies = session.policies().list().await?;
    let of_kind = policies.iter().filter(|policy| kind_of(policy.is_operator) == kind);
    let of_kind: Vec<_> = of_kind.collect();
    let queues = if of_kind.is_empty() { Vec::new() } else { session.queues().list().await? };
    Ok(of_kind.into_iter().map(|policy| object(session, policy, &queues)).collect())
}

pub(super) async fn describe(session: &Session, id: &ObjectId) -> Result<Detail> {
    let policy = find(session, &id.kind, &id.name).await?.ok_or_else(|| ObjectError::not_found(id))?;
    let mut governed = Table::new("In force for");
    let mut consider = |kind: &str, object: Destination, target| {
        if session.policies().name_for(object.name(), target, policy.is_operator).as_ref() == Some(&id.name) {
            governed.push(vec![Field::new("name", link_to(session, &object)), Field::new("kind", kind)]);
        }
    };
    let queues = session.queues().list().await?;
    for queue in &queues {
        if let Some(declared) = DeclaredQueue::of(queue) {
            consider("queue", Destination::Queue(queue.name.clone()), declared.policy_target());
        } else if !session.policies().in_force_for_foreign(queue).is_empty() {
            let target = PolicyTarget::Queue { is_quorum: false };
            consider("queue, only its dead letters", Destination::Queue(queue.name.clone()), target);
        }
    }
    for exchange in session.exchanges().list().await? {
        if !policy.is_operator && !exchange.name.is_empty() {
            consider("exchange", Destination::Exchange(exchange.name), PolicyTarget::Exchange);
        }
    }
    Ok(Detail::new(object(session, &policy, &queues)).with_table(governed))
}

/// A link to the policy that is in force for a queue or an exchange.
pub(super) fn in_force(session: &Session, name: &str, target: PolicyTarget, is_operator: bool) -> Value {
    let policy = session.policies().name_for(name, target, is_operator);
    policy.map_or(Value::Empty, |policy| id_of(session, kind_of(is_operator), &policy).into())
}

pub(super) fn definition(policy: &Policy) -> Definition {
    let members = json!({
        "pattern": policy.pattern,
        "apply-to": policy.apply_to,
        "priority": policy.priority,
        "definition": policy.definition,
    });
    spec::write(kind_of(policy.is_operator), &policy.name, members)
}

pub(super) async fn apply(session: &Session, wanted: &Definition, is_dry_run: bool) -> Result<Change> {
    let fields = spec::read(wanted, &["pattern", "apply-to", "priority", "definition"])?;
    let policy = management::policies::read(&wanted.name, &fields, wanted.kind == OPERATOR_POLICY)?;
    let current = find(session, &wanted.kind, &wanted.name).await?;
    let change = spec::change(current.as_ref().map(definition), &definition(&policy));
    match change {
        Change::Unchanged => {}
        _ if is_dry_run => _ = session.policies().plan(&policy).await?,
        _ => {
            session.policies().put(policy).await?;
            session.policies().apply().await?;
        }
    }
    Ok(change)
}

pub(super) fn footprint(wanted: &Definition) -> Footprint {
    let mut footprint = Footprint::default();
    footprint.resizes_others =
        wanted.spec.get("definition").is_some_and(|keys| keys.get("max-length-bytes").is_some());
    footprint
}

pub(super) async fn remove(session: &Session, id: &ObjectId) -> Result<()> {
    session.policies().delete(&id.name, id.kind == OPERATOR_POLICY).await?;
    Ok(session.policies().apply().await?)
}

async fn find(session: &Session, kind: &str, name: &str) -> Result<Option<Policy>> {
    let mut policies = session.policies().list().await?.into_iter();
    Ok(policies.find(|policy| policy.name == name && kind_of(policy.is_operator) == kind))
}

fn object(session: &Session, policy: &Policy, queues: &[Queue]) -> Object {
    let mut object = Object::new(id_of(session, kind_of(policy.is_operator), &policy.name))
        .with_field("pattern", policy.pattern.as_str())
        .with_field("apply_to", policy.apply_to.as_str())
        .with_field("priority", policy.priority.to_string())
        .with_field("definition", arguments_text(&policy.definition));
    if policy.definition.keys().any(|key| is_of_federation(key)) {
        object.trouble = Some(Problem::of_setting(NO_FEDERATION));
    }
    // This is no trouble, which would fail `check queues`: those queues keep the rules of their owners.
    match session.policies().missed_queues(policy, queues).first() {
        Some(first) => object.with_field("note", format!("{MISSES_QUEUES}, such as {first}")),
        None => object,
    }
}

fn kind_of(is_operator: bool) -> &'static str {
    if is_operator { OPERATOR_POLICY } else { POLICY }
}
