//! Enforces the per-record limits of a topic's configs.
//!
//! A batch is decompressed a second time only if its summary is inconclusive, which never happens with the
//! default configs.

use std::ops::RangeInclusive;
use std::time::SystemTime;

use bytes::Bytes;
use phalanx_client::unix_ms;
use phalanx_kafka_records::{BatchSummary, RecordBatch};
use phalanx_levels::Feature;

use super::produce::{BatchRefusal, INVALID_RECORDS_MAX};
use crate::codec::ErrorCode;
use crate::error::Refusal;
use crate::gateway::GatewayState;
use crate::topics::configs::TopicConfigs;

pub(super) async fn check(
    gateway: &GatewayState,
    configs: &TopicConfigs,
    batch: &RecordBatch,
    summary: &BatchSummary,
) -> Result<(), BatchRefusal> {
    if let Some(skew_ms) = configs.allowed_skew_ms()
        && !configs.has_append_time()
        && gateway.features.has(Feature::TimestampLimits)
    {
        check_times(gateway, batch, summary, skew_ms).await?;
    }
    let bytes_max = configs.opened_record_bytes_max();
    if batch.is_compressed() && summary.opened_bytes > bytes_max {
        let bytes = gateway.opener.run(batch, |batch| Ok(largest_record_bytes(batch))).await?;
        if bytes > bytes_max {
            let message =
                format!("a record has {bytes} bytes, and max.decompressed.message.bytes is {bytes_max}");
            return Err(Refusal::new(ErrorCode::InvalidRecord, message).into());
        }
    }
    Ok(())
}

async fn check_times(
    gateway: &GatewayState,
    batch: &RecordBatch,
    summary: &BatchSummary,
    skew_ms: RangeInclusive<i64>,
) -> Result<(), BatchRefusal> {
    let now_ms = unix_ms(SystemTime::now()) as i64;
    let first_ms = now_ms.saturating_add(*skew_ms.start());
    let last_ms = now_ms.saturating_add(*skew_ms.end());
    if *skew_ms.start() == -i64::MAX && summary.highest_time_ms <= last_ms {
        return Ok(());
    }
    let find = move |batch: &RecordBatch| batch.find_time_outside(&(first_ms..=last_ms));
    let Some(time_ms) = gateway.opener.run(batch, find).await? else { return Ok(()) };
    let message =
        format!("a record has the timestamp {time_ms}, but the topic allows {first_ms} to {last_ms}");
    let records = gateway.opener.run(batch, RecordBatch::iter_records).await?;
    let invalid =
        records.filter(|(_, one)| one.time_ms != -1 && !(first_ms..=last_ms).contains(&one.time_ms));
    Err(BatchRefusal {
        refusal: Refusal::new(ErrorCode::InvalidTimestamp, message),
        invalid_records: invalid.take(INVALID_RECORDS_MAX).map(|(position, _)| position as i32).collect(),
    })
}

/// The encoded size of the largest record in a batch, without its length prefix.
fn largest_record_bytes(batch: &RecordBatch) -> usize {
    let varint = |value: i64| (((value << 1) ^ (value >> 63)) as u64 | 1).ilog2() as usize / 7 + 1;
    let field = |bytes: Option<&Bytes>| bytes.map_or(1, |bytes| varint(bytes.len() as i64) + bytes.len());
    let mut first_time_ms = None;
    let sizes = batch.iter_records().into_iter().flatten().map(|(offset_delta, record)| {
        let time_delta_ms = record.time_ms.wrapping_sub(*first_time_ms.get_or_insert(record.time_ms));
        let numbers = [time_delta_ms, offset_delta, record.headers.len() as i64].map(varint);
        let headers = record.headers.iter().flat_map(|(name, value)| [Some(name), value.as_ref()]);
        let fields = headers.chain([record.key.as_ref(), record.value.as_ref()]).map(field);
        // One byte is for the attributes.
        1 + fields.chain(numbers).sum::<usize>()
    });
    sizes.max().unwrap_or(0)
}
