//! The stored forms of a subscription: its name, its annotation, and the mark for `noLocal`.

use bytes::Bytes;
use phalanx_client::Annotations;
use phalanx_client::headers::amqp10::PUBLISHER;
use phalanx_gateway_amqp10_kit::names::SUBSCRIPTION_PREFIX;
use ring::digest::{Context, SHA256};
use serde::{Deserialize, Serialize};

use crate::Scope;
use crate::selector::Filters;

const ANNOTATION: &str = "amqp10.subscription";
const NAME_ANNOTATION: &str = "amqp10.subscription-name";
/// Most characters of a client id or a name that the annotation keeps.
const GIVEN_CHARS_MAX: usize = 256;
/// Most characters of a client id or a name that are readable in the name of a subscription.
const LABEL_CHARS_MAX: usize = 64;

/// What a subscriber has asked for. If it asks for something else, the subscription starts anew.
#[derive(PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Definition {
    pub(super) topic: String,
    pub(super) selector: String,
    pub(super) no_local: bool,
    pub(super) shared: bool,
}

#[derive(Serialize, Deserialize)]
pub(super) struct Annotation {
    /// The creator's name in the access rules. Empty without access rules.
    pub(super) creator: String,
    pub(super) definition: Definition,
}

/// What its clients call a subscription. Only operators read it.
#[derive(Default, Serialize, Deserialize)]
pub(super) struct GivenName {
    /// Empty: the name is global.
    pub(super) client_id: String,
    pub(super) name: String,
    /// Whether the subscription can never outlast its consumers.
    pub(super) is_volatile: bool,
}

/// Subscriptions of different families may have the same name.
#[derive(Clone, Copy)]
pub(super) enum Family {
    Durable,
    Volatile,
    MqLight,
}

/// What identifies a subscription to its clients. Unless it is global, their client id is a part of it.
pub(super) struct SubscriptionKey {
    pub(super) family: Family,
    pub(super) is_global: bool,
    pub(super) name: String,
}

impl SubscriptionKey {
    /// The digest tells subscriptions apart, and the labels are for people.
    pub(super) fn stored_name(&self, scope: &Scope, creator: &str) -> String {
        let family = match self.family {
            Family::Durable => "durable",
            Family::Volatile => "volatile",
            Family::MqLight => "mq-light",
        };
        let parts = [family, self.name.as_str(), creator, scope.client_id()];
        let counted = if self.is_global { &parts[..2] } else { &parts[..] };
        format!("{}{}", self.stored_prefix(scope), digest(counted))
    }

    /// The part of the stored name that is the same for all creators.
    pub(super) fn stored_prefix(&self, scope: &Scope) -> String {
        if self.is_global {
            return format!("{SUBSCRIPTION_PREFIX}{}.", label(&self.name));
        }
        format!("{SUBSCRIPTION_PREFIX}{}:{}.", label(scope.client_id()), label(&self.name))
    }
}

impl Definition {
    pub(super) fn filters(&self) -> Filters {
        Filters { selector: self.selector.clone(), no_local: self.no_local }
    }
}

impl Annotation {
    pub(super) fn read(annotations: &Annotations) -> Option<Self> {
        serde_json::from_slice(annotations.get(ANNOTATION)?).ok()
    }

    pub(super) fn write(&self) -> Annotations {
        let json = serde_json::to_vec(self).expect("texts and flags always have a JSON form");
        Annotations::from([(ANNOTATION.to_owned(), json.into())])
    }
}

impl GivenName {
    pub(super) fn new(scope: &Scope, family: Family, is_global: bool, name: &str) -> Self {
        let client_id = if is_global { "" } else { scope.client_id() };
        Self {
            client_id: format!("{client_id:.GIVEN_CHARS_MAX$}"),
            name: format!("{name:.GIVEN_CHARS_MAX$}"),
            is_volatile: matches!(family, Family::Volatile),
        }
    }

    pub(super) fn read(annotations: &Annotations) -> Self {
        annotations
            .get(NAME_ANNOTATION)
            .and_then(|json| serde_json::from_slice(json).ok())
            .unwrap_or_default()
    }

    pub(super) fn write(&self, annotations: &mut Annotations) {
        let json = serde_json::to_vec(self).expect("texts and flags always have a JSON form");
        annotations.insert(NAME_ANNOTATION.to_owned(), json.into());
    }
}

pub(super) fn user_of(scope: &Scope) -> &str {
    scope.caller.identity().unwrap_or_default()
}

/// The header by which subscriptions know the client id and the connection of a publisher.
pub(crate) fn publisher_mark(scope: &Scope) -> Bytes {
    let nodes = &scope.connection.nodes;
    nodes.publisher_mark.get_or_init(|| format!("{}.{}", client_mark(scope), nodes.id).into()).clone()
}

/// What outlives a connection leaves out the messages of all connections with its client id.
pub(super) fn no_local_filter(scope: &Scope, outlives_connection: bool) -> String {
    let connection = if outlives_connection { "" } else { &scope.connection.nodes.id };
    format!("not {PUBLISHER} prefix '{}.{connection}'", client_mark(scope))
}

pub(super) fn label(text: &str) -> String {
    let readable = |c: char| if c.is_ascii_alphanumeric() || ".:-".contains(c) { c } else { '_' };
    text.chars().take(LABEL_CHARS_MAX).map(readable).collect()
}

fn client_mark(scope: &Scope) -> String {
    digest(&[user_of(scope), scope.client_id()])
}

/// 96 bits, so that nobody finds a second name for another user's subscription.
pub(super) fn digest(parts: &[&str]) -> String {
    let mut context = Context::new(&SHA256);
    for part in parts {
        context.update(&(part.len() as u64).to_be_bytes());
        context.update(part.as_bytes());
    }
    let bits = context.finish().as_ref()[..12].iter().fold(0, |bits, byte| bits << 8 | u128::from(*byte));
    format!("{bits:024x}")
}
