//! What a classic member asks for when it joins, whichever protocol its group has.

use bytes::Bytes;

use super::rows::{MemberRow, ProtocolRow};
use crate::codec::ErrorCode;
use crate::codec::messages::JoinGroupRequest;
use crate::config::Settings;
use crate::limits::ID_BYTES_MAX;

/// Most protocols that a member offers.
const PROTOCOLS_MAX: usize = 32;
/// Most of a client's id that is kept, bytes.
pub(super) const CLIENT_ID_BYTES_MAX: usize = 255;

/// What is known of a joining member beside its request.
pub(crate) struct Joiner {
    pub(crate) client_id: String,
    pub(crate) client_host: String,
    /// Of its request.
    pub(crate) version: i16,
}

/// A `JoinGroup` that has passed the checks that need no group.
pub(crate) struct Join {
    pub(super) group: String,
    pub(super) protocol_type: String,
    pub(super) row: MemberRow,
    /// It came without an id, and the row has a fresh one.
    pub(super) is_new: bool,
    version: i16,
}

impl Join {
    pub(crate) fn new(
        request: JoinGroupRequest,
        joiner: &Joiner,
        settings: &Settings,
    ) -> Result<Self, ErrorCode> {
        let allowed_ms =
            settings.groups.classic_session_timeout_ms_min..=settings.groups.classic_session_timeout_ms_max;
        if !allowed_ms.contains(&request.session_timeout_ms.into()) {
            return Err(ErrorCode::InvalidSessionTimeout);
        }
        if request.protocol_type.is_empty() || !(1..=PROTOCOLS_MAX).contains(&request.protocols.len()) {
            return Err(ErrorCode::InconsistentGroupProtocol);
        }
        Ok(Self {
            row: member_row(&request, joiner),
            is_new: request.member.is_empty(),
            group: request.group,
            protocol_type: request.protocol_type,
            version: joiner.version,
        })
    }

    /// Whether it is told to come back with an id (KIP-394). Then a join that it gives up leaves no member.
    pub(super) fn needs_id(&self) -> bool {
        self.is_new && self.row.instance.is_none() && self.version >= 4
    }

    /// Whether it can be told that it leads, but must not assign (KIP-814).
    pub(super) fn can_skip_assignment(&self) -> bool {
        self.version >= 9
    }
}

fn member_row(request: &JoinGroupRequest, joiner: &Joiner) -> MemberRow {
    let client_id = &joiner.client_id[..joiner.client_id.floor_char_boundary(CLIENT_ID_BYTES_MAX)];
    let new_id = || {
        let prefix = request.instance.as_deref().unwrap_or(client_id);
        let suffix = format!("-{:032x}", rand::random::<u128>());
        [&prefix[..prefix.floor_char_boundary(ID_BYTES_MAX - suffix.len())], &suffix].concat()
    };
    // Copies, so that the member does not keep its whole request in memory.
    let protocols = request.protocols.iter().map(|protocol| ProtocolRow {
        name: protocol.name.clone(),
        metadata: Bytes::copy_from_slice(&protocol.metadata),
    });
    MemberRow {
        id: if request.member.is_empty() { new_id() } else { request.member.clone() },
        instance: request.instance.clone(),
        client_id: client_id.to_owned(),
        client_host: joiner.client_host.clone(),
        session_timeout_ms: request.session_timeout_ms as u32,
        rebalance_timeout_ms: u32::try_from(request.rebalance_timeout_ms)
            .unwrap_or(request.session_timeout_ms as u32),
        protocols: protocols.collect(),
        assignment: Bytes::new(),
    }
}
