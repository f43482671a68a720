//! `GetCallerIdentity` of STS, with which tools learn their account before they build ARNs.

use serde_json::json;

use crate::call::{Answer, Call};
use crate::queue::Arn;
use crate::wire::{ApiError, Input};

pub(super) async fn get(call: &Call, _: Input) -> Result<Answer, ApiError> {
    let caller = call.caller.as_deref();
    let identity = json!({
        "Account": call.account,
        "Arn": Arn::of_caller(&call.account, caller).to_string(),
        "UserId": caller.unwrap_or(&call.account),
    });
    Ok(identity.into())
}
