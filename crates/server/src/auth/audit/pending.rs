//! The audit entry of a call in progress. The handler fills it in, because it knows what was requested. The
//! listener completes it, because only the listener sees every way in which a call can end.

use std::net::SocketAddr;
use std::sync::Arc;

use http::HeaderMap;
use parking_lot::Mutex;
use tonic::{Code, Status};

use super::{Audit, AuditEntry, OK};
use crate::status::{self, Reason};

type EntrySlot = Arc<Mutex<Option<AuditEntry>>>;

/// What the listener tells the audit log about a call. It travels in the extensions of the request.
#[derive(Clone, Debug, Default)]
pub struct AuditContext {
    /// Where the call comes from, if over a network.
    pub(crate) address: Option<SocketAddr>,
    /// The call's pending entry. `None` if only a denial of the call is recorded.
    pub(super) slot: Option<EntrySlot>,
    /// Set if programs make such calls all the time.
    pub(crate) routine: Option<Routine>,
}

/// Why an allowed call needs no line of its own, if an equal one has had a line recently.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) enum Routine {
    /// It is about the temporary queue, topic, subscription or binding that has this full name.
    Temporary(String),
    /// It is a gateway's change of its own records, or attaches a subscriber.
    Repeated,
}

impl AuditContext {
    /// The context of a call that is recorded only if it is denied.
    pub(crate) fn for_refusals(address: Option<SocketAddr>) -> Self {
        Self { address, ..Self::default() }
    }

    /// Whether the call has an entry that waits for its outcome.
    pub(super) fn is_pending(&self) -> bool {
        self.slot.as_ref().is_some_and(|slot| slot.lock().is_some())
    }
}

/// Records a call when it is dropped, if its handler has described it.
pub(crate) struct PendingEntry {
    audit: Arc<Audit>,
    slot: EntrySlot,
    outcome: &'static str,
}

impl PendingEntry {
    /// Begins a call from `address`.
    pub(crate) fn begin(audit: &Arc<Audit>, address: Option<SocketAddr>) -> (Self, AuditContext) {
        let slot = EntrySlot::default();
        let context = AuditContext { address, slot: Some(Arc::clone(&slot)), routine: None };
        // This outcome stays if the client disconnects before the response.
        let outcome = Reason::OutcomeUnknown.name_and_code().0;
        (Self { audit: Arc::clone(audit), slot, outcome }, context)
    }

    /// Ends the call. gRPC puts an error into the response's headers if no message preceded it.
    pub(crate) fn finish(mut self, headers: &HeaderMap) {
        let error = Status::from_header_map(headers).filter(|status| status.code() != Code::Ok);
        self.outcome = error.map_or(OK, |error| {
            let known = Reason::ALL.iter().find(|reason| status::has_reason(&error, **reason));
            known.unwrap_or(&Reason::OutcomeUnknown).name_and_code().0
        });
    }
}

impl Drop for PendingEntry {
    fn drop(&mut self) {
        let entry = self.slot.lock().take();
        if let Some(entry) = entry {
            self.audit.end_entry(AuditEntry { outcome: self.outcome, ..entry });
        }
    }
}
