//! The requirements that a Service Bus entity puts on its messages, whichever gateway the sender uses.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use phalanx_client::headers::{amqp10, servicebus};
use phalanx_client::{Client, Error as ClientError, Message, ResourceKind};
use ring::digest::{SHA256, digest};

use crate::Error;
use crate::message::text_header;
use crate::stored_names::ENTITY_ANNOTATION;

/// A longer id is replaced by its hash.
const DEDUPLICATION_ID_BYTES_MAX: usize = 256;

/// What senders and receivers need to know of an entity.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Entity {
    pub is_topic: bool,
    pub requires_session: bool,
    /// A subscription of an earlier release selects by priority, and would miss messages without one.
    pub needs_priorities: bool,
    detects_duplicates: bool,
    is_partitioned: bool,
}

impl Entity {
    /// `None`: the object is no entity.
    pub(crate) async fn read(client: &Client, name: &str) -> Result<Option<Self>, ClientError> {
        let admin = client.admin();
        let kind = admin.kind_of(name).await?;
        let (requires_session, annotations) = match kind {
            ResourceKind::Topic => (false, admin.topic_info(name).await?.topic.annotations),
            ResourceKind::Queue => {
                let queue = admin.extended().queue_info(name).await?.queue();
                (queue.settings().extra.requires_group, queue.base.annotations)
            }
            ResourceKind::Subscription => {
                let (topic, own) = name.rsplit_once('/').unwrap_or_default();
                let subscription = admin.extended().subscription(topic, own).await?;
                (subscription.settings().extra.requires_group, subscription.base.annotations)
            }
            _ => return Ok(None),
        };
        let Some(json) = annotations.get(ENTITY_ANNOTATION) else { return Ok(None) };
        let needs_priorities = kind == ResourceKind::Topic && selects_by_priority(client, name).await?;
        // Quotes inside a JSON string are escaped, so no value can look like one of these members.
        let json = String::from_utf8_lossy(json);
        Ok(Some(Self {
            is_topic: kind == ResourceKind::Topic,
            requires_session,
            needs_priorities,
            detects_duplicates: json.contains(r#""RequiresDuplicateDetection":"true""#),
            is_partitioned: json.contains(r#""EnablePartitioning":"true""#),
        }))
    }

    /// Refuses a message without the session that it needs, and gives it its id for duplicate detection.
    pub fn admit(self, name: &str, message: &mut Message) -> Result<(), Error> {
        if self.requires_session && message.group.is_empty() {
            let reason =
                format!("'{name}' requires sessions, but the message has no group-id (JMSXGroupID).");
            return Err(Error::not_allowed(reason));
        }
        if self.detects_duplicates
            && let Some(id) = deduplication_id(message, self.is_partitioned)
        {
            message.deduplication_id = id;
        }
        Ok(())
    }
}

pub fn deduplication_id(message: &Message, is_partitioned: bool) -> Option<String> {
    let id = text_header(message, amqp10::MESSAGE_ID).filter(|id| !id.is_empty())?;
    let key =
        text_header(message, amqp10::GROUP_ID).or_else(|| text_header(message, servicebus::PARTITION_KEY));
    // In a partitioned entity, the same id with another key is another message.
    let id = match key.unwrap_or_default() {
        key if is_partitioned => format!("{}:{key}{id}", key.len()),
        _ => id.to_owned(),
    };
    let fits = id.len() <= DEDUPLICATION_ID_BYTES_MAX;
    Some(if fits { id } else { STANDARD.encode(digest(&SHA256, id.as_bytes())) })
}

async fn selects_by_priority(client: &Client, topic: &str) -> Result<bool, ClientError> {
    let subscriptions = client.admin().list_standalone_subscriptions(Some(topic)).await?;
    let mut filters = subscriptions.iter().map(|found| &found.subscription.base.settings.filter);
    Ok(filters.any(|filter| filter.contains("@priority") && !filter.contains(amqp10::PRIORITY)))
}
