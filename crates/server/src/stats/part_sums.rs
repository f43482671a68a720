//! Sums the statistics of a partitioned queue from those of its parts.

use std::collections::BTreeMap;

use phalanx_proto::v1::QueueStats;
use phalanx_state_machine::ids::QueueUid;
use phalanx_state_machine::parts::Part;

/// A row for each queue whose parts are all present. A partial sum would be mistaken for the total.
#[must_use]
pub fn of(mut parts: Vec<QueueStats>) -> Vec<QueueStats> {
    // Both shards of a part that has just moved may have it.
    parts.sort_by_key(|row| row.uid);
    parts.dedup_by_key(|row| row.uid);
    let mut sums: BTreeMap<QueueUid, (QueueStats, u32)> = BTreeMap::new();
    for row in &parts {
        let Some(part) = Part::parse(&row.name) else { continue };
        let uid = row.uid.saturating_sub(part.number.into());
        let first = || (QueueStats { name: part.whole.to_owned(), uid, ..row.clone() }, 0);
        sums.entry(uid).and_modify(|(sum, _)| add(sum, row)).or_insert_with(first).1 += 1;
    }
    sums.into_values().filter(|(sum, seen)| sum.parts == *seen).map(|(sum, _)| sum).collect()
}

fn add(sum: &mut QueueStats, part: &QueueStats) {
    sum.waiting += part.waiting;
    sum.delayed += part.delayed;
    sum.in_flight += part.in_flight;
    sum.parked += part.parked;
    sum.deferred += part.deferred;
    sum.bytes += part.bytes;
    sum.body_bytes = sum.body_bytes.zip(part.body_bytes).map(|(sum, part)| sum + part);
    sum.groups += part.groups;
    sum.sent_per_second += part.sent_per_second;
    sum.delivered_per_second += part.delivered_per_second;
    sum.acked_per_second += part.acked_per_second;
    sum.sent_total += part.sent_total;
    sum.delivered_total += part.delivered_total;
    sum.acked_total += part.acked_total;
    // These take the maximum: a consumer attaches to all parts, and one full part already rejects its groups.
    sum.consumers = sum.consumers.max(part.consumers);
    sum.fullness = sum.fullness.max(part.fullness);
    sum.condition = sum.condition.max(part.condition);
    sum.oldest_age_ms = sum.oldest_age_ms.max(part.oldest_age_ms);
    sum.no_consumer_since_ms = sum.no_consumer_since_ms.max(part.no_consumer_since_ms);
    sum.growing_since_ms = sum.growing_since_ms.max(part.growing_since_ms);
    sum.lacks_consumer |= part.lacks_consumer;
    sum.trend.drain(..sum.trend.len().saturating_sub(part.trend.len()));
    for (point, more) in sum.trend.iter_mut().rev().zip(part.trend.iter().rev()) {
        *point += more;
    }
}
