//! `Queues.GetQueue`. For a partitioned queue it sums the parts, and fails while one of them is unavailable.

use std::collections::BTreeMap;

use futures::future::try_join_all;
use phalanx_levels::Feature;
use phalanx_proto::parts::SEQUENCES_PER_PART;
use phalanx_proto::v1;
use tonic::{Response, Status};

use super::{consumers, peek};
use crate::api::admin_call::{AdminCall, ExpectedQueue};
use crate::api::retry::time_left;
use crate::convert;
use crate::leader_tasks::absent_consumers;
use crate::routing::catalog_reader;

pub(super) async fn get(
    call: &AdminCall<'_, v1::GetQueueRequest>,
) -> Result<Response<v1::QueueInfo>, Status> {
    let whole = match get_one(call).await {
        Err(refusal) => call.partitioned(refusal, &call.request.name, 0).await?,
        answer => return answer,
    };
    let calls = call.for_parts(&whole, |request, part, _| request.name = part.to_string());
    let reads: Vec<_> = calls.iter().map(get_one).collect();
    let mut sum = v1::QueueInfo {
        queue: Some(convert::queue_to_proto(&whole)),
        body_bytes: Some(0),
        ..v1::QueueInfo::default()
    };
    for part in try_join_all(reads).await? {
        add(&mut sum, part.into_inner());
    }
    // Above those of all messages, and it rises with each new one.
    sum.next_sequence = (u64::from(whole.settings.parts) + 1) * SEQUENCES_PER_PART + sum.sent_total;
    sum.leader_node = sum.parts.first().map_or(0, |first| first.leader_node);
    sum.consumers = merged(std::mem::take(&mut sum.consumers));
    sum.priorities.sort_by_key(|one| std::cmp::Reverse((one.priority, one.oldest_age_ms)));
    sum.priorities.dedup_by_key(|one| one.priority);
    Ok(Response::new(sum))
}

async fn get_one(call: &AdminCall<'_, v1::GetQueueRequest>) -> Result<Response<v1::QueueInfo>, Status> {
    call.read_queue(&call.request.name, ExpectedQueue::Any, async |replica, entry| {
        absent_consumers::let_return(&replica, entry.uid, time_left(call.deadline)).await;
        let info = replica.group.read(|machine| machine.queue_info(entry.uid));
        let info = info.ok_or_else(peek::queue_gone)?;
        let mut info = convert::queue_info_to_proto(&entry, info, replica.clock.now_ms(), call.state.node());
        info.is_ending = catalog_reader::has_feature(call.state, Feature::Redeclarations)
            && replica.group.read(|machine| machine.is_ending(entry.uid));
        consumers::add_streams(&mut info, &call.state.dispatcher.directory, &replica, entry.uid);
        Ok(info)
    })
    .await
}

fn add(sum: &mut v1::QueueInfo, part: v1::QueueInfo) {
    sum.ready += part.ready;
    sum.leased += part.leased;
    sum.delayed += part.delayed;
    sum.parked += part.parked;
    sum.leaving += part.leaving;
    sum.bytes += part.bytes;
    sum.body_bytes = sum.body_bytes.zip(part.body_bytes).map(|(sum, part)| sum + part);
    sum.groups += part.groups;
    sum.sent_total += part.sent_total;
    sum.acked_total += part.acked_total;
    sum.delivered_total += part.delivered_total;
    sum.redelivered_total += part.redelivered_total;
    sum.expired_total += part.expired_total;
    sum.dropped_total += part.dropped_total;
    sum.dead_lettered_total += part.dead_lettered_total;
    sum.oldest_age_ms = sum.oldest_age_ms.max(part.oldest_age_ms);
    sum.producers = sum.producers.max(part.producers);
    sum.consumers.extend(part.consumers);
    sum.priorities.extend(part.priorities);
    if part.last_consumer_left_ms > sum.last_consumer_left_ms {
        sum.last_consumer = part.last_consumer;
        sum.last_consumer_left_ms = part.last_consumer_left_ms;
    }
    let v1::Queue { name, uid, shard, .. } = part.queue.unwrap_or_default();
    sum.parts.push(v1::PartInfo {
        name,
        uid,
        shard,
        leader_node: part.leader_node,
        ready: part.ready,
        leased: part.leased,
        sent_total: part.sent_total,
        next_sequence: part.next_sequence,
    });
}

/// Merges the consumers of all parts. A consumer has the same id in each part.
fn merged(of_parts: Vec<v1::ConsumerInfo>) -> Vec<v1::ConsumerInfo> {
    let mut by_id: BTreeMap<_, v1::ConsumerInfo> = BTreeMap::new();
    for consumer in of_parts {
        by_id
            .entry(consumer.consumer_id.clone())
            .and_modify(|known| {
                known.in_hand += consumer.in_hand;
                known.acked_total += consumer.acked_total;
                known.attached |= consumer.attached;
            })
            .or_insert(consumer);
    }
    by_id.into_values().collect()
}
