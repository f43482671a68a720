//! Policies: settings for all queues whose names match a pattern. See `Queues.PutPolicy`.

use std::collections::BTreeMap;

use phalanx_proto::any_message::UnaryMessage;
use phalanx_proto::v1;
use phalanx_state_machine::command::{CommandKind, PutPolicy, QueueKind};
use phalanx_state_machine::ids::QueueUid;
use phalanx_state_machine::machine::{Conditions, Fields};
use phalanx_state_machine::reply::Reply;
use tokio::time::Instant;
use tonic::{Response, Status};

use crate::api::admin_call::{AdminCall, known_levels, submit, wait_applied, wait_founded, warn_of_cleared};
use crate::api::retry::time_left;
use crate::convert;
use crate::net::forward::CallKind;
use crate::replica::Replica;
use crate::routing::catalog_reader;
use crate::routing::node_state::NodeState;
use crate::status;

/// A policy as clients write it.
pub(in crate::api) fn policy_from_proto(namespace: &str, policy: Option<v1::Policy>) -> PutPolicy {
    let policy = policy.unwrap_or_default();
    PutPolicy {
        namespace: namespace.to_owned(),
        name: policy.name,
        pattern: policy.pattern,
        precedence: policy.precedence,
        settings: convert::settings_from_proto(policy.settings),
    }
}

/// The policies of a namespace, as clients read them.
pub(in crate::api) fn list(replica: &Replica, namespace: &str) -> v1::ListPoliciesResponse {
    let policies = replica.group.read(|machine| {
        let policies = machine.catalog_state().map(|catalog| catalog.policies(namespace));
        policies.unwrap_or_default().into_iter().map(policy_to_proto).collect()
    });
    v1::ListPoliciesResponse { policies }
}

fn policy_to_proto(policy: &PutPolicy) -> v1::Policy {
    v1::Policy {
        name: policy.name.clone(),
        pattern: policy.pattern.clone(),
        precedence: policy.precedence,
        settings: Some(convert::settings_to_proto(&policy.settings)),
    }
}

/// Creates, changes or deletes the policy `name`, and responds once the shards of its queues have applied the
/// change.
pub(in crate::api) async fn change<Q, A>(
    call: &AdminCall<'_, Q>,
    name: &str,
    command: CommandKind,
    known: Option<v1::KnownSettings>,
) -> Result<Response<A>, Status>
where
    Q: UnaryMessage,
    A: UnaryMessage + Default,
{
    call.at_catalog(CallKind::Write, async |replica| {
        change_and_wait(call.state, &replica, call.deadline, (&call.namespace, name), command.clone(), known)
            .await?;
        Ok(A::default())
    })
    .await
}

async fn change_and_wait(
    state: &NodeState,
    replica: &Replica,
    deadline: Instant,
    policy: (&str, &str),
    mut command: CommandKind,
    known: Option<v1::KnownSettings>,
) -> Result<(), Status> {
    wait_founded(replica, deadline).await?;
    let turn = tokio::time::timeout_at(deadline, state.policy_changes.lock()).await;
    let turn = turn.map_err(|_| status::unavailable("other policies are being changed"))?;
    if let CommandKind::PutPolicy(put) = &mut command {
        catalog_reader::linearize(replica, time_left(deadline)).await?;
        let completed = replica
            .group
            .read(|machine| Some(machine.catalog_state()?.complete_policy(put, known_levels(known))));
        let completion = completed.ok_or_else(|| status::unavailable("the cluster is being founded"))?;
        let (settings, cleared) = completion.map_err(|why| status::invalid("settings", why))?;
        warn_of_cleared(&put.namespace, &put.name, true, &cleared);
        put.settings = settings;
    }
    let pattern_before = pattern_of(replica, policy);
    match submit(replica, deadline, command).await? {
        Reply::Done => {}
        other => return Err(status::unexpected_reply(other)),
    }
    drop(turn);
    // Queues that fit only the old pattern lose the settings of the policy.
    let patterns: Vec<_> = pattern_before.into_iter().chain(pattern_of(replica, policy)).collect();
    let mut changed = pending_queues(replica, policy.0, &patterns);
    let late = "the change is in the catalog, but not all queues have applied it in time: they will";
    wait_applied(replica, deadline, late, |catalog| {
        let is_applied = |(uid, version): &(QueueUid, u64)| {
            catalog.queue(*uid).is_none_or(|entry| entry.confirmed_version >= *version)
        };
        // This runs after each entry, so it must not look at a queue again that has applied the change.
        while changed.last().is_some_and(is_applied) {
            changed.pop();
        }
        changed.is_empty().then_some(())
    })
    .await
}

/// The pattern of a policy, if there is one of that name.
fn pattern_of(replica: &Replica, (namespace, name): (&str, &str)) -> Option<Conditions> {
    replica.group.read(|machine| {
        let policies = machine.catalog_state()?.policies(namespace);
        let policy = policies.into_iter().find(|policy| policy.name == name)?;
        Conditions::parse(&policy.pattern, "").ok()
    })
}

/// The queues of a namespace that fit one of the patterns and whose shards have not applied their latest
/// settings, with the versions of those.
fn pending_queues(replica: &Replica, namespace: &str, patterns: &[Conditions]) -> Vec<(QueueUid, u64)> {
    let no_headers = BTreeMap::new();
    let fits =
        |name: &str| patterns.iter().any(|pattern| pattern.matches(name, &no_headers, Fields::default()));
    replica.group.read(|machine| {
        let pending = machine.catalog_state().into_iter().flat_map(|catalog| catalog.pending());
        let queues = pending.filter(|entry| entry.namespace == namespace && entry.kind() == QueueKind::Queue);
        queues.filter(|entry| fits(&entry.name)).map(|entry| (entry.uid, entry.version)).collect()
    })
}
