//! Reassembles messages from their method, header and body frames. The frames of different channels may
//! interleave.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use tokio::time::Instant;

use super::Connection;
use super::memory::{Account, Charge, Overdraft};
use crate::channel::{Command, Published};
use crate::codec::method::BasicPublish;
use crate::error::{ReplyCode, ReplyError};
use crate::gateway::GatewayState;
use crate::limits::{
    BODY_BYTES_MAX, CONTENT_BYTES_PER_SECOND_MIN, CONTENT_GRACE, CONTENT_TIMEOUT, FRAME_BYTES_MAX,
    RETAINED_BYTES_MAX,
};

pub(super) struct Assembler {
    partial: BTreeMap<u16, PartialMessage>,
    /// The account for a message that has waited for its memory.
    admitted: Arc<Account>,
    /// The account for messages that begin while another is incomplete. They cannot queue for memory behind
    /// that message.
    interleaved: Arc<Account>,
}

struct PartialMessage {
    method: BasicPublish,
    /// `None` until the header has arrived.
    properties: Option<Bytes>,
    body_bytes: u64,
    missing_bytes: u64,
    body: Vec<u8>,
    /// `None` for a message that is too large. Its body is skipped.
    charge: Option<Charge>,
    /// `Some` if the charge exceeds the pool.
    overdraft: Option<Overdraft>,
    /// How long the gateway has waited for the client since the message began.
    waited: Duration,
    /// How far the client is behind the slowest rate. A fast start earns no time for later.
    lag: Duration,
}

impl Assembler {
    pub(super) fn new(gateway: &GatewayState) -> Self {
        Self {
            partial: BTreeMap::new(),
            admitted: Account::new(&gateway.arriving_memory),
            interleaved: Account::new(&gateway.arriving_memory),
        }
    }

    pub(super) fn begin(&mut self, channel: u16, method: BasicPublish) {
        let partial = PartialMessage {
            method,
            properties: None,
            body_bytes: 0,
            missing_bytes: 0,
            body: Vec::new(),
            charge: None,
            overdraft: None,
            waited: Duration::ZERO,
            lag: Duration::ZERO,
        };
        self.partial.insert(channel, partial);
    }

    /// Forgets the unfinished message of a channel. `false`: it has none.
    pub(super) fn discard(&mut self, channel: u16) -> bool {
        self.partial.remove(&channel).is_some()
    }

    /// Waits until there is memory for the message, also in the account that gets it when it is complete.
    pub(super) async fn add_header(
        &mut self,
        channel: u16,
        body_bytes: u64,
        properties: Bytes,
        (connection, publishes): (&Arc<Connection>, &Account),
    ) -> Result<(), ReplyError> {
        let is_interleaved = self.partial.len() > 1;
        let partial = self.partial.get_mut(&channel).filter(|partial| partial.properties.is_none());
        let partial = partial.ok_or_else(|| unexpected("a content header without 'basic.publish'"))?;
        partial.body_bytes = body_bytes;
        partial.missing_bytes = body_bytes;
        if body_bytes > BODY_BYTES_MAX as u64 {
            partial.properties = Some(Bytes::new());
            return Ok(());
        }
        let bytes = body_bytes as usize + properties.len();
        partial.properties = Some(properties);
        publishes.wait_for_room(bytes, connection).await;
        let (charge, overdraft) = if is_interleaved {
            Box::pin(self.admit_interleaved(bytes, connection)).await?
        } else if bytes > FRAME_BYTES_MAX as usize {
            (self.admitted.reserve(bytes, connection).await, None)
        } else {
            (self.admitted.charge(bytes), None)
        };
        let partial = self.partial.get_mut(&channel).expect("no frame was read meanwhile");
        partial.charge = Some(charge);
        partial.overdraft = overdraft;
        Ok(())
    }

    async fn admit_interleaved(
        &self,
        bytes: usize,
        connection: &Arc<Connection>,
    ) -> Result<(Charge, Option<Overdraft>), ReplyError> {
        if let Some(charge) = self.interleaved.try_retain(bytes) {
            return Ok((charge, None));
        }
        if self.interleaved.used_bytes() >= RETAINED_BYTES_MAX {
            let text = format!("more than {RETAINED_BYTES_MAX} bytes of messages are sent at once");
            return Err(ReplyError::new(ReplyCode::ResourceError, text));
        }
        let mut overdraft = self.partial.values().find_map(|partial| partial.overdraft.clone());
        if overdraft.is_none() {
            overdraft = self.interleaved.wait_for_overdraft(connection).await;
        }
        Ok((self.interleaved.charge(bytes), overdraft))
    }

    pub(super) fn add_body(&mut self, channel: u16, part: Bytes) -> Result<(), ReplyError> {
        let Some(partial) = self.partial.get_mut(&channel).filter(|partial| partial.properties.is_some())
        else {
            // Some clients send a frame for an empty body.
            return if part.is_empty() { Ok(()) } else { Err(unexpected("a content body without a header")) };
        };
        let too_long = || ReplyError::new(ReplyCode::FrameError, "a body is longer than its header says");
        partial.missing_bytes = partial.missing_bytes.checked_sub(part.len() as u64).ok_or_else(too_long)?;
        let earned = Duration::from_secs(part.len() as u64) / CONTENT_BYTES_PER_SECOND_MIN as u32;
        match partial.charge {
            None => {}
            Some(_) if partial.body.is_empty() => partial.body = part.into(),
            Some(_) => {
                partial.body.reserve_exact(part.len() + partial.missing_bytes as usize);
                partial.body.extend_from_slice(&part);
            }
        }
        // Interleaved messages share the rate of their connection.
        for partial in self.partial.values_mut() {
            partial.lag = partial.lag.saturating_sub(earned);
        }
        Ok(())
    }

    /// The message of a channel and its size in bytes, if all its frames have arrived.
    pub(super) fn take_complete(&mut self, channel: u16, received_at: Instant) -> Option<(Command, usize)> {
        self.partial
            .get(&channel)
            .filter(|partial| partial.properties.is_some() && partial.missing_bytes == 0)?;
        let PartialMessage { method, properties, body, body_bytes, charge, .. } =
            self.partial.remove(&channel)?;
        let Some(charge) = charge else { return Some((Command::Oversized { body_bytes }, 0)) };
        let published = Published { method, properties: properties?, body: body.into(), received_at };
        Some((Command::Publish(published), charge.bytes()))
    }

    pub(super) fn is_empty(&self) -> bool {
        self.partial.is_empty()
    }

    /// Fails if the client takes too long for a message, which holds shared memory.
    pub(super) fn count_wait(&mut self, waited: Duration) -> Result<(), ReplyError> {
        for partial in self.partial.values_mut() {
            partial.waited += waited;
            partial.lag += waited;
            let is_large = partial.body_bytes > FRAME_BYTES_MAX.into();
            let is_in_the_way = (is_large || partial.overdraft.is_some()) && self.admitted.is_pool_full();
            if partial.waited >= CONTENT_TIMEOUT || (is_in_the_way && partial.lag >= CONTENT_GRACE) {
                return Err(ReplyError::new(
                    ReplyCode::FrameError,
                    "the rest of a message did not arrive in time",
                ));
            }
        }
        Ok(())
    }
}

fn unexpected(text: &str) -> ReplyError {
    ReplyError::new(ReplyCode::UnexpectedFrame, text)
}
