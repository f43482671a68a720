//! A classic consumer of the topic `t` in the group `g`, which a test moves one request at a time.

use std::time::Duration;

use bytes::{Buf as _, Bytes};
use phalanx_gateway_kafka::codec::messages::*;
use phalanx_gateway_kafka::codec::{ErrorCode, Request};
use tokio::time::timeout;

use crate::support::*;

/// The partitions that a leader assigns.
pub const PARTITIONS: i32 = 6;
/// Version 1, up to the count of the owned partitions.
const SUBSCRIPTION: &[u8] = b"\0\x01\0\0\0\x01\0\x01t\0\0\0\0\0\0\0\x01\0\x01t";
/// Version 1, up to the count of the partitions.
const ASSIGNMENT: &[u8] = b"\0\x01\0\0\0\x01\0\x01t";

pub struct ClassicConsumer {
    pub instance: Option<String>,
    pub owned: Vec<i32>,
    pub joined: JoinGroupResponse,
    /// What it adds to each assignment if it leads, with the length.
    pub user_data: &'static [u8],
    /// How often it has lost its partitions without a chance to commit.
    pub fenced_count: usize,
    is_cooperative: bool,
    client: TestClient,
    next: Call,
    is_waiting: bool,
}

#[derive(Clone, Copy, PartialEq)]
enum Call {
    Join,
    Sync,
    Heartbeat,
}

impl ClassicConsumer {
    pub fn new(gateway: &TestGateway, is_cooperative: bool) -> Self {
        Self {
            instance: None,
            owned: Vec::new(),
            joined: JoinGroupResponse::default(),
            user_data: &[0; 4],
            fenced_count: 0,
            is_cooperative,
            client: gateway.connect(),
            next: Call::Join,
            is_waiting: false,
        }
    }

    /// Loses the response that it waits for.
    pub fn reconnect(&mut self, gateway: &TestGateway) {
        self.client = gateway.connect();
        self.is_waiting = false;
    }

    /// Sends its next request, or takes the response if that has come. Returns its error.
    pub async fn step(&mut self) -> Option<ErrorCode> {
        let error = match self.next {
            Call::Join => self.join().await?,
            Call::Sync => self.sync().await?,
            Call::Heartbeat => self.exchange(self.heartbeat()).await?.error_code,
        };
        if error != ErrorCode::None {
            self.next = Call::Join;
        }
        if matches!(error, ErrorCode::UnknownMemberId | ErrorCode::IllegalGeneration) {
            self.owned.clear();
            self.fenced_count += 1;
        }
        if error == ErrorCode::UnknownMemberId {
            self.joined.member_id.clear();
        }
        Some(error)
    }

    pub fn heartbeat(&self) -> HeartbeatRequest {
        HeartbeatRequest {
            group_id: "g".into(),
            generation_id: self.joined.generation_id,
            member_id: self.joined.member_id.clone(),
            group_instance_id: self.instance.clone(),
        }
    }

    async fn join(&mut self) -> Option<ErrorCode> {
        if !self.is_cooperative {
            self.owned.clear();
        }
        let request = JoinGroupRequest {
            group_id: "g".into(),
            session_timeout_ms: 30_000,
            rebalance_timeout_ms: 20_000,
            member_id: self.joined.member_id.clone(),
            group_instance_id: self.instance.clone(),
            protocol_type: "consumer".into(),
            protocols: vec![JoinGroupRequestProtocol {
                name: "test".into(),
                metadata: write(SUBSCRIPTION, &self.owned, &[]),
            }],
            reason: None,
        };
        let response = self.exchange(request).await?;
        if matches!(response.error_code, ErrorCode::None | ErrorCode::MemberIdRequired) {
            self.joined = response.clone();
        }
        self.next = Call::Sync;
        Some(response.error_code)
    }

    async fn sync(&mut self) -> Option<ErrorCode> {
        let HeartbeatRequest {
            group_id: group,
            generation_id: generation,
            member_id: member,
            group_instance_id: instance,
        } = self.heartbeat();
        let request = SyncGroupRequest {
            group_id: group,
            generation_id: generation,
            member_id: member,
            group_instance_id: instance,
            assignments: self.assign(),
            ..Default::default()
        };
        let response = self.exchange(request).await?;
        if response.error_code == ErrorCode::None {
            let assigned = read(ASSIGNMENT, &response.assignment);
            let has_revoked = self.owned.iter().any(|index| !assigned.contains(index));
            self.next = if has_revoked { Call::Join } else { Call::Heartbeat };
            self.owned = assigned;
        }
        Some(response.error_code)
    }

    /// Round robin. A partition that another member still owns is left for the next rebalance.
    fn assign(&self) -> Vec<SyncGroupRequestAssignment> {
        let members = &self.joined.members;
        let assign = |(first, one): (i32, &JoinGroupResponseMember)| {
            let is_free = |index: &i32| {
                members
                    .iter()
                    .all(|other| other == one || !read(SUBSCRIPTION, &other.metadata).contains(index))
            };
            let indexes: Vec<i32> = (first..PARTITIONS).step_by(members.len()).filter(is_free).collect();
            SyncGroupRequestAssignment {
                member_id: one.member_id.clone(),
                assignment: write(ASSIGNMENT, &indexes, self.user_data),
            }
        };
        (0..).zip(members).map(assign).collect()
    }

    async fn exchange<R: Request>(&mut self, request: R) -> Option<R::Response> {
        if !self.is_waiting {
            self.client.send(request).await;
            self.is_waiting = true;
            return None;
        }
        let response = timeout(Duration::from_millis(20), self.client.receive::<R>()).await.ok()?;
        self.is_waiting = false;
        Some(response)
    }
}

fn write(head: &[u8], indexes: &[i32], tail: &[u8]) -> Bytes {
    let numbers: Vec<u8> =
        [indexes.len() as i32].iter().chain(indexes).flat_map(|number| number.to_be_bytes()).collect();
    [head, &numbers, tail].concat().into()
}

fn read(head: &[u8], bytes: &[u8]) -> Vec<i32> {
    let Some(mut rest) = bytes.strip_prefix(head) else { return Vec::new() };
    (0..rest.get_i32()).map(|_| rest.get_i32()).collect()
}
