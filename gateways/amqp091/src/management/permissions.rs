//! `/api/permissions`: a user's rules that allow something in one namespace, as regular expressions.
//!
//! Rules have names and prefixes only. An expression that says anything else is refused, never approximated.

use phalanx_client::{Access, AccessAction, AccessNames, AccessRule};
use serde_json::{Value, json};

use super::call::Call;
use super::fields::Fields;
use super::reply::{ApiError, Reply, Result};
use super::users::{self, Users};
use crate::topology::namespace_of;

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
    let (mut users, mut hosts) = (users::list(&call.admin()).await?, call.host_names().await?);
    users.retain(|name, _| user.is_none_or(|user| user == name));
    hosts.retain(|name| host.is_none_or(|host| host == name));
    let found = list(&users, &hosts);
    match (call.method, host.zip(user)) {
        ("GET", None) => Ok(Reply::list(found)),
        ("GET", Some(_)) => Reply::first(found),
        ("DELETE", Some(_)) if found.is_empty() => Err(ApiError::not_found()),
        ("PUT" | "DELETE", Some((host, user))) => {
            let access = users.remove(user).filter(|_| !hosts.is_empty());
            let mut access = access.ok_or_else(|| ApiError::bad_request("vhost_or_user_not_found"))?;
            let fields = if call.method == "PUT" { call.fields()? } else { Fields::default() };
            replace(&mut access, host, &fields)?;
            call.admin().put_access(access, None).await?;
            Ok(Reply::stored(found.is_empty()))
        }
        _ => Err(ApiError::unsupported()),
    }
}

/// Replaces what a user is allowed in a virtual host. Rules that deny, and roles, stay.
pub(super) fn replace(access: &mut Access, host: &str, fields: &Fields) -> Result<()> {
    let mut rules = Vec::new();
    for (permission, action) in PERMISSIONS {
        let pattern = fields.text(permission)?.unwrap_or_default();
        let all_names = parse(pattern).ok_or_else(|| {
            ApiError::bad_request(format!(
                "{permission} '{pattern}' is not a list of names and prefixes, such as ^(orders|shop\\..*)$"
            ))
        })?;
        let namespace = Some(namespace_of(host).to_owned());
        rules.extend(all_names.into_iter().map(|names| AccessRule {
            deny: false,
            actions: vec![action],
            namespace: namespace.clone(),
            names,
        }));
    }
    access.rules.retain(|rule| !allows_in(rule, host));
    access.rules.extend(rules);
    Ok(())
}

pub(super) fn list(users: &Users, hosts: &[String]) -> Vec<Value> {
    let pairs = users.iter().flat_map(|user| hosts.iter().map(move |host| (user, host)));
    let items = pairs.filter_map(|((user, access), host)| {
        let rules = || access.rules.iter().filter(|rule| allows_in(rule, host));
        rules().next()?;
        let mut item = json!({ "user": user, "vhost": host });
        for (permission, action) in PERMISSIONS {
            item[permission] =
                to_pattern(rules().filter(|rule| rule.actions.contains(&action)).map(|rule| &rule.names))
                    .into();
        }
        Some(item)
    });
    items.collect()
}

fn allows_in(rule: &AccessRule, host: &str) -> bool {
    !rule.deny && rule.namespace.as_deref() == Some(namespace_of(host))
}

fn to_pattern<'a>(all_names: impl Iterator<Item = &'a AccessNames>) -> String {
    let escape = |name: &str| regex::escape(name).replace("\\-", "-");
    let alternatives = all_names.map(|names| match names {
        AccessNames::Exactly(name) => format!("^{}$", escape(name)),
        AccessNames::Beginning(prefix) if prefix.is_empty() => ".*".to_owned(),
        AccessNames::Beginning(prefix) => format!("^{}.*", escape(prefix)),
    });
    alternatives.collect::<Vec<_>>().join("|")
}

/// Reads alternatives, which may be in one group: `^a$|^b` or `^(a|b.*)$`.
fn parse(pattern: &str) -> Option<Vec<AccessNames>> {
    if matches!(pattern, "" | "^$") {
        return Some(Vec::new());
    }
    let group = pattern.split_once('(').and_then(|(before, rest)| Some((before, rest.split_once(')')?)));
    let (before, (alternatives, after)) = group.unwrap_or(("", (pattern, "")));
    // The pieces must mean the same when they are joined.
    if before.ends_with('\\')
        || after.starts_with('*')
        || alternatives.contains("\\|")
        || alternatives.ends_with('\\')
    {
        return None;
    }
    let alternatives = alternatives.strip_prefix("?:").unwrap_or(alternatives).split('|');
    alternatives.map(|alternative| parse_alternative(&format!("{before}{alternative}{after}"))).collect()
}

fn parse_alternative(pattern: &str) -> Option<AccessNames> {
    let mut rest = if matches!(pattern, ".*" | ".*$") { "" } else { pattern.strip_prefix('^')? }.chars();
    let mut name = String::new();
    loop {
        match rest.as_str() {
            "" | ".*" | ".*$" => return Some(AccessNames::Beginning(name)),
            "$" => return Some(AccessNames::Exactly(name)),
            _ => {}
        }
        name.push(match rest.next()? {
            '\\' => rest.next().filter(char::is_ascii_punctuation)?,
            special if ".^$*+?()[]{}|".contains(special) => return None,
            literal => literal,
        });
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_and_prefixes_become_rules_and_other_expressions_are_refused() {
        for (pattern, expected) in [
            ("^$", ""),
            ("^.*$", ".*"),
            ("^ann-", "^ann-.*"),
            (r"^(amq\.gen.*|b)$", r"^amq\.gen.*|^b$"),
            ("^a$|^b.*", "^a$|^b.*"),
        ] {
            assert_eq!(to_pattern(parse(pattern).unwrap().iter()), expected);
        }
        for pattern in
            ["orders", ".*-dead$", r"^a\d", r"^a\.*", "^(a|b)?c", "^(a.)*", "^(?!a).*", r"^(a\|b)$"]
        {
            assert_eq!(parse(pattern), None, "{pattern}");
        }
    }
}
