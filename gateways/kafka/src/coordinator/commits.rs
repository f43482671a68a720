//! Validates the member and generation of an offset commit.

use tokio::time::Instant;

use super::CoordinatorState;
use super::group::{Group, GroupPhase, MemberClaim};
use super::rows::OffsetRow;
use crate::codec::ErrorCode;

impl CoordinatorState {
    /// Validates an `OffsetCommit` from a consumer or a tool.
    pub(super) fn check_commit(
        &mut self,
        id: &str,
        claim: MemberClaim<'_>,
        rows: &[OffsetRow],
    ) -> Result<(), ErrorCode> {
        self.check_member(id, claim, rows)?;
        // Members may commit before they rejoin, but not between `JoinGroup` and `SyncGroup`.
        match self.groups.get(id) {
            Some(Group { phase: GroupPhase::Syncing { .. }, .. }) => Err(ErrorCode::RebalanceInProgress),
            _ => Ok(()),
        }
    }

    /// Validates the member of a `TxnOffsetCommit`. Old clients do not identify the member.
    pub(super) fn check_transaction(
        &mut self,
        id: &str,
        claim: MemberClaim<'_>,
        rows: &[OffsetRow],
    ) -> Result<(), ErrorCode> {
        if claim.is_outsider() && !self.shares.has(id) { Ok(()) } else { self.check_member(id, claim, rows) }
    }

    fn check_member(
        &mut self,
        id: &str,
        claim: MemberClaim<'_>,
        rows: &[OffsetRow],
    ) -> Result<(), ErrorCode> {
        match self.groups.get_mut(id) {
            Some(group) if !group.consumers.is_empty() => group.consumers.check_commit(claim, rows),
            Some(group) if claim.generation >= 0 || !group.members.is_empty() => {
                group.hear(claim, Instant::now()).map(drop)
            }
            None if claim.generation >= 0 || self.shares.has(id) => Err(ErrorCode::GroupIdNotFound),
            _ => Ok(()),
        }
    }
}

/// The error for `OffsetCommit` before version 9, and for `TxnOffsetCommit` before version 6.
pub(crate) fn as_classic_error(error: ErrorCode) -> ErrorCode {
    match error {
        ErrorCode::GroupIdNotFound | ErrorCode::StaleMemberEpoch => ErrorCode::IllegalGeneration,
        other => other,
    }
}
