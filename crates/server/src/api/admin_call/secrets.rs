//! Masks the credentials of a push endpoint for callers who may only observe its subscription. The node does
//! this rather than the gateway, because the native API shows the same annotation.

use phalanx_proto::secrets::{ENDPOINT_ANNOTATION, mask_annotation, unmask_annotation};
use phalanx_proto::v1;
use tonic::Status;

use super::AdminCall;
use crate::auth::authorize::{Action, Target};
use crate::routing::node_state::NodeState;
use crate::routing::router;
use crate::status;

impl<Q> AdminCall<'_, Q> {
    /// Masks the annotations of a subscription, unless the caller manages it.
    pub(in crate::api) fn mask(
        &self,
        namespace: &str,
        name: &str,
        annotations: Option<&mut v1::Annotations>,
    ) {
        let Some(value) = annotations.and_then(|all| all.entries.get_mut(ENDPOINT_ANNOTATION)) else {
            return;
        };
        let target = Target::Queue { namespace, name };
        if self.state.authorizer.authorize(&self.caller.principal, Action::Manage, &target).is_err() {
            let masked = mask_annotation(&String::from_utf8_lossy(value));
            *value = masked.into();
        }
    }
}

/// Puts the stored secrets in place of the masks in the annotations that a request gives a subscription.
///
/// # Errors
/// `INVALID_ARGUMENT` if a mask stands for no stored secret.
pub(in crate::api) async fn unmask(
    state: &NodeState,
    (namespace, name): (&str, &str),
    annotations: Option<&mut v1::Annotations>,
) -> Result<(), Status> {
    let Some(value) = annotations.and_then(|all| all.entries.get_mut(ENDPOINT_ANNOTATION)) else {
        return Ok(());
    };
    if !is_masked(value) {
        return Ok(());
    }
    let row = Box::pin(router::find_queue_at_leader(state, namespace, name)).await?;
    let stored = row.annotations.get(ENDPOINT_ANNOTATION).cloned().unwrap_or_default();
    let unmasked = unmask_annotation(&String::from_utf8_lossy(value), &String::from_utf8_lossy(&stored));
    *value = unmasked.ok_or_else(masked_endpoint)?.into();
    Ok(())
}

/// Rejects masks in the annotations of a new subscription, which has no stored secret that a mask could stand
/// for.
///
/// # Errors
/// `INVALID_ARGUMENT`.
pub(in crate::api) fn refuse_masks(annotations: Option<&v1::Annotations>) -> Result<(), Status> {
    let value = annotations.and_then(|all| all.entries.get(ENDPOINT_ANNOTATION));
    if value.is_some_and(|value| is_masked(value)) { Err(masked_endpoint()) } else { Ok(()) }
}

fn is_masked(annotation: &[u8]) -> bool {
    unmask_annotation(&String::from_utf8_lossy(annotation), "").is_none()
}

fn masked_endpoint() -> Status {
    status::invalid("annotations", "the push endpoint has **** in place of a secret: give its whole URL")
}
