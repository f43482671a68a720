//! The start offset and the lag of a share group in a partition.

use std::sync::Arc;
use std::time::SystemTime;

use phalanx_client::{Client, Error, PeekState, unix_ms};

use super::api::Readable;
use super::in_time;
use super::store::{Position, PositionRow, ShareStore};
use crate::api::positions;
use crate::codec::{ErrorCode, Uuid};
use crate::connection::Session;
use crate::error::Refusal;
use crate::group_configs::OffsetReset;
use crate::topics::KafkaTopic;
use crate::upgrade::Barrier;

#[derive(Clone, Copy)]
pub(crate) struct ShareProgress {
    /// The share-partition start offset: the group has settled all records before it.
    pub(crate) start_offset: u64,
    /// The records in flight, plus the offsets after them (KIP-1226).
    pub(crate) lag: u64,
    /// The number of offsets that were removed from the log before they were offered to the group.
    pub(crate) missed_count: u64,
    /// Whether the group has received no record yet, and nobody has set its offset.
    pub(super) is_initial: bool,
}

impl ShareProgress {
    /// The first offset that was not offered to the group. `None` if the group has not started in this
    /// partition.
    pub(crate) async fn next_offset(
        own: &Client,
        group: &str,
        id: (Uuid, i32),
    ) -> Result<Option<u64>, Error> {
        match ShareStore::new(own, group, id).position().await {
            Err(error) if error.is_queue_missing() => Ok(None),
            found => Ok(found?.map(|position| position.row.next_offset)),
        }
    }

    /// Reads a group's progress. `None` if the group has not started in this partition.
    pub(crate) async fn read(
        own: &Client,
        group: &str,
        topic: &KafkaTopic,
        index: i32,
    ) -> Result<Option<Self>, Refusal> {
        let store = ShareStore::new(own, group, (topic.uuid, index));
        let read = async {
            let Some(position) = store.position().await? else { return Ok(None) };
            let mut pending = store.pending(position.sequences(), None, usize::MAX).await?;
            let bounds = own.log(topic.log_name(index)).uncommitted().bounds().await?;
            pending
                .retain(|one| one.state != PeekState::Leaving && one.reference.offset >= bounds.first_offset);
            let next_offset = position.row.next_offset.max(bounds.first_offset);
            Ok::<_, Error>(Some(Self {
                start_offset: pending.first().map_or(next_offset, |first| first.reference.offset),
                lag: pending.len() as u64 + bounds.end_offset.saturating_sub(next_offset),
                missed_count: next_offset - position.row.next_offset,
                is_initial: position.is_initial(),
            }))
        };
        match in_time(read).await {
            Err(refusal) if refusal.code == ErrorCode::UnknownTopicOrPartition => Ok(None),
            outcome => outcome,
        }
    }
}

/// Stores the initial position according to `share.auto.offset.reset`, unless another gateway does so first.
pub(super) async fn begin(session: &Session, group: &str, source: &Readable) -> Result<Position, Refusal> {
    // Read the bounds before anything slow, so that `latest` skips no record that arrives meanwhile.
    let bounds = session.client.log(&source.log).uncommitted().bounds().await?;
    session.gateway.group_configs.sync().await?;
    let next_offset = match session.gateway.group_configs.get(group).offset_reset {
        OffsetReset::Earliest => bounds.first_offset,
        OffsetReset::Latest => bounds.end_offset,
        OffsetReset::ByDuration(age) => {
            let time_ms = u128::from(unix_ms(SystemTime::now())).saturating_sub(age.as_millis()) as i64;
            let barrier = Barrier::new(&session.gateway, false);
            let topic = Ok(Arc::clone(&source.topic));
            let (offset, _) = positions::find(session, &barrier, &topic, source.id.1, time_ms).await?;
            u64::try_from(offset).unwrap_or(bounds.end_offset)
        }
    };
    let store = &source.partition.store;
    // This proves that the store has its subscription. References appended before that would be lost.
    store.limit_deliveries(session.gateway.group_configs.get(group).delivery_count_max).await?;
    store.append(None, &[], PositionRow { next_offset, first_sequence: 0 }).await?;
    Ok(store.position().await?.ok_or(ErrorCode::NotLeaderOrFollower)?)
}
