//! Adds to `Queues.GetQueue` what only the leader knows about consumers: the users and addresses of their
//! streams.

use std::sync::atomic::Ordering;

use phalanx_proto::v1;
use phalanx_state_machine::ids::QueueUid;
use phalanx_state_machine::wall_clock::WallClock;

use crate::convert;
use crate::replica::Replica;
use crate::replica::dispatch::{ConsumerDirectory, StreamRecord};

pub(super) fn add_streams(
    info: &mut v1::QueueInfo,
    directory: &ConsumerDirectory,
    replica: &Replica,
    uid: QueueUid,
) {
    let term = replica.group.leadership().borrow().term;
    let streams = directory.streams_of(uid, (replica.id(), term));
    let wall = replica.clock.wall_clock();
    for consumer in &mut info.consumers {
        let id = convert::id("consumer_id", &consumer.consumer_id).ok();
        if let Some(record) = id.and_then(|id| streams.by_consumer.get(&id)) {
            *consumer = with_stream(std::mem::take(consumer), record, wall);
        }
    }
    let has_attached = info.consumers.iter().any(|consumer| consumer.attached);
    if let Some((record, left_ms)) = streams.last_ended.filter(|_| !has_attached) {
        let consumer_id = convert::id_bytes(record.consumer);
        let name = record.name.clone();
        let last = v1::ConsumerInfo { consumer_id, name, ..v1::ConsumerInfo::default() };
        info.last_consumer = Some(with_stream(last, &record, wall));
        info.last_consumer_left_ms = wall.wall_ms(left_ms);
    }
}

fn with_stream(consumer: v1::ConsumerInfo, record: &StreamRecord, wall: WallClock) -> v1::ConsumerInfo {
    v1::ConsumerInfo {
        user: record.user.clone(),
        address: record.address.clone(),
        since_ms: wall.wall_ms(record.since_ms),
        acked_total: record.acked.load(Ordering::Relaxed),
        ..consumer
    }
}
