//! Subscriptions: what is kept of them, and the actions on them.

pub(crate) mod actions;
pub(crate) mod attributes;
pub(super) mod backlog;
pub(super) mod confirmation;
pub(crate) mod definition;
mod earlier;
pub(crate) mod object;
pub(super) mod store;
pub(super) mod subscribe;

use phalanx_client::AccessAction;
use phalanx_gateway::Caller;
use phalanx_gateway::push::{mask_url, without_password};
use serde::{Deserialize, Serialize};

use super::errors::topic_error;
use super::{AttributeTexts, TopicAddress};
use crate::call::Call;
use crate::queue::Arn;
use crate::region::naming::{region_in, shown};
use crate::sns::upgrade::bindings;
use crate::wire::ApiError;
use earlier::EarlierAttributes;
use store::Store;

/// Stored, as a record.
#[derive(Clone, Default, Deserialize, Serialize)]
pub(super) struct Subscription {
    /// The UUID at the end of its ARN.
    pub(super) id: String,
    pub(super) topic_arn: String,
    /// The topic's name in Phalanx.
    pub(super) topic: String,
    /// The name in Phalanx. No later subscription has it again.
    pub(super) name: String,
    pub(super) protocol: Protocol,
    /// The ARN of a queue, or a URL. It may hold a password.
    pub(super) endpoint: String,
    pub(super) attributes: AttributeTexts,
    /// Namespace and name of its queue and its dead-letter queue, for backups.
    pub(super) targets: Vec<[String; 2]>,
    /// Who made it, as access rules name callers.
    pub(super) subscriber: Option<String>,
    /// How the subscriber has addressed the gateway.
    pub(super) base_url: String,
    /// The token with which an HTTP endpoint confirms the subscription. Empty for a queue.
    pub(super) token: String,
    pub(super) is_pending: bool,
    pub(super) created_ms: u64,
    /// Earlier attributes, oldest first, for the messages that were waiting when the attributes changed.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(super) earlier: Vec<EarlierAttributes>,
    /// Clients no longer see it. It takes no new messages, and is deleted when its backlog is delivered.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(super) is_ended: bool,
    /// If its backlog can outlive its topic: those attributes of the topic that deliveries depend on.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) deleted_topic: Option<AttributeTexts>,
    /// Whether the subscription is a binding. In a record, this means that it has ended, and has the backlog
    /// of the binding with its name.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(super) is_binding: bool,
    /// The version of the record, or of the binding.
    #[serde(skip)]
    pub(super) version: u64,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Deserialize, Serialize)]
#[serde(rename_all = "lowercase")]
pub(super) enum Protocol {
    #[default]
    Sqs,
    Http,
    Https,
}

impl Protocol {
    pub(super) fn name(self) -> &'static str {
        match self {
            Self::Sqs => "sqs",
            Self::Http => "http",
            Self::Https => "https",
        }
    }
}

impl Subscription {
    pub(super) fn arn(&self) -> String {
        format!("{}:{}", self.topic_arn, self.id)
    }

    /// The queue of Phalanx in which its messages wait for the relay.
    pub(super) fn backlog(&self) -> String {
        let (topic, name) = self.backlog_parts();
        format!("{topic}/{name}")
    }

    /// Topic and name of the backlog. Only a standalone subscription can outlive its topic, and the colon
    /// hides it from clients of Pub/Sub.
    pub(super) fn backlog_parts(&self) -> (&str, String) {
        if self.deleted_topic.is_some() {
            ("", format!("sns:{}", self.id))
        } else {
            (self.topic.as_str(), self.name.clone())
        }
    }

    /// The endpoint, if that is a queue.
    pub(super) fn queue(&self) -> Option<Arn> {
        self.endpoint.parse().ok()
    }

    /// Whether the caller has made it, with whichever roles its token had.
    fn is_of(&self, call: &Call) -> bool {
        let user = |name: &str| Caller::proven(name, None).user;
        self.subscriber.as_deref().map(user) == call.caller.as_deref().map(user)
    }

    /// Whether the caller may read the tokens in its URL. As in SNS, nobody reads a password.
    fn shows_tokens(&self, call: &Call, topic: &TopicAddress) -> bool {
        self.is_of(call) || call.may(AccessAction::Manage, &topic.client, &topic.name)
    }

    /// What lists show of it.
    pub(super) fn summary(&self, call: &Call, topic: &TopicAddress) -> AttributeTexts {
        let hide = if self.shows_tokens(call, topic) { without_password } else { mask_url };
        let qualified = self.queue().filter(|queue| region_in(&queue.resource).is_some());
        let members = [
            ("SubscriptionArn", self.arn()),
            ("TopicArn", self.topic_arn.clone()),
            ("Owner", topic.arn.account.clone()),
            ("Protocol", self.protocol.name().to_owned()),
            ("Endpoint", qualified.map_or_else(|| hide(&self.endpoint), |queue| shown(&queue).to_string())),
        ];
        members.map(|(name, value)| (name.to_owned(), value)).into()
    }
}

/// The subscriptions of a topic, if the caller may see it.
pub(super) async fn all(call: &Call, topic: &TopicAddress) -> Result<Vec<Subscription>, ApiError> {
    let mut subscriptions = bindings::list(call, topic).await?;
    subscriptions.extend(Store::of(call, topic).list(&topic.name).await.map_err(topic_error)?);
    Ok(subscriptions)
}
