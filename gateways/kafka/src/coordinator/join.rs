//! Validates the `JoinGroup` request of a classic member, whichever protocol its group has.

use bytes::Bytes;

use super::rows::{MemberRow, ProtocolRow};
use crate::codec::ErrorCode;
use crate::codec::messages::JoinGroupRequest;
use crate::config::Settings;
use crate::limits::ID_BYTES_MAX;

/// Maximum protocols that a member may list.
const PROTOCOLS_MAX: usize = 32;
/// Client ids are truncated to this many bytes.
pub(super) const CLIENT_ID_BYTES_MAX: usize = 255;

/// What is known about a joining member in addition to its request's body.
pub(crate) struct Joiner {
    pub(crate) client_id: String,
    pub(crate) client_host: String,
    /// The version of the `JoinGroup` request.
    pub(crate) version: i16,
}

/// A `JoinGroup` that has passed the checks that need no group.
pub(crate) struct Join {
    pub(super) group: String,
    pub(super) protocol_type: String,
    pub(super) row: MemberRow,
    /// Whether the request had no member id, so that the row has a newly generated one.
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
            is_new: request.member_id.is_empty(),
            group: request.group_id,
            protocol_type: request.protocol_type,
            version: joiner.version,
        })
    }

    /// Whether the member must rejoin with its new id (KIP-394). An abandoned join then leaves no member
    /// behind.
    pub(super) fn needs_id(&self) -> bool {
        self.is_new && self.row.instance.is_none() && self.version >= 4
    }

    /// Whether the member can be told that it is the leader but must skip the assignment (KIP-814).
    pub(super) fn can_skip_assignment(&self) -> bool {
        self.version >= 9
    }
}

fn member_row(request: &JoinGroupRequest, joiner: &Joiner) -> MemberRow {
    let client_id = &joiner.client_id[..joiner.client_id.floor_char_boundary(CLIENT_ID_BYTES_MAX)];
    let new_id = || {
        let prefix = request.group_instance_id.as_deref().unwrap_or(client_id);
        let suffix = format!("-{:032x}", rand::random::<u128>());
        [&prefix[..prefix.floor_char_boundary(ID_BYTES_MAX - suffix.len())], &suffix].concat()
    };
    // Copies, so that the member does not keep its whole request in memory.
    let protocols = request.protocols.iter().map(|protocol| ProtocolRow {
        name: protocol.name.clone(),
        metadata: Bytes::copy_from_slice(&protocol.metadata),
    });
    MemberRow {
        id: if request.member_id.is_empty() { new_id() } else { request.member_id.clone() },
        instance: request.group_instance_id.clone(),
        client_id: client_id.to_owned(),
        client_host: joiner.client_host.clone(),
        session_timeout_ms: request.session_timeout_ms as u32,
        rebalance_timeout_ms: u32::try_from(request.rebalance_timeout_ms)
            .unwrap_or(request.session_timeout_ms as u32),
        protocols: protocols.collect(),
        assignment: Bytes::new(),
    }
}
