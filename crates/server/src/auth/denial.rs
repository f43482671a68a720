//! Detects when a running call loses its permission, and builds the errors for denied calls.

use tonic::Status;

use super::authorize::{self, Action, Authorizer, Denied, Principal, Rule, Target};
use super::caller::Caller;
use crate::status::{self, Reason};

/// Resolves when an admitted call must end, because the caller's permission or credential was revoked.
pub(crate) async fn wait(
    authorizer: &dyn Authorizer,
    caller: &Caller,
    rule: &Rule,
    target: &Target<'_>,
) -> Status {
    let Some(mut changes) = authorizer.changes() else { return std::future::pending().await };
    loop {
        if let Err(revoked) = check_password_holds(caller) {
            return revoked;
        }
        if let Err(denied) = authorize::check(authorizer, caller, rule, target) {
            return to_status(&caller.principal, &denied, target);
        }
        if changes.changed().await.is_err() {
            return status::unavailable("the node is stopping");
        }
    }
}

/// Checks that the password or token key with which a call was authenticated is still valid.
///
/// # Errors
/// `UNAUTHENTICATED`.
pub(crate) fn check_password_holds(caller: &Caller) -> Result<(), Status> {
    if caller.revoked.as_ref().is_some_and(|revoked| revoked.is_cancelled()) {
        let name = caller.principal.name();
        if name.starts_with("token:") {
            return Err(status::unauthenticated("the issuer has withdrawn the key that signed the token"));
        }
        return Err(status::unauthenticated(format!("the password of {name} was changed or removed")));
    }
    Ok(())
}

/// The status of a denied call. Its message names the caller, and does not reveal whether the target exists.
#[must_use]
pub fn to_status(principal: &Principal, denied: &Denied, target: &Target<'_>) -> Status {
    let what = match denied.action {
        Action::Send => "send to",
        Action::Receive => "receive from",
        Action::Browse => "look into",
        Action::Manage => "administrate",
        Action::Subscribe => "subscribe to",
        Action::Observe => "see",
        Action::ReadRecords => "read the records of",
        Action::Identify => "sign in to",
    };
    let whom = match target {
        Target::Cluster => "the cluster".to_owned(),
        Target::Namespace(namespace) => format!("namespace {namespace:?}"),
        Target::Queue { namespace, name } => format!("{name:?} in namespace {namespace:?}"),
    };
    let message = match principal {
        Principal::Named(_) | Principal::Vouched(_) => format!("{} may not {what} {whom}", principal.name()),
        Principal::Anonymous => {
            format!(
                "a caller who says no name may not {what} {whom}: give a certificate, a user name and a \
                 password, or a token"
            )
        }
    };
    status::new(Reason::PermissionDenied, message)
}
