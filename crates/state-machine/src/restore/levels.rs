//! Detects the rows of a backup that need a higher feature level than the cluster has. Its older nodes would
//! read them differently, and the replicas would diverge.

use bytes::Bytes;
use phalanx_levels::Feature;

use super::decode;
use crate::command::priority;
use crate::ids::Sequence;
use crate::limits::MessageLimits;
use crate::machine::LoadError;
use crate::reply::{LeaveReason, ParkReason};
use crate::rows::{
    ConsumerRow, GroupStateRow, LeaseItem, LeaseRow, MatchRow, PageRow, PageStateRow, QueueRow, Table,
};

/// Whether a row uses a feature.
type UsesFeature = fn(Table, &Bytes) -> Result<bool, LoadError>;

/// Each feature, and its name in an error.
const FEATURES: &[(Feature, &str, UsesFeature)] = &[
    (Feature::SeenReleases, "messages that were seen and released", has_seen_messages),
    (Feature::BacklogStates, "the timers of subscriptions' backlogs", has_timed_messages),
    (Feature::EffectivePriorities, "negative priorities", has_negative_priorities),
    (Feature::Redeclarations, "queues that were declared again", is_redeclared),
    (Feature::Declarations, "the traits that gateways declare", has_declared_traits),
    (Feature::GroupModes, "group modes and ordered acks", needs_group_modes_level),
    (Feature::Ends, "fixed expiries, retroactive settings and dead letters at a receive", needs_ends_level),
    (Feature::MessageLimits, "high priorities, large states and header changes", needs_message_limits_level),
    (Feature::NamedTargets, "dead letters for want of a target", needs_named_targets_level),
    (Feature::FilterOptions, "dead letters of failed filters", needs_filter_options_level),
    (Feature::FailedParks, "messages that are deferred, or parked as failed", needs_failed_parks_level),
    (Feature::Holds, "held groups, changed headers and deferred deliveries", needs_holds_level),
];

pub(super) fn check_row(level: u32, table: Table, value: &Bytes) -> Result<(), LoadError> {
    for &(feature, name, is_used) in FEATURES {
        if !feature.is_in(level) && is_used(table, value)? {
            let needed = feature.level();
            return Err(LoadError(format!(
                "{name} need feature level {needed}: first run `phalanx cluster upgrade`"
            )));
        }
    }
    Ok(())
}

fn needs_group_modes_level(table: Table, value: &Bytes) -> Result<bool, LoadError> {
    Ok(match table {
        Table::Consumers => decode::<ConsumerRow>(value, "consumer row")?.group_mode().keeps_leases(),
        Table::Leases => {
            let row: LeaseRow = decode(value, "lease row")?;
            row.leases.iter().any(|lease| lease.lease_ms & LeaseItem::ACK_WAITS != 0)
        }
        Table::PageStates => {
            let row: PageStateRow = decode(value, "state row")?;
            row.messages.iter().any(|message| message.yielded.is_some())
        }
        _ => false,
    })
}

fn needs_ends_level(table: Table, value: &Bytes) -> Result<bool, LoadError> {
    Ok(match table {
        Table::Queue => {
            let row: QueueRow = decode(value, "queue row")?;
            !row.revisions.is_empty() || !row.earlier_ttls.is_empty() || row.ttl_start_ms != 0
        }
        Table::Leases => {
            let row: LeaseRow = decode(value, "lease row")?;
            row.leases.iter().any(|lease| lease.lease_ms & LeaseItem::DEAD_LETTER_AT_RECEIVE != 0)
        }
        Table::PageStates => {
            let row: PageStateRow = decode(value, "state row")?;
            row.messages.iter().any(|message| message.parked && message.expires_ms != 0)
        }
        _ => false,
    })
}

fn has_timed_messages(table: Table, value: &Bytes) -> Result<bool, LoadError> {
    Ok(table == Table::Queue && decode::<QueueRow>(value, "queue row")?.timed_end != 0)
}

fn has_seen_messages(table: Table, value: &Bytes) -> Result<bool, LoadError> {
    Ok(table == Table::PageStates
        && decode::<PageStateRow>(value, "state row")?.messages.iter().any(|message| message.seen))
}

fn is_redeclared(table: Table, value: &Bytes) -> Result<bool, LoadError> {
    Ok(table == Table::Queue && decode::<QueueRow>(value, "queue row")?.is_redeclared)
}

fn has_declared_traits(table: Table, value: &Bytes) -> Result<bool, LoadError> {
    Ok(table == Table::Queue && decode::<QueueRow>(value, "queue row")?.declared_traits.unwrap_or(0) != 0)
}

fn has_negative_priorities(table: Table, value: &Bytes) -> Result<bool, LoadError> {
    Ok(match table {
        Table::Queue => {
            let row: QueueRow = decode(value, "queue row")?;
            row.priority_end == Sequence::MAX
                || row.rounds.iter().any(|round| priority::is_negative(round.priority))
        }
        Table::Pages => {
            let row: PageRow = decode(value, "page row")?;
            row.messages.iter().any(|message| priority::is_negative(message.priority))
        }
        _ => false,
    })
}

fn needs_message_limits_level(table: Table, value: &Bytes) -> Result<bool, LoadError> {
    let older = MessageLimits::at(Feature::MessageLimits.level() - 1);
    Ok(match table {
        Table::Queue => {
            let row: QueueRow = decode(value, "queue row")?;
            row.rounds.iter().any(|round| round.priority > older.priority)
        }
        Table::Pages => {
            let row: PageRow = decode(value, "page row")?;
            row.messages.iter().any(|message| message.priority > older.priority)
        }
        Table::PageStates => {
            let row: PageStateRow = decode(value, "state row")?;
            let mut changes = row.messages.iter().filter_map(|message| message.header_changes.as_ref());
            changes.any(|changes| changes.bytes() > older.header_changes_bytes)
        }
        Table::GroupStates => {
            let row: GroupStateRow = decode(value, "row of a group's state")?;
            row.state.len() > older.held_state_bytes
        }
        _ => false,
    })
}

fn needs_failed_parks_level(table: Table, value: &Bytes) -> Result<bool, LoadError> {
    if table != Table::PageStates {
        return Ok(false);
    }
    let row: PageStateRow = decode(value, "state row")?;
    Ok(row
        .messages
        .iter()
        .any(|message| matches!(message.park_reason(), ParkReason::Failed | ParkReason::Awaited)))
}

fn needs_named_targets_level(table: Table, value: &Bytes) -> Result<bool, LoadError> {
    has_leaving(table, value, LeaveReason::NoTarget)
}

fn needs_filter_options_level(table: Table, value: &Bytes) -> Result<bool, LoadError> {
    match table {
        Table::Matches => Ok(decode::<MatchRow>(value, "match row")?.failed != 0),
        _ => has_leaving(table, value, LeaveReason::FilterFailed),
    }
}

fn has_leaving(table: Table, value: &Bytes, reason: LeaveReason) -> Result<bool, LoadError> {
    if table != Table::PageStates {
        return Ok(false);
    }
    let row: PageStateRow = decode(value, "state row")?;
    let mut leaving = row.messages.iter().filter_map(|message| message.outbox_entry.as_ref());
    Ok(leaving.any(|entry| entry.reason() == reason))
}

fn needs_holds_level(table: Table, value: &Bytes) -> Result<bool, LoadError> {
    Ok(match table {
        Table::Consumers => decode::<ConsumerRow>(value, "consumer row")?.hold.is_some(),
        Table::GroupStates => decode::<GroupStateRow>(value, "row of a group's state")?.updated_ms != 0,
        Table::Leases => {
            let row: LeaseRow = decode(value, "lease row")?;
            row.leases.iter().any(|lease| lease.lease_ms & LeaseItem::KEEPS_DEFERRED != 0)
        }
        Table::PageStates => {
            let row: PageStateRow = decode(value, "state row")?;
            row.messages.iter().any(|message| message.header_changes.is_some())
        }
        _ => false,
    })
}
