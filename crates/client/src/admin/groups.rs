//! Lists the ordering groups of a queue.

use std::time::Duration;

use bytes::Bytes;
use phalanx_proto::v1;

use super::{Admin, Holder};
use crate::call::Idempotency;
use crate::client::queues_client;
use crate::error::Error;
use crate::limits;

/// Groups that are read from older nodes, which cannot order them, to find old ones.
const UNORDERED_GROUPS_MAX: usize = 10_000;

/// An ordering group that has messages. A strict queue is a single group with an empty key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct OrderingGroup {
    /// The ordering key.
    pub key: Bytes,
    /// Messages with this key, including those in flight.
    pub messages: u64,
    /// Messages with this key that are in flight.
    pub leased: u64,
    /// Age of the group's first message.
    pub oldest_age: Duration,
    /// The consumer that has messages of the group in flight; `None` if there is none.
    pub holder: Option<Holder>,
    /// Sequence of the group's first message; 0 from older nodes.
    pub first_sequence: u64,
}

impl Admin {
    /// A page of the ordering groups that have messages, and the token of the next page (`None`: this was the
    /// last). `page_size` is at most 1,000, but a page may have a few more. The order is arbitrary.
    ///
    /// # Errors
    /// [`Error::QueueNotFound`]; [`Error::Invalid`] for an invalid token.
    pub async fn groups_page(
        &self,
        queue: &str,
        page_size: u32,
        page_token: Option<String>,
    ) -> Result<(Vec<OrderingGroup>, Option<String>), Error> {
        self.list_groups(queue, page_size, page_token.unwrap_or_default(), v1::GroupOrder::Unspecified).await
    }

    /// The `most` ordering groups whose first messages are the oldest, oldest first; at most 1,000. Older
    /// nodes cannot order groups: then these are the oldest of the first 10,000.
    ///
    /// # Errors
    /// [`Error::QueueNotFound`].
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

    /// The ordering groups that have messages, at most `most` of them. Groups that appear or disappear while
    /// the pages are read may be missing.
    ///
    /// # Errors
    /// [`Error::QueueNotFound`].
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
