//! `phalanx access apply`: reconciles users, roles and quotas with a file.
//!
//! Each entry is replaced atomically, so a caller never loses a permission that it has both before and after.

use std::collections::{BTreeMap, BTreeSet};

use phalanx_client::{Access, Admin};
use serde::Serialize;

use super::access::ROLE;
use super::access_file::{self, DeclaredAccess};
use crate::args::{AccessApplyArgs, CommonArgs};
use crate::command::apply::file_error;
use crate::command::queue::confirm;
use crate::context::ClusterConnection;
use crate::terminal::output::{Failure, Outcome, show, table};

#[derive(Serialize)]
struct Step {
    name: String,
    change: &'static str,
    /// `None` deletes the entry.
    #[serde(skip)]
    wanted: Option<DeclaredAccess>,
}

pub(super) async fn run(admin: &Admin, args: &AccessApplyArgs, common: &CommonArgs) -> Outcome {
    let declared = access_file::read(&args.file, &ClusterConnection::of(common)?.namespace)?;
    let mut known = admin.access_list().await?;
    known.iter_mut().flat_map(|access| &mut access.rules).for_each(|rule| rule.actions.sort());
    let steps = plan(declared, known, args.prune).map_err(|why| file_error(&args.file, &why))?;
    if !args.dry_run {
        let deleted: Vec<_> =
            steps.iter().filter(|step| step.wanted.is_none()).map(|step| &*step.name).collect();
        confirm(args.yes || deleted.is_empty(), &format!("Delete {}?", deleted.join(", ")))?;
        for (done, step) in steps.iter().enumerate() {
            let outcome = match &step.wanted {
                Some(wanted) => {
                    let password = wanted.password.as_deref();
                    let put = admin.put_access(wanted.access.clone(), password).await;
                    put.inspect(|_| super::access::warn_if_weak(&wanted.access.name, password))
                }
                None => admin.delete_access(&step.name).await,
            };
            outcome.map_err(Failure::from).map_err(|failure| {
                let progress = format!("{done} of {} steps were done; apply again to continue", steps.len());
                Failure { message: format!("{}: {} ({progress})", step.name, failure.message), ..failure }
            })?;
        }
        if steps.iter().filter_map(|step| step.wanted.as_ref()).any(|wanted| !wanted.access.rules.is_empty())
        {
            super::access::warn_of_rules(admin, |entry| steps.iter().any(|step| step.name == entry)).await;
        }
    }
    show(common.output, &steps, || {
        if steps.is_empty() {
            return "nothing to change".to_owned();
        }
        let rows = steps.iter().map(|step| vec![step.name.clone(), step.change.to_owned()]).collect();
        let rest = if args.dry_run { "\nnothing was changed (--dry-run)" } else { "" };
        table(&["who", "change"], rows) + rest
    })
}

fn plan(declared: Vec<DeclaredAccess>, known: Vec<Access>, prune: bool) -> Result<Vec<Step>, String> {
    if prune && declared.is_empty() {
        return Err("it declares nothing, so --prune would delete all".to_owned());
    }
    check_roles(&declared, if prune { &[] } else { &known })?;
    let mut known: BTreeMap<_, _> = known.into_iter().map(|access| (access.name.clone(), access)).collect();
    let mut steps = Vec::new();
    for mut wanted in declared {
        let name = wanted.access.name.clone();
        let before = known.remove(&name);
        if let Some(before) = &before {
            wanted.access.version = before.version;
            wanted.access.has_password = before.has_password;
        }
        wanted.access.has_password |= wanted.password.is_some();
        let change = match before {
            None => "create",
            Some(before) if before != wanted.access => "update",
            // Only the cluster can compare passwords. Setting the same password again ends no session.
            Some(_) if wanted.password.is_some() => "set password",
            Some(_) => continue,
        };
        steps.push(Step { name, change, wanted: Some(wanted) });
    }
    if prune {
        steps.extend(known.into_keys().map(|name| Step { name, change: "delete", wanted: None }));
    }
    // Create roles first and delete them last, because a role must exist as long as it is granted to anyone.
    steps.sort_by_key(|step| match (step.name.starts_with(ROLE), &step.wanted) {
        (true, Some(_)) => 0,
        (false, _) => 1,
        (true, None) => 2,
    });
    Ok(steps)
}

fn check_roles(declared: &[DeclaredAccess], kept: &[Access]) -> Result<(), String> {
    let declared = declared.iter().map(|entry| &entry.access);
    let names: BTreeSet<_> = declared.clone().chain(kept).map(|access| &access.name).collect();
    for access in declared {
        if let Some(role) = access.roles.iter().find(|role| !names.contains(role)) {
            return Err(format!("{}: {role} is not declared", access.name));
        }
    }
    Ok(())
}
