//! Lists the queues and topics that are colocated, that is, always share a shard.

use std::collections::BTreeMap;

use phalanx_proto::v1;

use super::Admin;
use crate::call::Idempotency;
use crate::client::{queues_client, topics_client};
use crate::error::Error;
use crate::limits;

impl Admin {
    /// Returns the sets of colocated queues and topics, each of which one transaction can cover. Each set is
    /// sorted and has at least two names. Older nodes report no sets.
    ///
    /// # Errors
    /// Returns only the errors that any call can return, such as [`Error::Unavailable`] and
    /// [`Error::Denied`].
    pub async fn colocations(&self) -> Result<Vec<Vec<String>>, Error> {
        let mut sets = BTreeMap::<u64, Vec<String>>::new();
        let mut add = |name, uid, first_uid| {
            sets.entry(if first_uid == 0 { uid } else { first_uid }).or_default().push(name);
        };
        let page_size = limits::PAGE_SIZE;
        let mut next = Some(String::new());
        while let Some(page_token) = next {
            let request = v1::ListQueuesRequest { namespace: self.namespace(), page_size, page_token };
            let call = self.client.shared.call(self.to_any_node(Idempotency::ReadOnly), |target, _| {
                let request = request.clone();
                async move { queues_client(&target).list_queues(request).await }
            });
            let page = call.await?;
            page.queues.into_iter().for_each(|queue| add(queue.name, queue.uid, queue.colocated_with));
            next = Some(page.next_page_token).filter(|token| !token.is_empty());
        }
        let mut next = Some(String::new());
        while let Some(page_token) = next {
            let request = v1::ListTopicsRequest { namespace: self.namespace(), page_size, page_token };
            let call = self.client.shared.call(self.to_any_node(Idempotency::ReadOnly), |target, _| {
                let request = request.clone();
                async move { topics_client(&target).list_topics(request).await }
            });
            let page = call.await?;
            page.topics.into_iter().for_each(|topic| add(topic.name, topic.uid, topic.colocated_with));
            next = Some(page.next_page_token).filter(|token| !token.is_empty());
        }
        sets.values_mut().for_each(|names| names.sort_unstable());
        Ok(sets.into_values().filter(|names| names.len() > 1).collect())
    }
}
