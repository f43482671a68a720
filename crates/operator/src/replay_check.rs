//! Refuses to start a binding or subscription at batches that a gateway has stored whole.
//!
//! A partition without bindings and subscriptions stores each batch of records as one message. The engine
//! cannot open it, so a consumer would get its bytes, and a filter would see none of its headers.

use std::collections::BTreeMap;

use phalanx_client::{Client, Error, FetchedMessage, Place, SubscriptionSettings, TopicLog};
use phalanx_gateway::Protocols;
use phalanx_objects::{Role, Stored};

/// The pattern of a subscription that is to get no messages. Records have no routing key.
const NO_MESSAGES: &str = "phalanx.replay-check";

/// Checks partitions from one place on. It reads their logs, but no part of a log twice.
pub struct ReplayCheck {
    client: Client,
    protocols: Protocols,
    place: Option<Place>,
    /// For each partition, the offset up to which it is known to hold no batch.
    checked_ends: BTreeMap<String, u64>,
}

impl ReplayCheck {
    /// Prepares the check. `None` stands for the end of the log.
    #[must_use]
    pub fn new(client: &Client, protocols: Protocols, place: Option<&Place>) -> Self {
        // A subscription sets its marks itself, and no batch is stored whole while it exists.
        let place = place.filter(|place| !matches!(place, Place::Latest | Place::Mark(_))).cloned();
        Self { client: client.clone(), protocols, place, checked_ends: BTreeMap::new() }
    }

    /// Checks what a topic holds now. Any topic that is no partition passes, and so does one that the caller
    /// may not read.
    ///
    /// # Errors
    /// [`Error::Invalid`] names the first batch.
    pub async fn check(&mut self, topic: &str) -> Result<(), Error> {
        match Box::pin(self.scan(topic)).await {
            // The call that follows reports a missing topic in its own words.
            Err(Error::Denied { .. } | Error::QueueNotFound { .. }) => Ok(()),
            outcome => outcome,
        }
    }

    /// Checks the topic of a subscription that is to seek. `topic` is empty for a standalone one.
    ///
    /// # Errors
    /// Those of [`Self::check`].
    pub async fn check_seek(&mut self, topic: &str, name: &str) -> Result<(), Error> {
        if !topic.is_empty() || self.place.is_none() {
            return self.check(topic).await;
        }
        let source = match self.client.admin().standalone_subscription(name).await {
            Err(Error::Denied { .. } | Error::QueueNotFound { .. }) => None,
            found => found?.topic,
        };
        let Some(source) = source else { return Ok(()) };
        let client = self.client.in_namespace(&source.namespace);
        Self::new(&client, self.protocols, self.place.as_ref()).check(&source.name).await
    }

    /// Checks a topic, and then awaits `create`, which makes the binding or subscription. In between, a
    /// temporary subscription keeps producers from storing another batch whole.
    ///
    /// # Errors
    /// Those of [`Self::check`] and of `create`.
    pub async fn guard<T>(
        &mut self,
        topic: &str,
        create: impl Future<Output = Result<T, Error>>,
    ) -> Result<T, Error> {
        self.check(topic).await?;
        if !self.checked_ends.contains_key(topic) {
            return create.await;
        }
        let admin = self.client.admin();
        let settings = SubscriptionSettings { pattern: NO_MESSAGES.to_owned(), ..Default::default() };
        let temporary = admin.create_ephemeral_subscription(topic, settings, None).await?;
        let outcome = match self.check(topic).await {
            Ok(()) => create.await,
            Err(error) => Err(error),
        };
        // If this fails, the subscription expires.
        let _ = admin.delete_subscription(topic, &temporary.name).await;
        outcome
    }

    async fn scan(&mut self, topic: &str) -> Result<(), Error> {
        let Some(place) = &self.place else { return Ok(()) };
        if !self.checked_ends.contains_key(topic) && !self.is_partition(topic).await? {
            return Ok(());
        }
        // An open transaction may still commit.
        let log = self.client.log(topic).uncommitted();
        let end = log.bounds().await?.end_offset;
        let mut offset = match self.checked_ends.get(topic) {
            Some(checked_end) => *checked_end,
            None => first_offset(&log, place, end).await?,
        };
        while offset < end {
            let page = log.fetch(offset, 0).await?;
            let delivered = |one: &&FetchedMessage| {
                is_from(one, place) && one.transaction.as_ref().is_none_or(|of| of.aborted_from.is_none())
            };
            for one in page.messages.iter().filter(delivered) {
                if let Some((system, _)) = self.protocols.packed_count(&one.message) {
                    return Err(refusal(topic, system, one.offset));
                }
            }
            if page.next_offset <= offset {
                break;
            }
            offset = page.next_offset;
        }
        self.checked_ends.insert(topic.to_owned(), offset);
        Ok(())
    }

    async fn is_partition(&self, topic: &str) -> Result<bool, Error> {
        let annotations = match self.client.admin().topic_info(topic).await {
            Err(Error::Invalid { .. }) => return Ok(false),
            info => info?.topic.annotations,
        };
        let owner = self.protocols.owner_of(&Stored::Topic(topic.to_owned()), &annotations);
        Ok(owner.is_some_and(|(_, owner)| matches!(owner.role, Role::Part(_))))
    }
}

fn is_from(message: &FetchedMessage, place: &Place) -> bool {
    match place {
        Place::Sequence(sequence) => message.sequence >= *sequence,
        Place::Time(time) => message.published >= *time,
        Place::Earliest | Place::Latest | Place::Mark(_) => true,
    }
}

/// Finds the offset of a place by binary search, since a log may hold days before it.
async fn first_offset(log: &TopicLog, place: &Place, end: u64) -> Result<u64, Error> {
    let mut low = 0;
    let mut high = if *place == Place::Earliest { 0 } else { end };
    while low < high {
        let middle = low + (high - low) / 2;
        match log.fetch(middle, 1).await?.messages.first() {
            Some(one) if !is_from(one, place) => low = middle + 1,
            Some(_) | None => high = middle,
        }
    }
    Ok(low)
}

fn refusal(topic: &str, system: &str, offset: u64) -> Error {
    let message = format!(
        "{topic} holds a packed {system} batch at offset {offset}, which a consumer would get as one \
         unreadable message: a partition packs its records while it has no binding or subscription. Start at \
         a later place, and read the earlier records with `phalanx topic read`"
    );
    Error::Invalid { message }
}
