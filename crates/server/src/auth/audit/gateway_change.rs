//! Audits the changes that are requested of a gateway. Only the gateway's response says whether the caller
//! was allowed to make them.

use phalanx_proto::secrets::mask_url;
use phalanx_proto::v1::{GatewayChange, GatewayOutcome};

use super::recent::{AuditEntry, EntryKind, truncate};
use super::{Audit, OK, TARGET};
use crate::auth::authorize::{ASK_GATEWAY, Target};
use crate::auth::caller::Caller;
use crate::status::Reason;

impl Audit {
    pub(crate) fn record_gateway_change(
        &self,
        caller: &Caller,
        protocol: &str,
        change: &GatewayChange,
        outcome: GatewayOutcome,
    ) {
        let name_of = |reason: Reason| reason.name_and_code().0;
        // Any authenticated caller can cause failures, so they must not push changes out of memory.
        let (kind, outcome, logged) = match outcome {
            _ if caller.is_forwarded => return,
            GatewayOutcome::Unchanged => return,
            GatewayOutcome::Done => (EntryKind::Change, OK, "allowed"),
            GatewayOutcome::Unknown => (EntryKind::Routine, name_of(Reason::OutcomeUnknown), "unknown"),
            GatewayOutcome::Denied => (EntryKind::Refusal, name_of(Reason::PermissionDenied), "refused"),
            GatewayOutcome::Refused => (EntryKind::Refusal, name_of(Reason::Invalid), "refused"),
        };
        let silent = if kind == EntryKind::Refusal { self.count_refusal() } else { Some(0) };
        let Some(silent) = silent else { return };
        // A subscription of SNS is named after its endpoint.
        let name = mask_url(&change.name);
        let namespace = truncate(&change.namespace);
        let name = truncate(&name);
        let detail = format!("{protocol}: {}", truncate(&change.action));
        let who = caller.principal.name();
        let action = ASK_GATEWAY.path;
        tracing::info!(
            target: TARGET,
            who,
            action,
            namespace,
            object = name,
            detail,
            outcome = logged,
            silent,
            address = caller.audit.address.map(tracing::field::display)
        );
        let entry = self.new_entry(caller, &ASK_GATEWAY, &Target::Queue { namespace, name });
        self.remember(AuditEntry { kind, detail, outcome, ..entry });
    }
}
