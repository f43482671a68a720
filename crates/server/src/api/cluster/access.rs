//! `phalanx.v1.AccessControl`: users and roles, their rules, quotas and access keys.

use std::time::Duration;

use futures::future::join_all;
use phalanx_levels::Feature;
use phalanx_proto::v1;
use phalanx_proto::v1::access_control_server::AccessControl;
use phalanx_raft::RaftOptions;
use phalanx_state_machine::command::{
    Access, AccessRule, CommandKind, DeleteAccess, Quota, RevokeAccessKeys,
};
use phalanx_state_machine::ids::NodeId;
use phalanx_state_machine::machine::Machine;
use phalanx_state_machine::reply::Reply;
use prost::Message as _;
use tonic::{Request, Response, Status};

use super::{access_check, audit};
use crate::api::admin_call::{AdminApi, AdminCall, RequestTarget, submit, wait_founded};
use crate::api::page::page_size;
use crate::api::retry::time_left;
use crate::auth::access::is_caller;
use crate::auth::authorize;
use crate::net::forward::CallKind;
use crate::replica::{CATALOG, Replica};
use crate::routing::catalog_reader;
use crate::routing::node_state::NodeState;
use crate::status::{self, Reason};

/// A page ends with the entry that brings it to this size, bytes. Any client accepts a response of 4 MiB, and
/// no entry has a quarter of that.
const PAGE_BYTES_MAX: usize = 2 * 1024 * 1024;
/// Timeout for a change to reach the other nodes. One unhealthy node must not block the revocation of a key.
const SPREAD_MAX: Duration = Duration::from_secs(3);
/// Interval at which a node that lacks the change is polled.
const SPREAD_PAUSE: Duration = Duration::from_millis(50);

#[tonic::async_trait]
impl AccessControl for AdminApi {
    async fn put_access(
        &self,
        request: Request<v1::PutAccessRequest>,
    ) -> Result<Response<v1::PutAccessResponse>, Status> {
        let rule = &authorize::PUT_ACCESS;
        let call = self.admit(request, rule, |_| RequestTarget::Cluster)?;
        if let Some(access) = &call.request.access {
            call.state.access.audit.record_access_change(&call.caller, rule, &access.name);
        }
        if call.request.access.as_ref().is_some_and(names_subscribe) {
            // An older leader would store the rule without the action.
            catalog_reader::check_supported(call.state, Feature::ObjectRules, "the action `subscribe`")?;
        }
        call.at_catalog(CallKind::Write, async |replica| {
            wait_founded(&replica, call.deadline).await?;
            let command = put_command(&call, &replica).await?;
            change(&call, &replica, command).await.map(|()| v1::PutAccessResponse {})
        })
        .await
    }

    async fn delete_access(
        &self,
        request: Request<v1::DeleteAccessRequest>,
    ) -> Result<Response<v1::DeleteAccessResponse>, Status> {
        let rule = &authorize::DELETE_ACCESS;
        let call = self.admit(request, rule, |_| RequestTarget::Cluster)?;
        call.state.access.audit.record_access_change(&call.caller, rule, &call.request.name);
        call.at_catalog(CallKind::Write, async |replica| {
            wait_founded(&replica, call.deadline).await?;
            let delete = CommandKind::DeleteAccess(DeleteAccess { name: call.request.name.clone() });
            change(&call, &replica, delete).await.map(|()| v1::DeleteAccessResponse {})
        })
        .await
    }

    async fn list_access(
        &self,
        request: Request<v1::ListAccessRequest>,
    ) -> Result<Response<v1::ListAccessResponse>, Status> {
        let call = self.admit(request, &authorize::LIST_ACCESS, |_| RequestTarget::Cluster)?;
        let v1::ListAccessRequest { page_size, page_token, with_warnings } = &call.request;
        call.read_catalog(|replica| {
            let mut page = replica.group.read(|machine| {
                let all = machine.catalog_state().into_iter().flat_map(|catalog| catalog.access());
                first_page(all.filter(|access| access.name > *page_token).collect(), *page_size)
            });
            if *with_warnings {
                add_warnings(call.state, &mut page);
            }
            Ok(page)
        })
        .await
    }

    async fn create_access_key(
        &self,
        request: Request<v1::CreateAccessKeyRequest>,
    ) -> Result<Response<v1::CreateAccessKeyResponse>, Status> {
        let rule = &authorize::CREATE_ACCESS_KEY;
        let call = self.admit(request, rule, |_| RequestTarget::Cluster)?;
        call.state.access.audit.record_access_change(&call.caller, rule, &call.request.name);
        call.at_catalog(CallKind::Write, async |replica| create_key(&call, &replica).await).await
    }

    async fn revoke_access_keys(
        &self,
        request: Request<v1::RevokeAccessKeysRequest>,
    ) -> Result<Response<v1::RevokeAccessKeysResponse>, Status> {
        let rule = &authorize::REVOKE_ACCESS_KEYS;
        let call = self.admit(request, rule, |_| RequestTarget::Cluster)?;
        call.state.access.audit.record_access_change(&call.caller, rule, &call.request.name);
        check_caller_name(&call.request.name)?;
        call.at_catalog(CallKind::Write, async |replica| {
            wait_founded(&replica, call.deadline).await?;
            let revoke = CommandKind::RevokeAccessKeys(RevokeAccessKeys { name: call.request.name.clone() });
            change(&call, &replica, revoke).await.map(|()| v1::RevokeAccessKeysResponse {})
        })
        .await
    }

    async fn check(&self, request: Request<v1::CheckRequest>) -> Result<Response<v1::CheckResponse>, Status> {
        let call = self.admit(request, &authorize::CHECK, |_| RequestTarget::Cluster)?;
        access_check::answer(&call).map(Response::new)
    }

    async fn read_audit(
        &self,
        request: Request<v1::ReadAuditRequest>,
    ) -> Result<Response<v1::ReadAuditResponse>, Status> {
        let call =
            self.admit(request, &authorize::READ_AUDIT, |asked| RequestTarget::Namespace(&asked.namespace))?;
        audit::read(&call).await.map(Response::new)
    }
}

/// Returns the access key of the named caller. An administrator without an access entry gets an empty entry,
/// because a key belongs to an entry.
async fn create_key(
    call: &AdminCall<'_, v1::CreateAccessKeyRequest>,
    replica: &Replica,
) -> Result<v1::CreateAccessKeyResponse, Status> {
    let name = &call.request.name;
    let control = &call.state.access;
    check_caller_name(name)?;
    let secret = control.cluster_secret().ok_or_else(|| {
        let why =
            "access keys need the setting `access.key_secret` on all nodes: see docs/operating/security.md";
        status::new(Reason::Invalid, why)
    })?;
    wait_founded(replica, call.deadline).await?;
    catalog_reader::linearize(replica, time_left(call.deadline)).await?;
    if !has_entry(replica, name) {
        if !control.is_administrator(name) {
            let why =
                format!("there is no access entry {name:?}: give it a rule first (`phalanx access allow`)");
            return Err(status::invalid("name", why));
        }
        change(call, replica, put_entry(Access { name: name.clone(), ..Access::default() })).await?;
    }
    let generation = replica.group.read(|machine| {
        let mut generations = machine.catalog_state()?.key_generations();
        generations.find(|(known, _)| known == name).map(|(_, generation)| generation)
    });
    let generation = generation.ok_or_else(|| status::invalid("name", "its entry was deleted meanwhile"))?;
    let (id, secret) = secret.access_key(name, generation);
    Ok(v1::CreateAccessKeyResponse { id, secret })
}

fn put_entry(access: Access) -> CommandKind {
    let put = if access.is_known_at_level_1() { CommandKind::PutAccess } else { CommandKind::PutNewAccess };
    put(access)
}

fn check_caller_name(name: &str) -> Result<(), Status> {
    if is_caller(name) {
        return Ok(());
    }
    Err(status::invalid(
        "name",
        format!("{name:?} has no access keys: must be user:NAME, cert:URI or token:SUBJECT"),
    ))
}

fn has_entry(replica: &Replica, name: &str) -> bool {
    let find = |machine: &Machine| Some(machine.catalog_state()?.access().any(|known| known.name == name));
    replica.group.read(find).unwrap_or(false)
}

/// The command that stores an entry.
async fn put_command(
    call: &AdminCall<'_, v1::PutAccessRequest>,
    replica: &Replica,
) -> Result<CommandKind, Status> {
    let v1::PutAccessRequest { access, password, knows_subscribe } = call.request.clone();
    let access = access.unwrap_or_default();
    // If the hash is kept, it must be that of the version which is replaced.
    catalog_reader::linearize(replica, time_left(call.deadline)).await?;
    let current = replica.group.read(|machine| {
        let mut known = machine.catalog_state()?.access();
        known
            .find(|known| known.name == access.name)
            .map(|known| (known.password.clone(), known.names_subscribe()))
    });
    let (hashed, had_subscribe) = current.unwrap_or_default();
    if had_subscribe && !knows_subscribe && !names_subscribe(&access) {
        let why = "the entry has rules about `subscribe`, which this client would drop: use a newer one";
        return Err(status::invalid("knows_subscribe", why));
    }
    let control = &call.state.access;
    let password = if password.is_empty() {
        if access.has_password { hashed } else { String::new() }
    } else if !hashed.is_empty() && control.verify_password(&password, &hashed).await? {
        // An unchanged password keeps its hash, so that the catalog recognises a retry, and logins stay
        // valid.
        hashed
    } else {
        let warning = crate::auth::access::weak_password_warning(&access.name, &password);
        let hashed = control.hash_password(password).await?;
        if let Some(warning) = warning {
            tracing::warn!(warning, "a weak password is being set");
        }
        hashed
    };
    let rules = access.rules.into_iter().map(rule_from_proto).collect::<Result<_, _>>()?;
    let v1::Access { name, version, roles, quota, .. } = access;
    let quota = quota.map(quota_from_proto).filter(|quota| *quota != Quota::default());
    Ok(put_entry(Access { name, version, rules, roles, password, quota, ..Access::default() }))
}

/// Changes the access entries in the catalog. When the call returns, the change is in force on all reachable
/// nodes.
async fn change<Q>(call: &AdminCall<'_, Q>, replica: &Replica, command: CommandKind) -> Result<(), Status> {
    match submit(replica, call.deadline, command).await? {
        Reply::Done => _ = call.state.access.load_rules(&replica.group),
        other => return Err(status::unexpected_reply(other)),
    }
    // The other nodes learn of the commit from the next heartbeat. The caller's next call may go to any of
    // them, so the response waits for that.
    tokio::time::sleep(call.state.groups.pace().allow_link(2 * RaftOptions::default().heartbeat)).await;
    let others = call.state.peers.all().into_iter().filter(|(node, _)| *node != call.state.node());
    let spread = join_all(others.map(|(node, _)| wait_for_rules(call.state, node)));
    if tokio::time::timeout(SPREAD_MAX.min(time_left(call.deadline) / 2), spread).await.is_err() {
        tracing::warn!("a change of access rules is confirmed, although a node does not have it yet");
    }
    Ok(())
}

/// Waits until a node has the rules that are in force here, or counts as unreachable.
async fn wait_for_rules(state: &NodeState, node: NodeId) {
    while state.peers.get(node).is_some_and(|peer| peer.is_reachable()) {
        let own = state.access.loaded_digest();
        let answer = state.peers.ask_leadership(node, CATALOG).await;
        // A follower of an older version sends no digest.
        if answer.is_some_and(|answer| answer.access_digest.is_none_or(|digest| digest == own)) {
            return;
        }
        tokio::time::sleep(SPREAD_PAUSE).await;
    }
}

/// The first page of `entries`, by name.
fn first_page(mut entries: Vec<&Access>, size: u32) -> v1::ListAccessResponse {
    entries.sort_by(|one, other| one.name.cmp(&other.name));
    let size = page_size(size);
    let mut access = Vec::<v1::Access>::new();
    let mut bytes = 0;
    let mut next_page_token = String::new();
    for one in entries {
        if access.len() >= size || bytes >= PAGE_BYTES_MAX {
            next_page_token = access.last().map(|last| last.name.clone()).unwrap_or_default();
            break;
        }
        let one = access_to_proto(one);
        bytes += one.encoded_len();
        access.push(one);
    }
    v1::ListAccessResponse { access, next_page_token, warnings: Vec::new() }
}

/// Adds the warnings about the entries of a page, and ends it early if it gets too large.
fn add_warnings(state: &NodeState, page: &mut v1::ListAccessResponse) {
    let catalog = &state.catalog().group;
    state.access.load_rules(catalog);
    let aliases = |namespace: &str, name: &str| {
        catalog.read(|machine| machine.catalog_state()?.alias_target(namespace, name))
    };
    let mut bytes = 0;
    for entry in std::mem::take(&mut page.access) {
        if bytes >= PAGE_BYTES_MAX {
            page.next_page_token = page.access.last().map(|last| last.name.clone()).unwrap_or_default();
            return;
        }
        for found in state.access.warnings(&entry.name, &aliases) {
            let warning = v1::AccessWarning {
                entry: entry.name.clone(),
                rule: Some(rule_to_proto(&found.rule)),
                text: found.text,
                awaits_upgrade: found.awaits_upgrade,
            };
            bytes += warning.encoded_len();
            page.warnings.push(warning);
        }
        bytes += entry.encoded_len();
        page.access.push(entry);
    }
}

fn names_subscribe(access: &v1::Access) -> bool {
    access.rules.iter().any(|rule| rule.actions().any(|action| action == v1::AccessAction::Subscribe))
}

fn quota_from_proto(quota: v1::Quota) -> Quota {
    let v1::Quota { connections, calls, bytes_per_second, unacked, queues, bytes } = quota;
    Quota { connections, calls, bytes_per_second, unacked, queues, bytes }
}

fn quota_to_proto(quota: Quota) -> v1::Quota {
    let Quota { connections, calls, bytes_per_second, unacked, queues, bytes } = quota;
    v1::Quota { connections, calls, bytes_per_second, unacked, queues, bytes }
}

/// Every action, with its bit in the catalog.
const ACTIONS: [(v1::AccessAction, u32); 7] = [
    (v1::AccessAction::Send, AccessRule::SEND),
    (v1::AccessAction::Receive, AccessRule::RECEIVE),
    (v1::AccessAction::Browse, AccessRule::BROWSE),
    (v1::AccessAction::Manage, AccessRule::MANAGE),
    (v1::AccessAction::Observe, AccessRule::OBSERVE),
    (v1::AccessAction::Cluster, AccessRule::CLUSTER),
    (v1::AccessAction::Subscribe, AccessRule::SUBSCRIBE),
];

fn rule_from_proto(rule: v1::AccessRule) -> Result<AccessRule, Status> {
    let mut actions = 0;
    for action in &rule.actions {
        let known = ACTIONS.iter().find(|(known, _)| i32::from(*known) == *action);
        let (_, bit) =
            known.ok_or_else(|| status::invalid("access.rules.actions", "names an unknown action"))?;
        actions |= bit;
    }
    let v1::AccessRule { deny, namespace, queue, is_prefix, .. } = rule;
    Ok(AccessRule { deny, actions, namespace, queue, is_prefix })
}

pub(super) fn rule_to_proto(rule: &AccessRule) -> v1::AccessRule {
    let actions = ACTIONS.iter().filter(|(_, bit)| rule.actions & bit != 0);
    v1::AccessRule {
        deny: rule.deny,
        actions: actions.map(|(action, _)| (*action).into()).collect(),
        namespace: rule.namespace.clone(),
        queue: rule.queue.clone(),
        is_prefix: rule.is_prefix,
    }
}

pub(in crate::api) fn access_to_proto(access: &Access) -> v1::Access {
    v1::Access {
        name: access.name.clone(),
        version: access.version,
        rules: access.rules.iter().map(rule_to_proto).collect(),
        roles: access.roles.clone(),
        has_password: !access.password.is_empty(),
        quota: access.quota.map(quota_to_proto),
    }
}
