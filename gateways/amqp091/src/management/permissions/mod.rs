//! `/api/permissions`: a user's rules that allow something in one namespace, as regular expressions.
//!
//! Rules have names and prefixes only. They never allow more than the expression that they were made of.

mod expansion;
mod translation;

use phalanx_client::{AccessAction, AccessNames, AccessRule};
use serde_json::{Value, json};

use super::call::Call;
use super::fields::Fields;
use super::reply::{ApiError, Reply, Result};
use super::users::{User, UserList, Users};
use crate::topology::namespace_of;
use crate::users::{USER_RECORDS_LEVEL, WrittenPattern, WrittenPermission};
use translation::{Translation, to_pattern};

const PERMISSIONS: [(&str, AccessAction); 3] =
    [("configure", AccessAction::Manage), ("write", AccessAction::Send), ("read", AccessAction::Receive)];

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
        ("GET", None) => Ok(Reply::list(found)),
        ("GET", Some(_)) => Reply::first(found),
        ("DELETE", Some(_)) if found.is_empty() => Err(ApiError::not_found()),
        ("PUT" | "DELETE", Some((host, user))) => {
            let user = users.remove(user).filter(|_| !hosts.is_empty());
            let user = user.ok_or_else(|| ApiError::bad_request("vhost_or_user_not_found"))?;
            let fields = (call.method == "PUT").then(|| call.fields()).transpose()?;
            replace(&call.users(), &user, host, fields.as_ref(), None).await?;
            Ok(Reply::stored(found.is_empty()))
        }
        _ => Err(ApiError::unsupported()),
    }
}

/// Replaces what a user is allowed in a virtual host; without `fields`, by nothing. Roles stay, and so do
/// rules that deny, unless a permission has made them.
///
/// An import gives the names that it has in that virtual host. An expression that rules cannot follow is then
/// narrowed instead of refused, and the result says to what.
pub(super) async fn replace(
    users: &Users,
    user: &User,
    host: &str,
    fields: Option<&Fields>,
    imported_names: Option<&[String]>,
) -> Result<Vec<String>> {
    let mut access = user.access.clone();
    access.rules.retain(|rule| !is_in(rule, host) || (rule.deny && !is_exclusion(user, host, rule)));
    let mut written = WrittenPermission::default();
    let mut allowing = Vec::new();
    let mut warnings = Vec::new();
    for (place, (permission, action)) in PERMISSIONS.into_iter().enumerate() {
        let text = fields.map_or(Ok(None), |fields| fields.text(permission))?.unwrap_or_default();
        let refusal = |why: String| ApiError::bad_request(format!("{permission} '{text}' {why}"));
        let mut rules = Translation::of(text, imported_names.unwrap_or_default()).map_err(refusal)?;
        if (rules.is_narrowed || !rules.excluded.is_empty()) && !users.records.are_kept().await? {
            return Err(refusal(format!(
                "is no list of names and prefixes: it needs feature level {USER_RECORDS_LEVEL}"
            )));
        }
        if rules.is_narrowed {
            let why =
                format!("is more than names and prefixes: rules allow only '{}'", to_pattern(&rules.allowed));
            match current(user, host, place) {
                _ if imported_names.is_some() => warnings.push(refusal(why).reason),
                // A tool writes back what it has read.
                Some(same) if same.text == text => {
                    rules.allowed = names_of(&user.access.rules, host, false, action).cloned().collect();
                }
                _ => return Err(refusal(why)),
            }
        }
        written[place] =
            WrittenPattern { text: text.to_owned(), is_narrowed: rules.is_narrowed, ..Default::default() };
        let namespace = Some(namespace_of(host).to_owned());
        let rule =
            |deny, names| AccessRule { deny, actions: vec![action], namespace: namespace.clone(), names };
        for exclusion in rules.excluded.into_iter().map(|names| rule(true, names)) {
            if !access.rules.contains(&exclusion) {
                written[place].excluded.push(to_pattern([&exclusion.names]));
                access.rules.push(exclusion);
            }
        }
        rules.allowed.into_iter().for_each(|names| merge(&mut allowing, rule(false, names)));
        written[place].allowed = to_pattern(names_of(&allowing, host, false, action));
    }
    access.rules.extend(allowing);
    users.admin.put_access(access, None).await?;
    users.records.put_permission(&user.name, host, fields.map(|_| &written)).await?;
    Ok(warnings)
}

pub(super) fn list(users: &UserList, hosts: &[String]) -> Vec<Value> {
    users.values().flat_map(|user| hosts.iter().filter_map(move |host| describe(user, host))).collect()
}

fn describe(user: &User, host: &str) -> Option<Value> {
    let rules = &user.access.rules;
    let is_as_written = (0..PERMISSIONS.len()).all(|place| current(user, host, place).is_some());
    if !is_as_written && !rules.iter().any(|rule| !rule.deny && is_in(rule, host)) {
        return None;
    }
    let mut item = json!({ "user": user.name, "vhost": host });
    for (place, (permission, action)) in PERMISSIONS.into_iter().enumerate() {
        let allowed = to_pattern(names_of(rules, host, false, action));
        let written = current(user, host, place);
        item[permission] = json!(written.map_or(&allowed, |written| &written.text));
        if written.is_some_and(|written| written.is_narrowed) {
            item["narrowed_to"][permission] = allowed.into();
        }
    }
    Some(item)
}

/// What was written for one of the [`PERMISSIONS`], unless another API has changed its rules since.
fn current<'a>(user: &'a User, host: &str, place: usize) -> Option<&'a WrittenPattern> {
    let written = &user.permissions.get(host)?[place];
    let names = |deny| names_of(&user.access.rules, host, deny, PERMISSIONS[place].1);
    let is_denied = |pattern: &String| names(true).any(|names| to_pattern([names]) == *pattern);
    (written.allowed == to_pattern(names(false)) && written.excluded.iter().all(is_denied)).then_some(written)
}

fn is_exclusion(user: &User, host: &str, rule: &AccessRule) -> bool {
    user.permissions.get(host).into_iter().flatten().zip(PERMISSIONS).any(|(written, (_, action))| {
        rule.actions == [action] && written.excluded.contains(&to_pattern([&rule.names]))
    })
}

/// The three expressions are often the same, and a user has only 256 rules.
fn merge(rules: &mut Vec<AccessRule>, new: AccessRule) {
    match rules.iter_mut().find(|rule| rule.names == new.names) {
        Some(rule) => rule.actions.extend(new.actions),
        None => rules.push(new),
    }
}

fn names_of<'a>(
    rules: &'a [AccessRule],
    host: &str,
    deny: bool,
    action: AccessAction,
) -> impl Iterator<Item = &'a AccessNames> {
    let fits =
        move |rule: &&AccessRule| rule.deny == deny && is_in(rule, host) && rule.actions.contains(&action);
    rules.iter().filter(fits).map(|rule| &rule.names)
}

fn is_in(rule: &AccessRule, host: &str) -> bool {
    rule.namespace.as_deref() == Some(namespace_of(host))
}
