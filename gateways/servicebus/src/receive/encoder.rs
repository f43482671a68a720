//! Encodes the messages of an entity for delivery on a link.

use std::sync::Arc;

use bytes::Bytes;
use futures::future::BoxFuture;
use phalanx_client::{Error as ClientError, ReceivedMessage};
use phalanx_gateway_amqp10_kit::delivery::Encoder;

use super::check_source;
use crate::entity::{self, Entity};
use crate::locks::{self, LockOwner, LockToken};
use crate::message::DeliveryForm;
use crate::{Error, Scope};

pub(super) struct LinkEncoder<'a> {
    pub(super) scope: &'a Scope,
    pub(super) entity: Arc<Entity>,
    pub(super) form: DeliveryForm,
    pub(super) owner: LockOwner,
    /// Peek-lock, as opposed to receive-and-delete.
    pub(super) locks: bool,
    /// The client compares delivery tags as text.
    pub(super) has_text_tags: bool,
}

impl Encoder for LinkEncoder<'_> {
    fn encode(&self, received: &ReceivedMessage) -> (Bytes, Bytes) {
        let lock = LockToken { owner: self.owner, token: received.token };
        let tag = if self.has_text_tags { lock.tag_for_text() } else { lock.tag() };
        (tag, self.form.received(received, self.locks.then_some(lock), false))
    }

    fn prepare<'a>(&'a mut self, _: &'a [ReceivedMessage]) -> BoxFuture<'a, Result<(), Error>> {
        Box::pin(async {
            // The entity may have been disabled since the attach.
            let current = entity::resolve(self.scope, &self.entity.address).await?;
            if current.uid == self.entity.uid && current.version != self.entity.version {
                self.form = Box::pin(DeliveryForm::of(self.scope, &current)).await?;
                self.entity = Arc::clone(&current);
            }
            check_source(&current)
        })
    }

    fn stream_error(&self, error: ClientError) -> Error {
        match error {
            _ if error.is_hold_lost() => locks::lock_lost(&self.entity),
            _ if error.is_queue_missing() => Error::not_found(&self.entity.address),
            _ => error.into(),
        }
    }
}
