//! `/api/permissions`. A permission is stored in its user's access entry, so one write changes it atomically.
//!
//! The entry's notes hold the regular expressions, which this gateway enforces. An expression that is a list
//! of names and prefixes is also translated to access rules, which apply in all protocols. Below feature
//! level 9, only those rules are stored.

mod translation;

use phalanx_client::{Access, AccessAction, AccessNames, AccessRule};
use phalanx_gateway::RESERVED_PREFIX;
use serde_json::{Value, json};

use super::call::Call;
use super::fields::Fields;
use super::reply::{ApiError, Reply, Result};
use super::users::{User, UserList, Users};
use crate::topology::namespace_of;
use crate::users::{NOTE_PREFIX, PERMISSIONS, WrittenPermission};
use phalanx_levels::Feature;
use translation::{parse, to_pattern};

pub(super) async fn answer(call: &Call<'_>, path: &[&str]) -> Result<Reply> {
    let (host, user) = match *path {
        ["permissions"] => (None, None),
        ["permissions", host, user] => (Some(host), Some(user)),
        ["vhosts", host, _] => (Some(host), None),
        ["users", user, _] => (None, Some(user)),
        _ => return Err(ApiError::unsupported()),
    };
    let mut users = call.users().list().await?;
    let mut hosts = call.host_names().await?;
    users.retain(|name, _| user.is_none_or(|user| user == name));
    hosts.retain(|name| host.is_none_or(|host| host == name));
    let found = list(&users, &hosts);
    match (call.method, host.zip(user)) {
        ("GET", None) if (user.is_some() && users.is_empty()) || (host.is_some() && hosts.is_empty()) => {
            Err(ApiError::not_found())
        }
        ("GET", None) => Ok(Reply::list(found)),
        ("GET", Some(_)) => Reply::first(found),
        ("DELETE", Some(_)) if found.is_empty() => Err(ApiError::not_found()),
        ("PUT" | "DELETE", Some((host, user))) => {
            let access = call.users().take_access(&mut users, user).filter(|_| !hosts.is_empty());
            let access = access.ok_or_else(|| ApiError::bad_request("vhost_or_user_not_found"))?;
            let written = (call.method == "PUT").then(|| read(&call.fields()?)).transpose()?;
            replace(&call.users(), access, host, written).await?;
            Ok(Reply::stored(found.is_empty()))
        }
        _ => Err(ApiError::unsupported()),
    }
}

pub(super) fn read(fields: &Fields) -> Result<WrittenPermission> {
    let mut written = WrittenPermission::default();
    for ((name, _), text) in PERMISSIONS.into_iter().zip(&mut written.0) {
        fields.text(name)?.unwrap_or_default().clone_into(text);
    }
    written.compile().map_err(ApiError::bad_request)?;
    Ok(written)
}

/// Replaces what a user is allowed in a virtual host. Rules that deny, and roles, stay.
pub(super) async fn replace(
    users: &Users,
    mut access: Access,
    host: &str,
    written: Option<WrittenPermission>,
) -> Result<()> {
    access.rules.retain(|rule| !allows_in(rule, host));
    if let Some(written) = written {
        access.rules.extend(plain_rules(&written, host));
        if users.records.are_kept() {
            let notes = written.to_notes().into_iter().map(AccessNames::Exactly);
            access.rules.extend(notes.map(|note| rule(host, AccessAction::Observe, note)));
        } else if let Some(text) = written.0.iter().find(|text| parse(text).is_none()) {
            return Err(ApiError::bad_request(format!(
                "'{text}' is no list of names and prefixes: it needs feature level {}",
                Feature::UserRecords.level()
            )));
        }
    }
    Ok(users.admin.put_access(access, None).await?)
}

/// Removes the permissions in a virtual host. Rules from other APIs stay, as their queues do.
pub(super) async fn remove_all(users: &Users, host: &str) -> Result<()> {
    for User { mut access, .. } in users.list().await?.into_values() {
        let Some(written) = written_in(&access, host) else { continue };
        let plain = plain_rules(&written, host);
        access.rules.retain(|rule| !plain.contains(rule) && note_in(rule, host).is_none());
        users.admin.put_access(access, None).await?;
    }
    Ok(())
}

pub(super) fn list(users: &UserList, hosts: &[String]) -> Vec<Value> {
    users.values().flat_map(|user| hosts.iter().filter_map(move |host| describe(user, host))).collect()
}

pub(super) fn has_any(user: &User, hosts: &[String]) -> bool {
    hosts.iter().any(|host| describe(user, host).is_some())
}

/// Rules without a note are shown as the expressions that they amount to.
fn describe(user: &User, host: &str) -> Option<Value> {
    let rules = || user.access.rules.iter().filter(|rule| allows_in(rule, host));
    rules().next()?;
    let pattern_of = |(_, action)| {
        to_pattern(rules().filter(|rule| rule.actions.contains(&action)).map(|rule| &rule.names))
    };
    let [configure, write, read] =
        written_in(&user.access, host).map_or_else(|| PERMISSIONS.map(pattern_of), |written| written.0);
    Some(json!({ "user": user.name, "vhost": host, "configure": configure, "write": write, "read": read }))
}

fn written_in(access: &Access, host: &str) -> Option<WrittenPermission> {
    let notes: Vec<_> = access.rules.iter().filter_map(|rule| note_in(rule, host)).cloned().collect();
    WrittenPermission::from_notes(&notes)
}

fn note_in<'a>(rule: &'a AccessRule, host: &str) -> Option<&'a String> {
    let AccessNames::Exactly(name) = &rule.names else { return None };
    (allows_in(rule, host) && name.starts_with(NOTE_PREFIX)).then_some(name)
}

/// One rule for each name: the three expressions are often the same, and a user has only 256 rules.
fn plain_rules(written: &WrittenPermission, host: &str) -> Vec<AccessRule> {
    let mut rules = Vec::<AccessRule>::new();
    for ((_, action), text) in PERMISSIONS.into_iter().zip(&written.0) {
        for names in parse(text).unwrap_or_default() {
            match rules.iter_mut().find(|rule| rule.names == names) {
                // In the order in which the cluster lists them.
                Some(same) => {
                    if let Err(place) = same.actions.binary_search(&action) {
                        same.actions.insert(place, action)
                    }
                }
                // It would pass for a note.
                None if matches!(&names, AccessNames::Exactly(name) if name.starts_with(RESERVED_PREFIX)) => {
                }
                None => rules.push(rule(host, action, names)),
            }
        }
    }
    rules
}

fn rule(host: &str, action: AccessAction, names: AccessNames) -> AccessRule {
    AccessRule { deny: false, actions: vec![action], namespace: Some(namespace_of(host).to_owned()), names }
}

fn allows_in(rule: &AccessRule, host: &str) -> bool {
    !rule.deny && rule.namespace.as_deref() == Some(namespace_of(host))
}
