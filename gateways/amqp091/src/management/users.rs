//! `/api/users`: the access entries `user:NAME`, read and changed in the caller's name.

use std::collections::BTreeMap;

use phalanx_client::{Access, AccessAction, AccessRule, Admin};
use serde_json::{Value, json};

use super::call::Call;
use super::fields::Fields;
use super::reply::{ApiError, Reply, Result};

const PREFIX: &str = "user:";

/// Access entries by the names of their users.
pub(super) type Users = BTreeMap<String, Access>;

pub(super) async fn answer(call: &Call<'_>, path: &[&str]) -> Result<Reply> {
    let admin = call.admin();
    let users = list(&admin).await?;
    match (call.method, path) {
        ("GET", []) => Ok(Reply::list(users.iter().map(describe))),
        ("GET", [name]) => Reply::first(users.get_key_value(*name).map(describe)),
        ("PUT", [name]) => {
            let fields = call.fields()?;
            if has_only_hash(&fields)? {
                return Err(ApiError::bad_request(
                    "RabbitMQ's password hashes cannot be used: give 'password'",
                ));
            }
            put(&admin, &users, name, &fields).await?;
            Ok(Reply::stored(!users.contains_key(*name)))
        }
        ("DELETE", [name]) => {
            admin.delete_access(&users.get(*name).ok_or_else(ApiError::not_found)?.name).await?;
            Ok(Reply::NoContent)
        }
        _ => Err(ApiError::unsupported()),
    }
}

pub(super) async fn list(admin: &Admin) -> Result<Users> {
    let entries = admin.access_list().await?.into_iter();
    Ok(entries.filter_map(|access| Some((access.name.strip_prefix(PREFIX)?.to_owned(), access))).collect())
}

/// Creates or changes a user. Without a password in `fields`, the user keeps the one that it has.
pub(super) async fn put(admin: &Admin, users: &Users, name: &str, fields: &Fields) -> Result<()> {
    let new = || Access { name: format!("{PREFIX}{name}"), ..Access::default() };
    let (mut access, tags) = (users.get(name).cloned().unwrap_or_else(new), fields.tags()?);
    for (tag, rule) in tag_rules() {
        access.rules.retain(|other| *other != rule);
        access.rules.extend(tags.iter().any(|other| other == tag).then_some(rule));
    }
    Ok(admin.put_access(access, password(fields)?).await?)
}

pub(super) fn has_only_hash(fields: &Fields) -> Result<bool> {
    Ok(password(fields)?.is_none() && fields.text("password_hash")?.is_some_and(|hash| !hash.is_empty()))
}

pub(super) fn describe((name, access): (&String, &Access)) -> Value {
    let tags = tag_rules().into_iter().filter(|(_, rule)| access.rules.contains(rule)).map(|(tag, _)| tag);
    json!({ "name": name, "tags": tags.collect::<Value>(), "password_hash": "", "limits": {} })
}

fn password(fields: &Fields) -> Result<Option<&str>> {
    Ok(fields.text("password")?.filter(|password| !password.is_empty()))
}

/// The tags that stand for rights. Every user may use this API, so `management` needs no rule.
fn tag_rules() -> [(&'static str, AccessRule); 2] {
    [
        ("administrator", AccessRule::everywhere(AccessAction::ALL)),
        ("monitoring", AccessRule::everywhere([AccessAction::Observe])),
    ]
}
