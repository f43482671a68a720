//! `DescribeAcls`, `CreateAcls` and `DeleteAcls`, and the operations that other calls report as authorized.
//!
//! Rules are read and written in the caller's name, so the node asks for the right `cluster`, and audits.

use std::collections::{BTreeMap, BTreeSet};

use phalanx_client::{Access, AccessAction, AccessRule, Error};
use phalanx_gateway::Resource;

use crate::acl::{self, ALTER, CREATE, DESCRIBE, DESCRIBE_CONFIGS, GROUP, IDEMPOTENT_WRITE, TOPIC};
use crate::codec::ErrorCode;
use crate::codec::messages::*;
use crate::connection::Session;
use crate::error::Refusal;
use crate::topics::KafkaTopic;

/// Attempts of a change while others change the same entry. Terraform makes ten calls at a time.
const ATTEMPTS_MAX: usize = 32;
/// Stands for operations that were not asked for.
const NOT_ASKED: i32 = i32::MIN;

pub(crate) async fn describe(session: &Session, filter: AclFilter) -> DescribeAclsResponse {
    let mut by_resource: BTreeMap<_, Vec<AclEntry>> = BTreeMap::new();
    let (error, message) = Refusal::split(find(session, &filter).await.map(|acls| {
        for Acl { kind, name, pattern, principal, host, operation, permission } in acls {
            by_resource.entry((kind, name, pattern)).or_default().push(AclEntry {
                principal,
                host,
                operation,
                permission,
            });
        }
    }));
    let resources = by_resource.into_iter().map(|((kind, name, pattern), acls)| ResourceAcls {
        kind,
        name,
        pattern,
        acls,
    });
    DescribeAclsResponse { error, message, resources: resources.collect(), ..Default::default() }
}

pub(crate) async fn create(session: &Session, request: CreateAclsRequest) -> CreateAclsResponse {
    let mut response = CreateAclsResponse::default();
    for acl in request.acls {
        let add = |entry: &mut Access, rules: &[AccessRule]| {
            let missing: Vec<_> = rules.iter().filter(|rule| !entry.rules.contains(rule)).cloned().collect();
            entry.rules.extend(missing);
            Ok(())
        };
        let (error, message) = Refusal::split(change(session, &acl, add).await);
        response.results.push(CreatedAcl { error, message });
    }
    response
}

pub(crate) async fn delete(session: &Session, request: DeleteAclsRequest) -> DeleteAclsResponse {
    let mut response = DeleteAclsResponse::default();
    for filter in request.filters {
        let mut acls = Vec::new();
        let deleted = async {
            for acl in find(session, &filter).await? {
                let (error, message) = Refusal::split(delete_one(session, &acl).await);
                let Acl { kind, name, pattern, principal, host, operation, permission } = acl;
                acls.push(DeletedAcl {
                    error,
                    message,
                    kind,
                    name,
                    pattern,
                    principal,
                    host,
                    operation,
                    permission,
                });
            }
            Ok(())
        };
        let (error, message) = Refusal::split(deleted.await);
        response.results.push(DeletedAcls { error, message, acls });
    }
    response
}

async fn delete_one(session: &Session, acl: &Acl) -> Result<(), Refusal> {
    let namespace = &session.gateway.settings.namespace;
    let remove = |entry: &mut Access, rules: &[AccessRule]| {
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
    change(session, acl, remove).await
}

async fn find(session: &Session, filter: &AclFilter) -> Result<Vec<Acl>, Refusal> {
    let (namespace, mut found) = (&session.gateway.settings.namespace, Vec::new());
    for entry in entries(session).await? {
        let mut seen = BTreeSet::new();
        let acls = entry.rules.iter().flat_map(|rule| acl::listed(&entry.name, rule, namespace));
        found.extend(acls.filter(|acl| {
            acl::matches(filter, acl)
                && seen.insert((acl.kind, acl.name.clone(), acl.pattern, acl.operation, acl.permission))
        }));
    }
    Ok(found)
}

/// `edit` gets the entry of the ACL's principal and the ACL's rules. It may run several times.
async fn change(
    session: &Session,
    acl: &Acl,
    edit: impl Fn(&mut Access, &[AccessRule]) -> Result<(), &'static str>,
) -> Result<(), Refusal> {
    let invalid = |why| Refusal::new(ErrorCode::InvalidRequest, why);
    for _ in 0..ATTEMPTS_MAX {
        let all = entries(session).await?;
        let (name, rules) = acl::to_rules(acl, &session.gateway.settings.namespace).map_err(invalid)?;
        let before =
            all.into_iter().find(|entry| entry.name == name).unwrap_or(Access { name, ..Access::default() });
        let mut entry = before.clone();
        edit(&mut entry, &rules).map_err(invalid)?;
        if entry == before {
            return Ok(());
        }
        match session.client.admin().put_access(entry, None).await {
            Err(Error::VersionMismatch { .. }) => {}
            outcome => return outcome.map_err(refusal),
        }
    }
    Err(Refusal::new(ErrorCode::RequestTimedOut, "others keep changing the rules of this principal"))
}

async fn entries(session: &Session) -> Result<Vec<Access>, Refusal> {
    if !session.gateway.callers.directory().is_proof_required() {
        return Err(Refusal::new(ErrorCode::SecurityDisabled, "access.enabled is off, so no ACL would hold"));
    }
    session.client.admin().access_list().await.map_err(refusal)
}

fn refusal(error: Error) -> Refusal {
    match error {
        Error::Denied { .. } => Refusal::new(ErrorCode::ClusterAuthorizationFailed, error.to_string()),
        _ => error.into(),
    }
}

/// The caller may see this topic, and so its settings.
pub(super) fn topic_operations(session: &Session, topic: &KafkaTopic, is_asked: bool) -> i32 {
    let may = |action| session.allows(action, &topic.log_name(0), None);
    if is_asked { bits(&TOPIC.operations(may)) | bits(&[DESCRIBE_CONFIGS]) } else { NOT_ASKED }
}

pub(super) fn group_operations(session: &Session, group: &str, is_asked: bool) -> i32 {
    let may = |action| session.check_group(action, group, None).is_ok();
    if is_asked { bits(&GROUP.operations(may)) } else { NOT_ASKED }
}

pub(super) fn cluster_operations(session: &Session, is_asked: bool) -> i32 {
    if !is_asked {
        return NOT_ASKED;
    }
    let may = |action, resource| session.gateway.callers.allows(&session.caller, action, resource, None);
    let mut operations = vec![DESCRIBE, DESCRIBE_CONFIGS, IDEMPOTENT_WRITE];
    let namespace = Resource::Namespace(&session.gateway.settings.namespace);
    operations.extend(may(AccessAction::Manage, namespace).then_some(CREATE));
    operations.extend(may(AccessAction::Cluster, Resource::Cluster).then_some(ALTER));
    bits(&operations)
}

fn bits(operations: &[i8]) -> i32 {
    operations.iter().fold(0, |bits, operation| bits | 1 << operation)
}
