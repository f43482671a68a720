//! What a caller is told when the access rules refuse a call.

use tonic::Status;

use super::authorize::{Action, Denied, Principal, Target};
use crate::status::{self, Reason};

/// The caller may not do that. The text names the caller, and does not reveal whether the target exists.
#[must_use]
pub fn to_status(principal: &Principal, denied: &Denied, target: &Target<'_>) -> Status {
    let what = match denied.action {
        Action::Send => "send to",
        Action::Receive => "receive from",
        Action::Browse => "look into",
        Action::Manage => "administrate",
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
        Principal::Named(name) => format!("{name} may not {what} {whom}"),
        Principal::Anonymous => {
            format!(
                "who says no name may not {what} {whom}: give a certificate, a user name and a password, or a token"
            )
        }
    };
    status::new(Reason::PermissionDenied, message)
}
