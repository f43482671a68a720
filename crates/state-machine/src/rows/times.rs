//! Converts the machine times in the rows of queues that come from another shard or cluster, whose machine
//! time differs.
//!
//! In transit, all these times are expressed as wall-clock times. Values that are wall-clock times anyway,
//! such as the next firing of a schedule, are not changed.

use bytes::Bytes;
use prost::Message;

use super::{
    ConsumerRow, IdWindowRow, LeaseRow, PageRow, PageStateRow, ProducerRow, QueueRow, RecordProducerRow,
    Table, TimestampMs,
};

/// The row with its machine times shifted, ms.
///
/// # Errors
/// If the row cannot be decoded.
pub(crate) fn shifted(table: Table, value: &Bytes, by_ms: i64) -> Result<Bytes, prost::DecodeError> {
    let shift = |time_ms: &mut TimestampMs| {
        // 0 means that there is no time. A time that is set must not become 0.
        if *time_ms != 0 {
            *time_ms = time_ms.saturating_add_signed(by_ms).max(1);
        }
    };
    if by_ms == 0 {
        return Ok(value.clone());
    }
    match table {
        Table::Queue => change(value, |row: &mut QueueRow| {
            shift(&mut row.used_ms);
            shift(&mut row.ttl_start_ms);
        }),
        Table::Producers => change(value, |row: &mut ProducerRow| shift(&mut row.active_ms)),
        Table::RecordProducers => change(value, |row: &mut RecordProducerRow| shift(&mut row.active_ms)),
        Table::Consumers => change(value, |row: &mut ConsumerRow| {
            shift(&mut row.until_ms);
            shift(&mut row.results_expire_ms);
            row.hold.iter_mut().for_each(|hold| shift(&mut hold.deadline_ms));
            if let Some(wait) = &mut row.wait {
                shift(&mut wait.since_ms);
                shift(&mut wait.until_ms);
                shift(&mut wait.limit_ms);
            }
        }),
        Table::Dedup | Table::SendRequests | Table::ReceiveRequests => {
            change(value, |row: &mut IdWindowRow| {
                row.items.iter_mut().for_each(|item| shift(&mut item.expires_ms));
            })
        }
        Table::Pages => change(value, |row: &mut PageRow| {
            row.messages.iter_mut().for_each(|message| shift(&mut message.enqueued_ms));
        }),
        Table::Leases => change(value, |row: &mut LeaseRow| {
            for lease in &mut row.leases {
                shift(&mut lease.deadline_ms);
                shift(&mut lease.delivered_ms);
            }
        }),
        Table::PageStates => change(value, |row: &mut PageStateRow| {
            for message in &mut row.messages {
                if !message.by_wall_clock {
                    message.due_ms.iter_mut().for_each(shift);
                    shift(&mut message.expires_ms);
                }
                for past in &mut message.past_deliveries {
                    shift(&mut past.delivered_ms);
                    shift(&mut past.ended_ms);
                    shift(&mut past.first_delivered_ms);
                }
                message.outbox_entry.iter_mut().for_each(|leaving| shift(&mut leaving.left_ms));
            }
        }),
        Table::Schedules
        | Table::GroupStates
        | Table::SettleResults
        | Table::SendResults
        | Table::Copies
        | Table::LogTransactions
        | Table::Matches => Ok(value.clone()),
    }
}

fn change<R: Message + Default>(
    value: &Bytes,
    change: impl FnOnce(&mut R),
) -> Result<Bytes, prost::DecodeError> {
    let mut row = R::decode(value.clone())?;
    change(&mut row);
    Ok(row.encode_to_vec().into())
}
