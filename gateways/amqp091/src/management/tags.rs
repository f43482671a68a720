//! The tags of a user. Two of them map to access rules.

use http::StatusCode;
use phalanx_client::{Access, AccessAction, AccessRule};

use super::call::Call;
use super::reply::{ApiError, Result};

const ADMINISTRATOR: &str = "administrator";
const MONITORING: &str = "monitoring";
const POLICYMAKER: &str = "policymaker";

/// Why a user with these tags may do less than in RabbitMQ.
pub(super) fn warning(tags: &[String]) -> Option<&'static str> {
    let is_impersonator = tags.iter().any(|tag| tag == "impersonator");
    is_impersonator.then_some("the tag 'impersonator' has no effect: another's user_id is refused")
}

/// Asks a user with a password from RabbitMQ for the tag that a path needs there. The rules apply as well.
pub(super) fn admit(call: &Call<'_>, path: &[&str]) -> Result<()> {
    let Some(tags) = &call.imported_tags else { return Ok(()) };
    let sufficient: &[&str] = match (call.method, path) {
        (_, ["policies" | "operator-policies" | "parameters", ..]) => &[POLICYMAKER, ADMINISTRATOR],
        (_, ["definitions" | "all-configuration" | "rebalance", ..]) => &[ADMINISTRATOR],
        (
            "PUT" | "POST" | "DELETE",
            ["vhosts" | "vhost-limits" | "global-parameters" | "cluster-name", ..],
        ) => &[ADMINISTRATOR],
        _ => &["management", POLICYMAKER, MONITORING, ADMINISTRATOR],
    };
    if tags.iter().any(|tag| sufficient.contains(&tag.as_str())) {
        return Ok(());
    }
    Err(ApiError::new(StatusCode::UNAUTHORIZED, format!("Not {} user", sufficient[0])))
}

/// The rules decide about their tags, because another API may have changed them.
pub(super) fn shown<'a>(access: &Access, written: &'a [String]) -> Vec<&'a str> {
    let mut tags: Vec<_> = written.iter().map(String::as_str).collect();
    for (tag, rule) in tag_rules() {
        if !access.rules.contains(&rule) {
            tags.retain(|other| *other != tag);
        } else if !tags.contains(&tag) {
            tags.push(tag);
        }
    }
    tags
}

pub(super) fn set_rules(access: &mut Access, tags: &[String]) {
    for (tag, rule) in tag_rules() {
        access.rules.retain(|other| *other != rule);
        access.rules.extend(tags.iter().any(|other| other == tag).then_some(rule));
    }
}

fn tag_rules() -> [(&'static str, AccessRule); 2] {
    [
        (ADMINISTRATOR, AccessRule::everywhere(AccessAction::ALL)),
        (MONITORING, AccessRule::everywhere([AccessAction::Observe])),
    ]
}
