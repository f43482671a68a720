//! `DescribeAcls`, `CreateAcls` and `DeleteAcls`, and the authorized operations that other responses report.
//!
//! Rules are read and written on behalf of the caller, so the node checks the `cluster` permission and writes
//! the audit log.

use std::collections::{BTreeMap, BTreeSet};

use phalanx_client::{Access, AccessAction, AccessRule, Error};
use phalanx_gateway::Resource;
use phalanx_levels::Feature;

use crate::acl::operations::{
    self, ALTER_GROUP_CONFIGS, CLUSTER, CLUSTER_NAME, Operation, READ_GROUP_CONFIGS,
};
use crate::acl::{self, ALTER, Acl, DESCRIBE, GROUP, GROUP_PREFIX, TOPIC};
use crate::codec::ErrorCode;
use crate::codec::messages::*;
use crate::connection::Session;
use crate::error::Refusal;
use crate::topics::KafkaTopic;

/// Maximum attempts to change an access entry that others change concurrently. Terraform sends ten requests
/// at a time.
const ATTEMPTS_MAX: usize = 32;
/// Kafka's value for authorized operations that the client did not request.
const NOT_ASKED: i32 = i32::MIN;

pub(crate) async fn describe(session: &Session, filter: AclFilter) -> DescribeAclsResponse {
    let mut by_resource: BTreeMap<_, Vec<AclDescription>> = BTreeMap::new();
    let (error_code, error_message) = Refusal::split(find(session, &filter).await.map(|acls| {
        for acl in acls {
            let Acl { principal, host, operation, permission_type, .. } = acl;
            let resource = (acl.resource_type, acl.resource_name, acl.resource_pattern_type);
            let description = AclDescription { principal, host, operation, permission_type };
            by_resource.entry(resource).or_default().push(description);
        }
    }));
    let resources = by_resource.into_iter().map(|((resource_type, resource_name, pattern_type), acls)| {
        DescribeAclsResource { resource_type, resource_name, pattern_type, acls }
    });
    DescribeAclsResponse { error_code, error_message, resources: resources.collect(), ..Default::default() }
}

/// `CreateAcls`. An ACL that Kafka would reject fails individually, as in Kafka. The others are stored all or
/// nothing: a grant without the denial that came with it would allow too much.
pub(crate) async fn create(session: &Session, request: CreateAclsRequest) -> CreateAclsResponse {
    let admitted = entries(session).await.map(drop);
    let stored = if admitted.is_ok() { create_all(session, &request.creations).await } else { Ok(()) };
    let outcome = |acl| {
        let (error_code, error_message) =
            Refusal::split(admitted.clone().and(acl::check_form(acl).map_err(invalid)).and(stored.clone()));
        AclCreationResult { error_code, error_message }
    };
    CreateAclsResponse { throttle_time_ms: 0, results: request.creations.iter().map(outcome).collect() }
}

async fn create_all(session: &Session, acls: &[Acl]) -> Result<(), Refusal> {
    let gateway = &session.gateway;
    let none_stored = |why| invalid(&format!("no ACL of the request is stored: {why}"));
    let mut by_entry: BTreeMap<String, BTreeSet<AccessRule>> = BTreeMap::new();
    for acl in acls {
        if acl::check_form(acl).is_err() {
            continue;
        }
        if acl::needs_level(acl) && !gateway.features.has(Feature::OperationAcls) {
            return Err(none_stored("the topic * and operations of administration need feature level 10"));
        }
        let (entry, rules) = acl::to_rules(acl, &gateway.settings.namespace).map_err(none_stored)?;
        by_entry.entry(entry).or_default().extend(rules);
    }
    // Entries are stored one by one. Denials go first, in case this gateway stops in between.
    let mut wanted: Vec<_> = by_entry.into_iter().collect();
    wanted.sort_by_key(|(_, rules)| rules.iter().all(|rule| !rule.deny));
    let mut added = Vec::new();
    for (name, rules) in wanted {
        let missing_in = |entry: &Access| -> Vec<_> {
            rules.iter().filter(|rule| !entry.rules.contains(rule)).cloned().collect()
        };
        let add = |entry: &mut Access| {
            entry.rules.extend(missing_in(entry));
            Ok(())
        };
        match change(session, &name, add).await {
            Ok(before) => added.push((missing_in(&before), before)),
            // The entry may have been stored, and the client retries the request.
            Err(refusal) if refusal.code == ErrorCode::RequestTimedOut => return Err(refusal),
            Err(refusal) => return take_back(session, added).await.and(Err(refusal)),
        }
    }
    Ok(())
}

/// Rolls back a failed `CreateAcls`: removes the rules that were added to each of these entries.
async fn take_back(session: &Session, added: Vec<(Vec<AccessRule>, Access)>) -> Result<(), Refusal> {
    for (rules, before) in added.into_iter().rev() {
        let remove = |entry: &mut Access| {
            entry.rules.retain(|rule| !rules.contains(rule));
            Ok(())
        };
        let changed = change(session, &before.name, remove).await?;
        // Delete an entry that the request created: even an empty one grants the rules of `User:*`.
        if before.version == 0 && changed == (Access { version: changed.version, rules, ..before }) {
            session.client.admin().delete_access(&changed.name).await.map_err(refusal)?;
        }
    }
    Ok(())
}

pub(crate) async fn delete(session: &Session, request: DeleteAclsRequest) -> DeleteAclsResponse {
    let mut response = DeleteAclsResponse::default();
    for filter in request.filters {
        let mut acls = Vec::new();
        let deleted = async {
            for acl in find(session, &filter).await? {
                let (error_code, error_message) = Refusal::split(delete_one(session, &acl).await);
                acls.push(DeleteAclsMatchingAcl {
                    error_code,
                    error_message,
                    resource_type: acl.resource_type,
                    resource_name: acl.resource_name,
                    pattern_type: acl.resource_pattern_type,
                    principal: acl.principal,
                    host: acl.host,
                    operation: acl.operation,
                    permission_type: acl.permission_type,
                });
            }
            Ok(())
        };
        let (error_code, error_message) = Refusal::split(deleted.await);
        response.filter_results.push(DeleteAclsFilterResult {
            error_code,
            error_message,
            matching_acls: acls,
        });
    }
    response
}

async fn delete_one(session: &Session, acl: &Acl) -> Result<(), Refusal> {
    let namespace = &session.gateway.settings.namespace;
    let (name, rules) = acl::to_rules(acl, namespace).map_err(invalid)?;
    let remove = |entry: &mut Access| {
        for rule in
            entry.rules.iter_mut().filter(|rule| acl::from_rule(&entry.name, rule, namespace).contains(acl))
        {
            let own = rules.iter().find(|own| own.names == rule.names && own.namespace == rule.namespace);
            let own = own.ok_or("this is part of a wider rule: change it with `phalanx access`")?;
            rule.actions.retain(|action| !acl::deleted_actions(acl, own).contains(action));
        }
        entry.rules.retain(|rule| !rule.actions.is_empty());
        Ok(())
    };
    let before = change(session, &name, remove).await?;
    if by_group_ids(session, &before).contains(acl) && session.gateway.features.has(Feature::OperationAcls) {
        return Err(invalid(
            "a rule for this name also covers other objects: change it with `phalanx access`",
        ));
    }
    Ok(())
}

async fn find(session: &Session, filter: &AclFilter) -> Result<Vec<Acl>, Refusal> {
    let namespace = &session.gateway.settings.namespace;
    let mut found = Vec::new();
    let all = entries(session).await?;
    let knows_client_names = session.gateway.features.has(Feature::OperationAcls);
    let acls_of = if knows_client_names { acl::from_rule } else { acl::from_stored_names };
    for entry in all {
        let mut seen = BTreeSet::new();
        let acls = entry.rules.iter().flat_map(|rule| acls_of(&entry.name, rule, namespace));
        let of_groups = if knows_client_names { by_group_ids(session, &entry) } else { Vec::new() };
        found.extend(acls.chain(of_groups).filter(|acl| {
            acl::matches(filter, acl)
                && seen.insert((
                    acl.resource_type,
                    acl.resource_name.clone(),
                    acl.resource_pattern_type,
                    acl.operation,
                    acl.permission_type,
                ))
        }));
    }
    Ok(found)
}

/// The ACLs of those rules that name groups by their bare ids.
fn by_group_ids(session: &Session, entry: &Access) -> Vec<Acl> {
    let namespace = &session.gateway.settings.namespace;
    let directory = session.gateway.callers.directory();
    let acl_of = |rule: &AccessRule| {
        let acl = acl::from_group_id(&entry.name, &entry.rules, rule, namespace)?;
        let name = format!("{GROUP_PREFIX}{}", acl.resource_name);
        let group = Resource::Name { namespace, name: &name };
        // An allow rule refers to the queue of that name, if there is one.
        (rule.deny || directory.allows(&entry.name, AccessAction::Receive, group, None)).then_some(acl)
    };
    entry.rules.iter().filter_map(acl_of).collect()
}

/// Applies `edit` to an access entry, and returns the entry as it was before. Retries on a version conflict,
/// so `edit` may run several times.
async fn change(
    session: &Session,
    name: &str,
    edit: impl Fn(&mut Access) -> Result<(), &'static str>,
) -> Result<Access, Refusal> {
    for _ in 0..ATTEMPTS_MAX {
        let all = entries(session).await?;
        let before = all
            .into_iter()
            .find(|entry| entry.name == name)
            .unwrap_or(Access { name: name.to_owned(), ..Access::default() });
        let mut entry = before.clone();
        edit(&mut entry).map_err(invalid)?;
        if entry == before {
            return Ok(before);
        }
        match session.client.admin().put_access(entry, None).await {
            Err(Error::VersionMismatch { .. }) => {}
            outcome => return outcome.map(|()| before).map_err(refusal),
        }
    }
    Err(Refusal::new(ErrorCode::RequestTimedOut, "the principal's rules were changed concurrently: retry"))
}

async fn entries(session: &Session) -> Result<Vec<Access>, Refusal> {
    if !session.gateway.callers.directory().is_proof_required() {
        return Err(Refusal::new(
            ErrorCode::SecurityDisabled,
            "access.enabled is off, so ACLs would not be enforced",
        ));
    }
    session.client.admin().access_list().await.map_err(refusal)
}

fn refusal(error: Error) -> Refusal {
    match error {
        Error::Denied { .. } => Refusal::new(ErrorCode::ClusterAuthorizationFailed, error.to_string()),
        _ => error.into(),
    }
}

fn invalid(why: &str) -> Refusal {
    Refusal::new(ErrorCode::InvalidRequest, why)
}

/// The authorized operations of a topic, as a bit field. The caller must be allowed to describe the topic.
pub(super) async fn topic_operations(session: &Session, topic: &KafkaTopic, is_asked: bool) -> i32 {
    if !is_asked {
        return NOT_ASKED;
    }
    let log = topic.log_name(0);
    let of_actions =
        TOPIC.operations(|action| action != AccessAction::Manage && session.allows(action, &log, None));
    bits(&of_actions) | bits(&[DESCRIBE]) | administration(session, TOPIC.code, &topic.name, &[log]).await
}

/// The authorized operations of a group, as a bit field. Does not ask a node, so the result can include a
/// config operation that one rule allows and another denies.
pub(crate) fn group_operations(session: &Session, group: &str, is_asked: bool) -> i32 {
    if !is_asked {
        return NOT_ASKED;
    }
    let may = |action| session.check_group(action, group, None).is_ok();
    let has = |operation: Operation| session.allows(operation.action, &operation.rule_name(group), None);
    let may_alter = may(AccessAction::Manage) || has(ALTER_GROUP_CONFIGS);
    let mut allowed = GROUP.operations(may);
    allowed.extend(may_alter.then_some(ALTER_GROUP_CONFIGS.code));
    allowed.extend((may_alter || has(READ_GROUP_CONFIGS)).then_some(READ_GROUP_CONFIGS.code));
    bits(&allowed)
}

pub(super) async fn cluster_operations(session: &Session, is_asked: bool) -> i32 {
    if !is_asked {
        return NOT_ASKED;
    }
    match administration(session, CLUSTER, CLUSTER_NAME, &[]).await {
        allowed if allowed & bits(&[DESCRIBE]) == 0 => 0,
        allowed if session.allows_for_cluster(AccessAction::Cluster) => allowed | bits(&[ALTER]),
        allowed => allowed,
    }
}

/// The bit field of the administrative [`operations`] that the caller may perform on a resource.
async fn administration(session: &Session, kind: i8, resource: &str, names: &[String]) -> i32 {
    let mut allowed = Vec::new();
    for operation in operations::ALL {
        if operation.kind == kind && session.check_operation(operation, resource, names, None).await.is_ok() {
            allowed.push(operation.code);
        }
    }
    bits(&allowed)
}

fn bits(operations: &[i8]) -> i32 {
    operations.iter().fold(0, |bits, operation| bits | 1 << operation)
}
