//! Finds out whether a binding or subscription starts at batches that a gateway has stored whole.
//!
//! A partition without bindings and subscriptions stores each batch of records as one message. The engine
//! cannot open it, so a consumer would get its bytes, and a filter would see none of its headers.
//! Programs may replay and unpack such batches on purpose, so a subscription only gets a warning. A binding
//! gets their records through a [`binding_replay`](crate::binding_replay).

use phalanx_client::{Client, Error, FetchedMessage, Place, TopicLog};
use phalanx_gateway::Protocols;
use phalanx_objects::{Role, Stored};

/// Checks partitions from one place on. It reads their logs up to the first batch.
pub struct ReplayCheck {
    pub(crate) client: Client,
    pub(crate) protocols: Protocols,
    /// `None` if no batch can lie after it.
    place: Option<Place>,
}

impl ReplayCheck {
    /// Prepares the check. `None` stands for the end of the log.
    #[must_use]
    pub fn new(client: &Client, protocols: Protocols, place: Option<&Place>) -> Self {
        // A subscription sets its marks itself, and no batch is stored whole while it exists.
        let place = place.filter(|place| !matches!(place, Place::Latest | Place::Mark(_))).cloned();
        Self { client: client.clone(), protocols, place }
    }

    /// The warning for a binding or subscription that has just been created on `topic`. Call it afterwards,
    /// when producers can store no further batch whole. A log that cannot be read gives none.
    pub async fn warning(&self, topic: &str) -> Option<String> {
        Box::pin(self.scan(topic)).await.ok()?
    }

    /// Like [`Self::warning`], for a subscription that has sought. `topic` is empty for a standalone one.
    pub async fn warning_for_seek(&self, topic: &str, name: &str) -> Option<String> {
        if !topic.is_empty() || self.place.is_none() {
            return self.warning(topic).await;
        }
        let source = self.client.admin().standalone_subscription(name).await.ok()?.topic?;
        let client = self.client.in_namespace(&source.namespace);
        Self::new(&client, self.protocols, self.place.as_ref()).warning(&source.name).await
    }

    /// Whether a subscription that has just been created on `topic` may get a batch. So it may if the log of
    /// a partition cannot be read.
    pub async fn may_meet_batch(&self, topic: &str) -> bool {
        !matches!(Box::pin(self.scan(topic)).await, Ok(None))
    }

    /// The place, if it lies in the past and `topic` is a partition.
    ///
    /// # Errors
    /// The topic cannot be read.
    pub async fn place_in_partition(&self, topic: &str) -> Result<Option<&Place>, Error> {
        let Some(place) = &self.place else { return Ok(None) };
        Ok(self.is_partition(topic).await?.then_some(place))
    }

    /// Describes the first batch from the place on.
    pub(crate) async fn scan(&self, topic: &str) -> Result<Option<String>, Error> {
        let Some(place) = self.place_in_partition(topic).await? else { return Ok(None) };
        // An open transaction may still commit.
        let log = self.client.log(topic).uncommitted();
        let end = log.bounds().await?.end_offset;
        let mut offset = first_offset(&log, place, end).await?;
        while offset < end {
            let page = log.fetch(offset, 0).await?;
            let delivered = |one: &&FetchedMessage| {
                is_from(one, place) && one.transaction.as_ref().is_none_or(|of| of.aborted_from.is_none())
            };
            for one in page.messages.iter().filter(delivered) {
                if let Some((system, _)) = self.protocols.packed_count(&one.message) {
                    return Ok(Some(describe(topic, system, one.offset)));
                }
            }
            if page.next_offset <= offset {
                break;
            }
            offset = page.next_offset;
        }
        Ok(None)
    }

    async fn is_partition(&self, topic: &str) -> Result<bool, Error> {
        let annotations = self.client.admin().topic_info(topic).await?.topic.annotations;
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
pub(crate) async fn first_offset(log: &TopicLog, place: &Place, end: u64) -> Result<u64, Error> {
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

fn describe(topic: &str, system: &str, offset: u64) -> String {
    format!(
        "{topic} holds a packed {system} batch at offset {offset}, which a consumer gets as one message and \
         must unpack: a partition packs its records while it has no binding or subscription. `phalanx \
         binding create --from` delivers them one by one, and `phalanx topic read` shows them"
    )
}
