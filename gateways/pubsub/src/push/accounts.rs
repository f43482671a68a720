//! Decides who may have push tokens issued in the name of which service account.
//!
//! An endpoint trusts the `email` of a token, and the caller chooses where the token goes. So only the
//! operator assigns these names.

use phalanx_client::subject;
use phalanx_gateway::config::{ConfigError, require, split_pairs};
use tonic::Status;

use crate::State;

const ACCOUNTS_KEY: &str = "gateway.pubsub.push_accounts";
const ANY_CALLER: &str = "*";

/// Checks the value of the configuration key.
pub(crate) fn check_accounts(accounts: &str) -> Result<(), ConfigError> {
    split_pairs(accounts).try_for_each(|(email, caller)| {
        require(email.contains('@') && (caller == ANY_CALLER || caller.contains(':')), ACCOUNTS_KEY, || {
            format!("{ACCOUNTS_KEY} has {email:?}, must be like push@example.org=user:deploy")
        })
    })
}

pub(super) fn require_account(state: &State, caller: Option<&str>, email: &str) -> Result<(), Status> {
    let accounts = &state.settings.push_accounts;
    let is_listed = split_pairs(accounts).any(|(account, listed)| account == email && covers(listed, caller));
    let is_open = state.node.is_dev && accounts.is_empty() && !state.callers.directory().is_proof_required();
    if !is_listed && !is_open {
        let entry = format!("{email}={}", caller.map_or(ANY_CALLER, subject::name));
        return Err(Status::permission_denied(format!("Tokens for {email} need {entry} in {ACCOUNTS_KEY}.")));
    }
    if state.settings.public_url.is_empty() {
        return Err(Status::failed_precondition(
            "Tokens need gateway.pubsub.public_url, which is their issuer.",
        ));
    }
    Ok(())
}

/// Whether an entry names the caller, or a role that its token has brought.
fn covers(listed: &str, caller: Option<&str>) -> bool {
    listed == ANY_CALLER
        || caller.is_some_and(|caller| {
            subject::name(caller) == listed || subject::roles(caller).any(|role| role == listed)
        })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_entry_covers_a_token_by_its_name_or_its_role() {
        for (listed, expected) in [("token:ann", true), ("role:dev", true), ("role:ops", false)] {
            assert_eq!(covers(listed, Some("token:ann role:dev")), expected, "{listed}");
        }
    }
}
