//! The delivery format of a message that arrived through a binding. A binding does not change messages, so
//! the format is looked up on each receive.

use std::time::Duration;

use phalanx_gateway::{LookupCache, Retention};

use crate::call::{Call, QueueAddress};
use crate::queue::Arn;
use crate::sns::find_address;
use crate::sns::notification::Form;
use crate::wire::errors::ApiError;

/// How long the attributes of a subscription are known.
const AGE_MAX: Duration = Duration::from_secs(5);
/// Subscriptions that are known.
const SUBSCRIPTIONS_MAX: usize = 10_000;

/// Namespace, ARN of the topic, and queue.
type Key = [String; 3];

type Found = Result<Form, ApiError>;

/// Forms that were read a short time ago.
#[derive(Debug)]
pub(in crate::sns) struct FormCache(LookupCache<Key, Found>);

impl FormCache {
    /// Forgets everything, after a change.
    pub(super) fn forget(&self) {
        self.0.forget_where(|_| true);
    }

    pub(in crate::sns) async fn find(
        &self,
        call: &Call,
        address: &QueueAddress,
        topic: &str,
        queue: &str,
    ) -> Found {
        let key = [address.client.namespace(), topic, queue].map(str::to_owned);
        let read = || async { Ok(read(call, address, topic, queue).await?.unwrap_or_default()) };
        self.0.get(&key, read).await
    }
}

impl Default for FormCache {
    fn default() -> Self {
        let retention = |found: &Found| if found.is_ok() { Retention::Keep } else { Retention::Discard };
        Self(LookupCache::new(SUBSCRIPTIONS_MAX, AGE_MAX, retention))
    }
}

/// `None`: the queue is no longer subscribed. The form of a message must not depend on whether its receiver
/// may see the topic, so the gateway looks in its own name.
async fn read(
    call: &Call,
    address: &QueueAddress,
    topic: &str,
    queue: &str,
) -> Result<Option<Form>, ApiError> {
    let Ok(arn) = topic.parse::<Arn>() else { return Ok(None) };
    let topic = match find_address(call, arn).await {
        Ok(Some(topic)) => topic,
        Err(error) if error.error.is_retried() => return Err(error),
        // The ARN is the publisher's. Once the topic is deleted, its region may not fit the receiver's.
        Ok(None) | Err(_) => return Ok(None),
    };
    let bindings = call.own_client(address).admin().list_bindings(&topic.name).await;
    let bindings = match bindings.map_err(ApiError::from) {
        Ok(bindings) => bindings,
        // With a guess, the message might have another form than its reader expects.
        Err(error) if error.error.is_retried() => return Err(error),
        Err(_) => return Ok(None),
    };
    let binding = bindings.into_iter().find(|binding| binding.target == queue);
    let Some(binding) = binding else { return Ok(None) };
    let subscription = super::to_subscription(call, &topic, &binding);
    Ok(Some(Form { is_raw: subscription.is_raw(), subscription_id: subscription.id, ..Form::default() }))
}
