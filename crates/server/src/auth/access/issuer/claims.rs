//! Reads a caller's name and roles from the claims of a token.
//!
//! Invariants: a token yields all its roles or is rejected, since any role may deny something. Different
//! values yield different names, so nobody gains a role by creating a group with a similar name.

use std::collections::BTreeSet;

use serde_json::Value;

use crate::config::OidcSection;

/// Longest name, bytes. An entry must be able to name the caller.
const NAME_BYTES_MAX: usize = phalanx_state_machine::limits::NAME_BYTES_MAX - "token:".len();
/// Longest name with all roles, bytes. It travels in a header of each forwarded call.
const SUBJECT_BYTES_MAX: usize = 12 * 1024;
/// The claims whose string value is a space-separated list. In other claims, a group's name may contain
/// spaces.
const SCOPE_CLAIMS: [&str; 2] = ["scope", "scp"];

/// What follows `token:` in the [subject](phalanx_proto::subject) of the token's calls.
///
/// # Errors
/// A message for the caller that says why the token is rejected.
pub(super) fn subject_of(claims: &Value, section: &OidcSection) -> Result<String, String> {
    let mut subject = name_of(claims, section)?;
    // Sorted, so that a renewed token with the same roles gives the same subject.
    let mut roles = BTreeSet::new();
    for claim in section.role_claims() {
        roles.extend(values_of(claims, claim)?);
    }
    for role in roles.into_iter().filter(|role| !role.is_empty()) {
        subject.push_str(" role:");
        push_escaped(&mut subject, role);
    }
    if subject.len() > SUBJECT_BYTES_MAX {
        return Err(format!("its roles have more than {SUBJECT_BYTES_MAX} bytes: let the issuer send fewer"));
    }
    Ok(subject)
}

fn name_of(claims: &Value, section: &OidcSection) -> Result<String, String> {
    let claim = section.name_claim.as_str();
    // Falling back to another claim would let a caller escape its own denials by leaving out a scope.
    let value = find(claims, claim).and_then(Value::as_str).filter(|value| !value.is_empty());
    let value = value.ok_or_else(|| format!("it lacks the claim `{claim}`"))?;
    if claim == "email" && claims.get("email_verified").is_some_and(|verified| !is_true(verified)) {
        return Err("its `email` is not verified".to_owned());
    }
    let mut name = section.name_prefix.clone();
    push_escaped(&mut name, value);
    if name.len() > NAME_BYTES_MAX {
        return Err(format!("its `{claim}` gives a name of more than {NAME_BYTES_MAX} bytes"));
    }
    Ok(name)
}

fn values_of<'a>(claims: &'a Value, claim: &str) -> Result<Vec<&'a str>, String> {
    // These are the two ways in which Entra ID says that a user has too many groups for a token.
    if claims["_claim_names"].get(claim).is_some() || claim == "groups" && is_true(&claims["hasgroups"]) {
        return Err(format!(
            "the issuer has left out its `{claim}`: let it send only those of this application"
        ));
    }
    let values: Option<Vec<&str>> = match find(claims, claim) {
        None | Some(Value::Null) => Some(Vec::new()),
        Some(Value::String(list)) if SCOPE_CLAIMS.contains(&claim) => Some(list.split(' ').collect()),
        Some(Value::String(value)) => Some(vec![value.as_str()]),
        Some(Value::Array(values)) => values.iter().map(Value::as_str).collect(),
        Some(_) => None,
    };
    values.ok_or_else(|| format!("its `{claim}` is neither a string nor a list of strings"))
}

/// The claim at a path with dots. Keys can have dots too, as URLs and client ids do.
fn find<'a>(claims: &'a Value, path: &str) -> Option<&'a Value> {
    claims.get(path).or_else(|| {
        path.match_indices('.').find_map(|(at, _)| find(claims.get(&path[..at])?, &path[at + 1..]))
    })
}

/// Some issuers write booleans as strings.
fn is_true(value: &Value) -> bool {
    value.as_bool() == Some(true) || value.as_str() == Some("true")
}

/// Percent-encodes what a name cannot have, what separates names in lists, and the `*` of the common role.
fn push_escaped(text: &mut String, value: &str) {
    for byte in value.bytes() {
        if byte.is_ascii_graphic() && !matches!(byte, b'%' | b',' | b'*') {
            text.push(char::from(byte));
        } else {
            text.push_str(&format!("%{byte:02X}"));
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn read(mut claims: Value) -> Result<String, String> {
        let section = OidcSection {
            name_claim: "email".to_owned(),
            name_prefix: "id/".to_owned(),
            role_claims: "groups, scp, resource_access.my.app.roles, https://a.example/roles".to_owned(),
            ..OidcSection::default()
        };
        claims.as_object_mut().unwrap().entry("email").or_insert("ann".into());
        subject_of(&claims, &section)
    }

    #[test]
    fn roles_are_read_in_each_form_and_no_value_passes_for_another() {
        for (claims, subject) in [
            (json!({ "roles": ["unasked"], "groups": null }), "id/ann"),
            (
                json!({ "groups": ["org:team", "/shop/dev", "org:team"] }),
                "id/ann role:/shop/dev role:org:team",
            ),
            (json!({ "groups": "Domain Users" }), "id/ann role:Domain%20Users"),
            (json!({ "scp": "b  a" }), "id/ann role:a role:b"),
            (json!({ "scp": ["a"] }), "id/ann role:a"),
            (json!({ "resource_access": { "my.app": { "roles": ["a"] } } }), "id/ann role:a"),
            (json!({ "https://a.example/roles": ["a"] }), "id/ann role:a"),
            (json!({ "email": "ann role:ops" }), "id/ann%20role:ops"),
            (
                json!({ "groups": ["%20", "*", "ä role:b"] }),
                "id/ann role:%2520 role:%2A role:%C3%A4%20role:b",
            ),
        ] {
            assert_eq!(read(claims).unwrap(), subject);
        }
    }

    #[test]
    fn a_token_whose_name_or_roles_are_in_doubt_is_refused() {
        for (claims, why) in [
            (json!({ "email": null }), "lacks the claim"),
            (json!({ "email_verified": false }), "not verified"),
            (json!({ "email": "a".repeat(NAME_BYTES_MAX) }), "more than"),
            (json!({ "_claim_names": { "groups": "src1" } }), "left out"),
            (json!({ "hasgroups": true }), "left out"),
            (json!({ "groups": ["a", 1] }), "list of strings"),
            (json!({ "groups": "a".repeat(SUBJECT_BYTES_MAX) }), "fewer"),
        ] {
            let said = read(claims).expect_err(why);
            assert!(said.contains(why), "{said}");
        }
    }
}
