//! Which subscription an attach asks for, and how long it lives.

use std::time::Duration;

use phalanx_amqp10_wire::Source;
use phalanx_client::{AccessAction, SubscriptionSettings};
use phalanx_gateway_amqp10_kit::names::{SUBSCRIPTION_PREFIX, TEMPORARY_TOPIC_PREFIX, TEMPORARY_TREE};
use phalanx_gateway_amqp10_kit::topics::{self, TREE};

use super::ORPHAN_LIFETIME;
use super::stored::{
    Annotation, Definition, Family, GivenName, SubscriptionKey, label, no_local_filter, user_of,
};
use crate::address::{MqLightAddress, has_capability};
use crate::nodes::{self, random_id};
use crate::selector::Filters;
use crate::{Error, Scope, spellings};

/// The longest expiry of Phalanx.
const TIMEOUT_MAX: Duration = Duration::from_hours(365 * 24);

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Lifetime {
    /// Ends with its link: the subscription has no name that another link could ask for.
    Link,
    LastConsumer,
    /// Lasts until it is closed, or has had no consumer for this long.
    Timeout(Duration),
    UntilClosed,
}

pub(crate) struct Request {
    pub(super) key: SubscriptionKey,
    /// The name of the standalone subscription, if this request creates it.
    pub(super) name: String,
    pub(super) given_name: GivenName,
    pub(super) lifetime: Lifetime,
    pub(super) annotation: Annotation,
    pub(super) is_mq_light: bool,
    /// The address, if it has IBM's properties.
    pub(super) mq_address: Option<String>,
}

/// JMS puts a suffix behind the name of a shared subscription, since each link needs a name of its own.
pub(super) fn shared_name(link_name: &str) -> &str {
    link_name.split_once('|').map_or(link_name, |(name, _)| name)
}

impl Lifetime {
    fn of(source: &Source, is_named: bool) -> Self {
        let timeout = Duration::from_secs(source.timeout.into());
        if source.expiry_policy == "never" || timeout > TIMEOUT_MAX {
            Self::UntilClosed
        } else if !timeout.is_zero() {
            Self::Timeout(timeout)
        } else if source.durable > 0 && source.expiry_policy != "link-detach" {
            // Programs for Artemis often leave the policy at its default.
            Self::UntilClosed
        } else if is_named {
            Self::LastConsumer
        } else {
            Self::Link
        }
    }

    pub(super) fn is_durable(self) -> bool {
        matches!(self, Self::Timeout(_) | Self::UntilClosed)
    }

    pub(super) fn outlasts(self, settings: &SubscriptionSettings) -> bool {
        match self {
            Self::Link | Self::LastConsumer => false,
            Self::Timeout(timeout) => {
                settings.auto_delete || settings.expires.is_some_and(|kept| kept < timeout)
            }
            Self::UntilClosed => settings.expires.is_some(),
        }
    }

    pub(super) fn apply(self, settings: &mut SubscriptionSettings) {
        settings.auto_delete = self == Self::LastConsumer;
        settings.expires = match self {
            Self::Link | Self::LastConsumer => Some(ORPHAN_LIFETIME),
            Self::Timeout(timeout) => Some(timeout),
            Self::UntilClosed => None,
        };
    }
}

impl Request {
    pub(crate) fn new(
        scope: &Scope,
        link_name: &str,
        source: &Source,
        mq_light: Option<MqLightAddress<'_>>,
        topic: &str,
        Filters { selector, no_local }: Filters,
    ) -> Result<Self, Error> {
        let has = |capability| has_capability(&source.capabilities, capability);
        let shared = mq_light.map_or_else(|| has("shared"), |address| address.share.is_some());
        let lifetime = Lifetime::of(source, shared || mq_light.is_some());
        if shared && no_local {
            return Err(Error::not_allowed("A shared subscription cannot have the filter no-local."));
        }
        if lifetime.is_durable() && topic.starts_with(TEMPORARY_TOPIC_PREFIX) {
            return Err(Error::not_allowed("A temporary topic cannot have a durable subscription."));
        }
        let family = if lifetime.is_durable() { Family::Durable } else { Family::Volatile };
        let (family, is_global, given) = match mq_light.map(|address| (address.share, address.topic)) {
            Some((Some(share), topic)) => (Family::MqLight, true, &*format!("{share}:{topic}")),
            Some((None, topic)) => (Family::MqLight, false, topic),
            None if shared => (family, has("global"), shared_name(link_name)),
            None => (family, false, link_name),
        };
        let given_name = GivenName::new(scope, family, is_global, given);
        let key = SubscriptionKey { family, is_global, name: given.to_owned() };
        let name = match lifetime {
            Lifetime::Link => format!("~{SUBSCRIPTION_PREFIX}{}.{}", label(topic), random_id()),
            _ => key.stored_name(scope, user_of(scope)),
        };
        let definition = Definition { topic: topic.to_owned(), selector, no_local, shared };
        let annotation = Annotation { creator: user_of(scope).to_owned(), definition };
        let mq_address = source.address.clone().filter(|address| spellings::plain(address).is_some());
        Ok(Self { key, name, given_name, lifetime, annotation, is_mq_light: mq_light.is_some(), mq_address })
    }

    /// Returns the settings for a new subscription of `carrier`, a Phalanx topic.
    pub(super) async fn settings(&self, scope: &Scope, carrier: &str) -> Result<SubscriptionSettings, Error> {
        let definition = &self.annotation.definition;
        let mut settings = match carrier {
            TREE | TEMPORARY_TREE => topics::subscription(&definition.topic)?,
            _ => SubscriptionSettings::default(),
        };
        let (options, selector) = definition.filters().translated(scope, Some(carrier)).await?;
        let mut tests = vec![settings.filter, selector];
        tests.extend(definition.no_local.then(|| no_local_filter(scope, self.lifetime != Lifetime::Link)));
        tests.retain(|test| !test.is_empty());
        let filter = if tests.len() > 1 { format!("({})", tests.join(") and (")) } else { tests.concat() };
        settings.filter = format!("{options}{filter}");
        if carrier == TREE && self.mq_address.is_some() {
            self.take_spellings(scope, &mut settings, &definition.topic);
        }
        settings.exclusive = !definition.shared;
        if carrier != TEMPORARY_TREE {
            settings.dead_letter = Box::pin(crate::default_targets::for_subscription(scope, carrier)).await?;
        }
        self.lifetime.apply(&mut settings);
        Ok(settings)
    }

    /// Lets a subscription of `topic` in the tree take the messages of this request's address, in each
    /// spelling.
    pub(super) fn take_spellings(&self, scope: &Scope, settings: &mut SubscriptionSettings, topic: &str) {
        spellings::take_other_spelling(settings, topic);
        if let Some(whole) = self.mq_address.as_deref().and_then(|address| address.strip_prefix("topic://"))
            && spellings::plain(whole) == Some(topic)
            && nodes::allows(scope, AccessAction::Subscribe, &topics::rule_name(whole))
        {
            spellings::take_whole_spelling(settings, topic, whole);
        }
    }
}
