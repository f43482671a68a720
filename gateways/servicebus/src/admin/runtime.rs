//! The counts and times of an entity.

use std::time::SystemTime;

use phalanx_client::{AccessAction, Error as ClientError, Peek, QueueInfo};

use super::atom;
use crate::entity::{self, Entity, EntityKind};
use crate::xml::Element;
use crate::{Condition, Error, Scope, rules};

const COUNTS_NAMESPACE: &str = "http://schemas.microsoft.com/netservices/2011/06/servicebus";
/// `DateTime.MinValue` of .NET.
const NEVER_ACCESSED: &str = "0001-01-01T00:00:00Z";

#[derive(Default)]
pub(super) struct RuntimeState {
    /// Locked and deferred messages too.
    active_count: u64,
    scheduled_count: u64,
    dead_letter_count: u64,
    transfer_count: u64,
    subscription_count: u64,
    bytes: u64,
    /// The last use that has left a trace. The engine stores no time of use.
    accessed: Option<SystemTime>,
    has_had_messages: bool,
    /// The target to which dead letters are forwarded. It is a setting of the dead-letter queue.
    pub(super) forward_dead_letters_to: Option<String>,
}

impl RuntimeState {
    pub(super) async fn read(scope: &Scope, entity: &Entity) -> Result<Self, Error> {
        let mut state = Self::default();
        match state.fill(scope, entity).await {
            // What was deleted meanwhile has no messages, and must not fail a list.
            Err(error) if !error.is_queue_missing() => Err(error.into()),
            _ => Ok(state),
        }
    }

    pub(super) fn elements(&self, entity: &Entity) -> Vec<Element> {
        let counts = [
            ("d2p1:ActiveMessageCount", self.active_count),
            ("d2p1:DeadLetterMessageCount", self.dead_letter_count),
            ("d2p1:ScheduledMessageCount", self.scheduled_count),
            ("d2p1:TransferMessageCount", self.transfer_count),
            ("d2p1:TransferDeadLetterMessageCount", 0),
        ];
        let details = counts.map(|(name, count)| Element::leaf(name, count));
        let mut elements = vec![
            Element::leaf("EntityAvailabilityStatus", "Available"),
            atom::time("CreatedAt", entity.created),
            atom::time("UpdatedAt", entity.updated),
            self.accessed_at(entity),
            Element::new("CountDetails")
                .with_attribute("xmlns:d2p1", COUNTS_NAMESPACE)
                .with_children(details),
        ];
        if entity.kind != EntityKind::Subscription {
            elements.push(Element::leaf("SizeInBytes", self.bytes));
        }
        elements.push(match entity.kind {
            EntityKind::Topic => Element::leaf("SubscriptionCount", self.subscription_count),
            _ => Element::leaf("MessageCount", counts.iter().map(|(_, count)| count).sum::<u64>()),
        });
        elements
    }

    fn accessed_at(&self, entity: &Entity) -> Element {
        // In Azure, creating a subscription counts as an access. Creating a queue or topic does not.
        if self.accessed.is_none() && !self.has_had_messages && entity.kind != EntityKind::Subscription {
            return Element::leaf("AccessedAt", NEVER_ACCESSED);
        }
        atom::time("AccessedAt", self.accessed.map_or(entity.updated, |time| time.max(entity.updated)))
    }

    async fn fill(&mut self, scope: &Scope, entity: &Entity) -> Result<(), ClientError> {
        let admin = scope.own_client().admin();
        if entity.kind == EntityKind::Topic {
            let info = admin.topic_info(&entity.name).await?;
            self.bytes = info.bytes;
            self.subscription_count = info.subscriptions;
            self.scheduled_count = admin.scheduled_count(&entity.name).await?;
            self.has_had_messages = info.published_total > 0 || self.scheduled_count > 0;
            if info.bytes > 0 {
                self.accessed = newest_send(scope, entity).await?;
            }
            return Ok(());
        }
        let info = admin.queue_info(&entity.name).await?;
        self.bytes = info.bytes;
        self.has_had_messages = info.sent_total > 0;
        self.accessed = info.last_consumer_left;
        if info.consumers.iter().any(|consumer| consumer.attached) {
            self.accessed = Some(SystemTime::now());
        } else if count_of(&info) > 0 {
            self.accessed = self.accessed.max(newest_send(scope, entity).await?);
        }
        self.active_count = count_of(&info).saturating_sub(info.delayed);
        // What is scheduled for a subscription counts in its topic.
        self.scheduled_count = if entity.kind == EntityKind::Queue { info.delayed } else { 0 };
        match entity.properties.forward_to {
            Some(_) => self.transfer_count = info.leaving,
            None => self.dead_letter_count = info.leaving,
        }
        let is_visible = |name: &&str| {
            entity.may_have_own_dead_letter_queue() || scope.allows(AccessAction::Observe, name)
        };
        let Some(name) = entity.settings.dead_letter().filter(is_visible) else { return Ok(()) };
        let dead_letters = admin.extended().queue_info(name).await?;
        if entity.may_have_own_dead_letter_queue() {
            // Those that have arrived between the two reads would count twice.
            let under_way = info.dead_lettered_total.saturating_sub(dead_letters.sent_total);
            self.dead_letter_count = self.dead_letter_count.min(under_way);
            self.bytes += dead_letters.bytes;
            self.forward_dead_letters_to.clone_from(&dead_letters.extra.forward_to);
        }
        self.dead_letter_count += count_of(&dead_letters) + dead_letters.leaving;
        Ok(())
    }
}

/// How many rules of each kind the subscriptions of a topic have together.
pub(super) async fn filter_counts(scope: &Scope, topic: &Entity) -> Result<[Element; 2], Error> {
    let subscriptions = match entity::list_subscriptions(scope, topic, 0, usize::MAX).await {
        Err(error) if error.condition == Condition::NotFound => Vec::new(),
        listed => listed?,
    };
    let (mut rule_count, mut correlation_count) = (0, 0);
    for subscription in &subscriptions {
        let rules = rules::list(subscription)?;
        rule_count += rules.len();
        correlation_count += rules.iter().filter(|rule| rule.is_correlation()).count();
        // Rules are stored compressed, and a topic may have thousands of subscriptions.
        tokio::task::yield_now().await;
    }
    Ok([
        Element::leaf("SqlFilterCount", rule_count - correlation_count),
        Element::leaf("CorrelationFilterCount", correlation_count),
    ])
}

async fn newest_send(scope: &Scope, entity: &Entity) -> Result<Option<SystemTime>, ClientError> {
    let query = Peek { newest_first: true, max_messages: 1, body_bytes_max: Some(0), ..Peek::default() };
    let page = scope.own_client().admin().peek(&entity.name, query).await?;
    Ok(page.messages.first().map(|peeked| peeked.enqueued))
}

fn count_of(info: &QueueInfo) -> u64 {
    info.ready + info.leased + info.parked
}
