//! `Queues.ListGroups`, on the leader of the queue's shard.

use phalanx_proto::v1;
use phalanx_state_machine::ids::{QueueUid, TimestampMs};
use phalanx_state_machine::machine::{GroupInfo, GroupPage};
use tonic::Status;

use super::peek::{holder_to_proto, queue_gone};
use crate::api::messages::limits::{GROUPS_PAGE_DEFAULT, GROUPS_PAGE_MAX};
use crate::replica::Replica;
use crate::status;

/// A page of ordering groups.
///
/// # Errors
/// `QUEUE_GONE`; `INVALID_ARGUMENT` for a malformed page token or an unknown order.
pub(super) async fn list_groups(
    replica: &Replica,
    uid: QueueUid,
    request: &v1::ListGroupsRequest,
) -> Result<v1::ListGroupsResponse, Status> {
    let size =
        if request.page_size == 0 { GROUPS_PAGE_DEFAULT } else { request.page_size.min(GROUPS_PAGE_MAX) }
            as usize;
    let bad_token = || status::invalid("page_token", "is not from an earlier page");
    let after = match request.page_token.as_str() {
        "" => None,
        token => Some(u64::from_str_radix(token, 16).map_err(|_| bad_token())?),
    };
    let page = match v1::GroupOrder::try_from(request.order_by) {
        Ok(v1::GroupOrder::Unspecified) => {
            replica.group.read(|machine| machine.group_page(uid, after, size)).ok_or_else(queue_gone)?
        }
        Ok(v1::GroupOrder::Oldest) if after.is_some() => return Err(bad_token()),
        Ok(v1::GroupOrder::Oldest) => {
            GroupPage { groups: oldest_groups(replica, uid, size).await?, next: None }
        }
        Err(_) => return Err(status::invalid("order_by", "is not known to this node")),
    };
    let now_ms = replica.clock.now_ms();
    Ok(v1::ListGroupsResponse {
        groups: page.groups.into_iter().map(|group| group_to_proto(group, now_ms)).collect(),
        next_page_token: page.next.map_or(String::new(), |next| format!("{next:016x}")),
    })
}

/// Finds the groups with the oldest messages. A long search uses several reads, so that entries are applied
/// in between.
async fn oldest_groups(replica: &Replica, uid: QueueUid, count_max: usize) -> Result<Vec<GroupInfo>, Status> {
    if let Some(oldest) = replica.group.read(|machine| machine.oldest_groups_at_front(uid, count_max)) {
        return Ok(oldest);
    }
    let mut oldest = Vec::new();
    let mut after = None;
    loop {
        tokio::task::yield_now().await;
        let page = replica.group.read(|machine| machine.oldest_groups_after(uid, after, count_max));
        let GroupPage { groups, next } = page.ok_or_else(queue_gone)?;
        oldest.extend(groups);
        oldest.sort_by_key(|group| group.first_sequence);
        oldest.truncate(count_max);
        if next.is_none() {
            return Ok(oldest);
        }
        after = next;
    }
}

fn group_to_proto(group: GroupInfo, now_ms: TimestampMs) -> v1::QueueGroup {
    v1::QueueGroup {
        key: group.key,
        messages: group.message_count,
        leased: group.leased_count,
        oldest_age_ms: now_ms.saturating_sub(group.oldest_enqueued_ms),
        holder: group.holder.map(holder_to_proto),
        first_sequence: group.first_sequence,
    }
}
