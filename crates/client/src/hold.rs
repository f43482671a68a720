//! Holds: exclusive access to one ordering group, like a session lock in Service Bus.
//!
//! A hold is identified by its consumer id, so any process that knows the id can use it.

use std::time::Duration;

use bytes::Bytes;
use phalanx_proto::v1;
use tokio::time::Instant;

use crate::call::Idempotency;
use crate::client::{Client, holds_client};
use crate::error::Error;
use crate::id::Id;
use crate::limits;
use crate::message::{millis_or_default, to_millis};
use crate::router::QueueKey;

/// Options for [`Client::hold_group`].
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct HoldOptions {
    /// The ordering key of the group to hold, which need not have any messages. Default: the next free group
    /// that has a message ready.
    pub group: Option<Bytes>,
    /// How long the hold lasts unless it is renewed, at most 12 h. Default: the queue's lease.
    pub lease: Option<Duration>,
    /// How long to wait for a free group. Default: zero. Ignored if `group` is set.
    pub wait: Duration,
}

/// A consumer's exclusive hold on an ordering group.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct GroupHold {
    /// The ordering key of the held group.
    pub group: Bytes,
    /// The time left on the hold when the response arrived.
    pub lease_left: Duration,
    /// When the hold expires by the cluster's clock, in milliseconds since the Unix epoch.
    pub deadline_ms: u64,
    /// The state stored with the group. Empty if there is none.
    pub state: Bytes,
}

impl GroupHold {
    fn from_wire(hold: v1::GroupHold) -> Self {
        let v1::GroupHold { group, deadline_ms, lease_left_ms, state } = hold;
        Self { group, lease_left: Duration::from_millis(lease_left_ms), deadline_ms, state }
    }
}

impl Client {
    /// Gives `consumer` exclusive access to an ordering group, until it releases the hold or fails to renew
    /// it. Returns `None` if no group became free in time.
    ///
    /// Use a new consumer id for each hold, because a retry with the same id returns the same group. The
    /// client does not renew the hold automatically: call [`renew_hold`](Self::renew_hold). Requires feature
    /// level 9.
    ///
    /// ```
    /// # phalanx_memory::example(async |client| {
    /// use phalanx_client::{HoldOptions, Message, QueueSettings, ReceiveOptions, SettleItem};
    ///
    /// client.admin().create_queue("carts", QueueSettings::default()).await?;
    /// client.send("carts", [Message::new("an anvil").group("ann")]).await?;
    ///
    /// let holder = client.random_id();
    /// let hold = client.hold_group("carts", holder, HoldOptions::default()).await?.expect("one is free");
    /// assert_eq!(hold.group, "ann");
    ///
    /// let mut options = ReceiveOptions::default();
    /// options.held_group = true;
    /// let token = client.receive_as("carts", holder, options).await?[0].token;
    /// let done = client.transaction().settle_as("carts", holder, SettleItem::ack(token));
    /// done.set_group_state("carts", holder, "1 item").commit().await?;
    /// client.release_hold("carts", holder).await?;
    /// # Ok(())
    /// # });
    /// ```
    ///
    /// # Errors
    /// Returns an error for which [`Error::is_group_held`] is true if another consumer has the named group,
    /// and [`Error::QueueNotFound`] if the queue does not exist. After [`Error::OutcomeUnknown`], or if you
    /// drop the future, the hold may exist: retry the call, or release the hold.
    pub async fn hold_group(
        &self,
        queue: impl AsRef<str>,
        consumer: Id,
        options: HoldOptions,
    ) -> Result<Option<GroupHold>, Error> {
        let key = self.key(queue);
        let request = v1::HoldGroupRequest {
            namespace: key.namespace.to_string(),
            queue: key.name.to_string(),
            consumer_id: consumer.to_bytes(),
            group: options.group,
            lease_ms: millis_or_default(options.lease),
            wait_ms: 0,
        };
        let wait = if request.group.is_some() { Duration::ZERO } else { options.wait };
        let since = Instant::now();
        loop {
            let left = wait.saturating_sub(since.elapsed());
            let hold = self.hold_once(&key, &request, left.min(limits::RECEIVE_WAIT_MAX)).await?;
            if hold.is_some() || left <= limits::RECEIVE_WAIT_MAX {
                return Ok(hold);
            }
        }
    }

    /// Renews the hold, and the leases of its deliveries, for a full lease from now.
    ///
    /// # Errors
    /// Returns an error for which [`Error::is_hold_lost`] is true if the hold has ended, and
    /// [`Error::QueueNotFound`] if the queue does not exist.
    pub async fn renew_hold(&self, queue: impl AsRef<str>, consumer: Id) -> Result<GroupHold, Error> {
        let key = self.key(queue);
        // Treated as a read, because a rejection is definite whatever an earlier attempt did: a hold that was
        // renewed then has ended too.
        let call = self.shared.call(self.shared.to_queue(&key, Idempotency::ReadOnly), |target, _| {
            let request = hold_request(&key, consumer);
            async move { holds_client(&target).renew_hold(request).await }
        });
        call.await.map(GroupHold::from_wire).map_err(|error| match error.is_retryable() {
            true => error.into_unknown(),
            false => error,
        })
    }

    /// Returns the hold and the state of its group. The read is linearizable.
    ///
    /// # Errors
    /// Returns an error for which [`Error::is_hold_lost`] is true if the hold has ended, and
    /// [`Error::QueueNotFound`] if the queue does not exist.
    pub async fn get_hold(&self, queue: impl AsRef<str>, consumer: Id) -> Result<GroupHold, Error> {
        let key = self.key(queue);
        let call = self.shared.call(self.shared.to_queue(&key, Idempotency::ReadOnly), |target, _| {
            let request = hold_request(&key, consumer);
            async move { holds_client(&target).get_hold(request).await }
        });
        call.await.map(GroupHold::from_wire)
    }

    /// Replaces the state of the held group. The state outlives the hold and the group's messages, and an
    /// empty state removes it. It is limited to 1 MiB, or 256 KiB below feature level 10.
    ///
    /// # Errors
    /// Returns an error for which [`Error::is_hold_lost`] is true if the hold has ended, and otherwise the
    /// same errors as [`Transaction::commit`](crate::Transaction::commit).
    pub async fn set_group_state(
        &self,
        queue: impl AsRef<str>,
        consumer: Id,
        state: Bytes,
    ) -> Result<(), Error> {
        // A transaction has a request id, so a delayed copy of this call cannot overwrite a later state.
        self.transaction().set_group_state(queue, consumer, state).commit().await.map(drop)
    }

    /// Releases the consumer's hold, if it has one. Its unsettled deliveries return to the queue in order,
    /// and do not count as attempts.
    ///
    /// # Errors
    /// Returns [`Error::QueueNotFound`] if the queue does not exist, and [`Error::OutcomeUnknown`] if no
    /// response arrived.
    pub async fn release_hold(&self, queue: impl AsRef<str>, consumer: Id) -> Result<(), Error> {
        let key = self.key(queue);
        let call = self.shared.call(self.shared.to_queue(&key, Idempotency::Idempotent), |target, _| {
            let request = hold_request(&key, consumer);
            async move { holds_client(&target).release_hold(request).await }
        });
        call.await.map(drop)
    }

    async fn hold_once(
        &self,
        key: &QueueKey,
        request: &v1::HoldGroupRequest,
        wait: Duration,
    ) -> Result<Option<GroupHold>, Error> {
        let until = Instant::now() + wait;
        let mut call = self.shared.to_queue(key, Idempotency::Idempotent);
        call.deadline += wait;
        call.attempt_max += wait;
        call.poll_wait = wait;
        let response = self.shared.call(call, |target, _| {
            let wait_ms = to_millis(until.saturating_duration_since(Instant::now()));
            let request = v1::HoldGroupRequest { wait_ms, ..request.clone() };
            async move { holds_client(&target).hold_group(request).await }
        });
        Ok(response.await?.hold.map(GroupHold::from_wire))
    }
}

fn hold_request(key: &QueueKey, consumer: Id) -> v1::HoldRequest {
    v1::HoldRequest {
        namespace: key.namespace.to_string(),
        queue: key.name.to_string(),
        consumer_id: consumer.to_bytes(),
    }
}
