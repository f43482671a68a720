//! Fuzzing entry points for the decoders of a node's files and of client requests. Each function checks one
//! property that must hold for any input. The property tests and the fuzz targets call them.
//!
//! Each function returns whether the bytes were accepted, and panics when a decoder breaks its property. Not
//! for use in products.

use bytes::Bytes;
use phalanx_levels::LEVEL;
use phalanx_proto::encoded::EncodedSendRequest;
use phalanx_proto::v1;
use phalanx_state_machine::command::NewMessage;
use phalanx_state_machine::ids::Id128;
use phalanx_state_machine::limits::BODY_BYTES_MAX;
use phalanx_state_machine::machine::Conditions;
use prost::Message as _;

use crate::api::{
    accept_encoded, check_encoded, check_messages, items_from_proto, new_messages, store_checked,
};
use crate::identity::{self, ClusterPlan, IdentityRecord, PlanGroup, PlanNode, ReplicaRecord};
use crate::leader_tasks::cron::CronSchedule;

/// A client request, of a kind that the first byte selects: a batch, frames of a producer, settles, or the
/// texts of a subscription and a schedule. Accepted messages can be decoded again by their receiver.
pub fn client_request(data: &[u8]) -> bool {
    let Some((kind, rest)) = data.split_first() else { return false };
    let body = Bytes::copy_from_slice(rest);
    let can_be_decoded = |messages: Vec<NewMessage>| {
        messages.iter().all(|message| v1::Message::decode(message.payload.clone()).is_ok())
    };
    match kind % 4 {
        0 => send_request(body),
        1 => v1::SendStreamRequest::decode(body).is_ok_and(|frame| {
            let mut batches = frame.batches.into_iter();
            batches.all(|batch| {
                accept_encoded(batch.messages, "default/q", BODY_BYTES_MAX, LEVEL).is_ok_and(can_be_decoded)
            })
        }),
        2 => v1::SettleRequest::decode(body).is_ok_and(|request| items_from_proto(&request.items).is_ok()),
        _ => subscription_and_schedule(rest),
    }
}

/// Checks that the scan of encoded messages accepts only what the decoder accepts, and stores the same
/// messages.
fn send_request(body: Bytes) -> bool {
    let Ok(mut request) = EncodedSendRequest::decode(body) else { return false };
    let decoded: Result<Vec<_>, _> = request.messages.iter().cloned().map(v1::Message::decode).collect();
    let scanned = check_encoded(&mut request.messages, "default/q")
        .and_then(|()| store_checked(&request.messages, BODY_BYTES_MAX, LEVEL));
    let Ok(scanned) = scanned else { return false };
    let decoded = decoded.expect("the scan has accepted the messages");
    let expected = check_messages(&decoded).and_then(|()| new_messages(&decoded, BODY_BYTES_MAX, LEVEL));
    let content =
        |mut message: NewMessage| (v1::Message::decode(std::mem::take(&mut message.payload)), message);
    let expected = expected.expect("the scan has checked the limits").into_iter().map(content);
    assert!(expected.eq(scanned.into_iter().map(content)), "the scan and the decoder disagree");
    true
}

/// Pattern, filter, cron expression and time zone, a line each.
fn subscription_and_schedule(data: &[u8]) -> bool {
    let Ok(text) = std::str::from_utf8(data) else { return false };
    let mut lines = text.split('\n');
    let mut next = || lines.next().unwrap_or_default();
    let pattern = next();
    let filter = next();
    let cron = next();
    let time_zone = next();
    let conditions = Conditions::parse(pattern, filter);
    if let Ok(conditions) = &conditions {
        let headers = [("n".to_owned(), Bytes::from_static(b"2"))].into();
        std::hint::black_box(conditions.matches("orders.eu", &headers, Default::default()));
    }
    let calendar = CronSchedule::new(cron, time_zone);
    if let Ok(calendar) = &calendar
        && let Ok(next_ms) = calendar.next_after(1_700_000_000_000)
    {
        assert!(next_ms > 1_700_000_000_000, "a schedule fires in the past");
    }
    conditions.is_ok() && calendar.is_ok()
}

/// An `authorization` header with any content.
pub fn authorization(data: &[u8]) -> bool {
    std::str::from_utf8(data).is_ok_and(crate::auth::access::is_well_formed)
}

/// The identity file: decodes the bytes as they are, and again under a header with the right length and
/// checksum.
pub fn identity_file(data: &[u8]) -> bool {
    let decoded = identity::decode(data);
    let resealed = reseal(data);
    for record in decoded.iter().chain(identity::decode(&resealed).iter()) {
        assert_eq!(identity::decode(&identity::encode(record)).as_ref(), Ok(record));
    }
    decoded.is_ok()
}

/// Puts the bytes after the header under a new header with the right length and checksum.
fn reseal(data: &[u8]) -> Vec<u8> {
    let body = data.get(identity::HEADER_BYTES..).unwrap_or_default();
    let mut sealed = identity::encode(&sample_record())[..8].to_vec();
    sealed.extend_from_slice(&(body.len() as u32).to_be_bytes());
    sealed.extend_from_slice(&crc32c::crc32c_append(crc32c::crc32c(&sealed), body).to_be_bytes());
    sealed.extend_from_slice(body);
    sealed
}

fn sample_record() -> IdentityRecord {
    let id = |lo| Id128 { hi: 7, lo };
    let node = |node| PlanNode {
        node,
        store_id: id(100 + node),
        client_address: format!("node-{node}:7420"),
        peer_address: format!("node-{node}:7520"),
        zone: "a".to_owned(),
    };
    let group =
        |group| PlanGroup { group, replicas: (1..=3).map(|node| (group * 10 + node, node)).collect() };
    IdentityRecord {
        node: 2,
        store_id: id(102),
        plan: Some(ClusterPlan {
            cluster: id(1),
            nodes: (1..=3).map(node).collect(),
            groups: (0..=2).map(group).collect(),
            level: 2,
        }),
        started: true,
        replicas: vec![ReplicaRecord { group: 1, replica: 99, has_log: true, is_removed: false }],
        slots_above: 0,
        recovered: false,
    }
}

/// An encoded identity file.
#[must_use]
pub fn write_identity() -> Vec<u8> {
    identity::encode(&sample_record())
}
