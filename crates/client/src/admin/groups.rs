//! Lists the ordering groups of a queue.

use std::time::{Duration, SystemTime};

use bytes::Bytes;
use phalanx_proto::v1;

use super::{Admin, Holder};
use crate::call::Idempotency;
use crate::client::{holds_client, queues_client};
use crate::error::Error;
use crate::id::Id;
use crate::limits;

/// How many groups are read to find the oldest ones from an older node, which cannot sort them.
const UNORDERED_GROUPS_MAX: usize = 10_000;

/// An ordering group that has messages. A strict queue is a single group with an empty key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct OrderingGroup {
    /// The ordering key of the group.
    pub key: Bytes,
    /// The number of messages in the group, including those in flight.
    pub messages: u64,
    /// The number of the group's messages that are in flight.
    pub leased: u64,
    /// Age of the group's first message.
    pub oldest_age: Duration,
    /// The consumer that has messages of the group in flight, if any.
    pub holder: Option<Holder>,
    /// Sequence of the group's first message, or 0 if the node is too old to report it.
    pub first_sequence: u64,
}

/// The stored state and the holder of an ordering group.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct GroupState {
    /// The state that a consumer stored. Empty if there is none.
    pub state: Bytes,
    /// The consumer that has a [hold](crate::Client::hold_group) on the group.
    pub holder: Option<Id>,
}

impl Admin {
    /// Reads the state of an ordering group without holding the group. The read is linearizable. Requires
    /// feature level 9.
    ///
    /// # Errors
    /// Returns [`Error::QueueNotFound`] if the queue does not exist.
    pub async fn group_state(&self, queue: &str, group: impl Into<Bytes>) -> Result<GroupState, Error> {
        let key = self.client.key(queue);
        let shared = &self.client.shared;
        let request = v1::GetGroupStateRequest {
            namespace: self.namespace(),
            queue: queue.to_owned(),
            group: group.into(),
        };
        let call = shared.call(shared.to_queue(&key, Idempotency::ReadOnly), |target, _| {
            let request = request.clone();
            async move { holds_client(&target).get_group_state(request).await }
        });
        let v1::GroupState { state, holder } = call.await?;
        Ok(GroupState { state, holder: Id::from_slice(&holder) })
    }

    /// Returns one page of the ordering keys that have messages or a state, in a stable order, and the token
    /// for the next page (`None` after the last page).
    ///
    /// `page_size` is at most 1,000. A page may have a few more keys than that, or none. With
    /// `state_updated_after`, only groups whose state was set after that time are listed. Requires feature
    /// level 9.
    ///
    /// # Errors
    /// Returns [`Error::QueueNotFound`] if the queue does not exist.
    pub async fn group_keys_page(
        &self,
        queue: &str,
        page_size: u32,
        page_token: Option<Bytes>,
        state_updated_after: Option<SystemTime>,
    ) -> Result<(Vec<Bytes>, Option<Bytes>), Error> {
        let key = self.client.key(queue);
        let shared = &self.client.shared;
        let request = v1::ListGroupKeysRequest {
            namespace: self.namespace(),
            queue: queue.to_owned(),
            page_size,
            page_token: page_token.unwrap_or_default(),
            state_updated_after_ms: state_updated_after.map(crate::unix_ms),
        };
        let call = shared.call(shared.to_queue(&key, Idempotency::ReadOnly), |target, _| {
            let request = request.clone();
            async move { holds_client(&target).list_group_keys(request).await }
        });
        let v1::ListGroupKeysResponse { keys, next_page_token } = call.await?;
        Ok((keys, Some(next_page_token).filter(|token| !token.is_empty())))
    }

    /// Returns one page of the ordering groups that have messages, in arbitrary order, and the token for the
    /// next page (`None` after the last page).
    ///
    /// `page_size` is at most 1,000, but a page may have a few more groups than that.
    ///
    /// # Errors
    /// Returns [`Error::QueueNotFound`] if the queue does not exist, and [`Error::Invalid`] if the page token
    /// is invalid.
    pub async fn groups_page(
        &self,
        queue: &str,
        page_size: u32,
        page_token: Option<String>,
    ) -> Result<(Vec<OrderingGroup>, Option<String>), Error> {
        self.list_groups(queue, page_size, page_token.unwrap_or_default(), v1::GroupOrder::Unspecified).await
    }

    /// Returns up to `most` ordering groups (at most 1,000), starting with the one whose first message is the
    /// oldest.
    ///
    /// Older nodes cannot sort groups, so with them the result is the oldest of the first 10,000 groups.
    ///
    /// # Errors
    /// Returns [`Error::QueueNotFound`] if the queue does not exist.
    pub async fn oldest_groups(&self, queue: &str, most: u32) -> Result<Vec<OrderingGroup>, Error> {
        let (mut groups, _) = self.list_groups(queue, most, String::new(), v1::GroupOrder::Oldest).await?;
        if groups.iter().any(|group| group.first_sequence == 0) {
            groups = self.groups(queue, UNORDERED_GROUPS_MAX).await?;
            groups.sort_by_key(|group| std::cmp::Reverse(group.oldest_age));
        }
        groups.truncate(most as usize);
        Ok(groups)
    }

    async fn list_groups(
        &self,
        queue: &str,
        page_size: u32,
        page_token: String,
        order: v1::GroupOrder,
    ) -> Result<(Vec<OrderingGroup>, Option<String>), Error> {
        let key = self.client.key(queue);
        let request = v1::ListGroupsRequest {
            namespace: self.namespace(),
            name: queue.to_owned(),
            page_size,
            page_token,
            order_by: order.into(),
        };
        let response = self
            .client
            .shared
            .call(self.client.shared.to_queue(&key, Idempotency::ReadOnly), |target, _| {
                let request = request.clone();
                async move { queues_client(&target).list_groups(request).await }
            })
            .await?;
        let next = (!response.next_page_token.is_empty()).then_some(response.next_page_token);
        Ok((response.groups.into_iter().map(OrderingGroup::from_wire).collect(), next))
    }

    /// Returns up to `most` ordering groups that have messages. Groups that appear or disappear during the
    /// listing may be missing.
    ///
    /// # Errors
    /// Returns [`Error::QueueNotFound`] if the queue does not exist.
    pub async fn groups(&self, queue: &str, most: usize) -> Result<Vec<OrderingGroup>, Error> {
        let mut groups = Vec::new();
        let mut token = None;
        loop {
            let (page, next) = self.groups_page(queue, limits::PAGE_SIZE, token).await?;
            groups.extend(page);
            if groups.len() >= most || next.is_none() {
                groups.truncate(most);
                return Ok(groups);
            }
            token = next;
        }
    }
}

impl OrderingGroup {
    fn from_wire(group: v1::QueueGroup) -> Self {
        Self {
            key: group.key,
            messages: group.messages,
            leased: group.leased,
            oldest_age: Duration::from_millis(group.oldest_age_ms),
            holder: group.holder.map(Holder::from_wire),
            first_sequence: group.first_sequence,
        }
    }
}
