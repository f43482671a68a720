//! Links on which this end receives: credit, and messages that come in several frames (section 2.6.14).
//!
//! A message in one frame is handed on without a copy. Whatever is kept here is copied and counted, so that
//! a few bytes cannot keep a whole input buffer alive.

use bytes::Bytes;

use super::link::Endpoint;
use super::{Connection, Delivery, Event, LinkId, MESSAGE_OVERHEAD_BYTES};
use crate::limits::{SKIPPED_BYTES_MAX, TXN_ID_BYTES_MAX};
use crate::{Attach, DeliveryState, Error, Flow, Role, Transfer, condition};

pub(super) struct Receiver {
    pub(super) message_bytes_max: usize,
    pub(super) flow_due: bool,
    delivery_count: u32,
    /// Negative while the peer is beyond its credit.
    credit: i64,
    unfinished: Option<IncomingMessage>,
    /// Whole messages that came before the link was accepted.
    early: Vec<IncomingMessage>,
}

struct IncomingMessage {
    id: u32,
    message_format: u32,
    settled: bool,
    txn_id: Option<Bytes>,
    /// Bytes that have come.
    size: usize,
    /// The bytes received so far. Once the message exceeds a limit, this is emptied and the rest is skipped.
    kept: Vec<u8>,
}

impl Receiver {
    pub(super) fn new(attach: &Attach, message_bytes_max: usize) -> Self {
        Self {
            message_bytes_max,
            flow_due: false,
            // It is mandatory, but the Service Bus SDK for .NET leaves it out.
            delivery_count: attach.initial_delivery_count.unwrap_or(0),
            credit: 0,
            unfinished: None,
            early: Vec::new(),
        }
    }

    pub(super) fn link_credit(&self) -> u32 {
        self.credit.max(0) as u32
    }

    pub(super) fn buffered_bytes(&self) -> usize {
        let kept: usize = self.unfinished.iter().chain(&self.early).map(|message| message.kept.len()).sum();
        kept + self.early.len() * MESSAGE_OVERHEAD_BYTES
    }

    pub(super) fn complete_flow(&mut self, flow: Flow) -> Flow {
        self.flow_due = false;
        Flow { delivery_count: Some(self.delivery_count), link_credit: Some(self.link_credit()), ..flow }
    }

    /// The message that a frame begins or continues, with the frame's fields added.
    fn message_of(&mut self, transfer: &Transfer) -> Result<IncomingMessage, Error> {
        let invalid = |description: &str| Err(Error::new(condition::INVALID_FIELD, description));
        let mut message = match (self.unfinished.take(), transfer.delivery_id) {
            (Some(message), id) if id.is_none_or(|id| id == message.id) => message,
            (Some(_), _) => return invalid("a delivery begins before the last one of its link has ended"),
            (None, None) => return invalid("the first transfer of a delivery needs a delivery-id"),
            (None, Some(id)) => IncomingMessage {
                id,
                message_format: transfer.message_format.unwrap_or(0),
                settled: false,
                txn_id: None,
                size: 0,
                kept: Vec::new(),
            },
        };
        message.settled |= transfer.settled == Some(true);
        if let Some(DeliveryState::Transactional { txn_id, .. }) = &transfer.state {
            if txn_id.len() > TXN_ID_BYTES_MAX {
                return invalid(&format!("a txn-id may have {TXN_ID_BYTES_MAX} bytes"));
            }
            message.txn_id = Some(Bytes::copy_from_slice(txn_id));
        }
        if !transfer.more || transfer.aborted {
            self.delivery_count = self.delivery_count.wrapping_add(1);
            self.credit -= 1;
        }
        Ok(message)
    }
}

impl Connection {
    /// Lets the peer send `count` more messages. Those that it sent without credit are paid first.
    pub fn add_credit(&mut self, link: LinkId, count: u32) {
        let Some(receiver) = self.receiver(link) else { return };
        receiver.credit = (receiver.credit + i64::from(count)).min(i32::MAX.into());
        if count > 0 && !std::mem::replace(&mut receiver.flow_due, true) {
            self.flows_due.push(link);
        }
    }

    pub(super) fn on_transfer(
        &mut self,
        peer_channel: u16,
        transfer: &Transfer,
        payload: Bytes,
    ) -> Result<(), Error> {
        let session = self.session_on(peer_channel)?;
        let channel = session.channel;
        let link = session.link(transfer.handle)?;
        if let Some(flow) = session.count_transfer() {
            self.output.frame(channel, flow.into());
        }
        link.map_or(Ok(()), |link| self.on_link_transfer(link, transfer, payload))
    }

    pub(super) fn deliver_early_messages(&mut self, link: LinkId) {
        let Some(receiver) = self.receiver(link) else { return };
        let bytes_before = receiver.buffered_bytes();
        let early = std::mem::take(&mut receiver.early);
        self.usage.buffered_bytes -= bytes_before - receiver.buffered_bytes();
        for mut message in early {
            let payload = std::mem::take(&mut message.kept).into();
            self.deliver(link, message, payload);
        }
    }

    fn on_link_transfer(&mut self, id: LinkId, transfer: &Transfer, payload: Bytes) -> Result<(), Error> {
        let link = self.links.get_mut(&id).expect("a handle in use names a link");
        let attached = link.is_attached();
        let Endpoint::Receiver(receiver) = &mut link.endpoint else {
            return Err(Error::new(condition::ILLEGAL_STATE, "a transfer came from the receiver of a link"));
        };
        let mut message = receiver.message_of(transfer)?;
        // It is counted again below, if it stays.
        self.usage.buffered_bytes -= message.kept.len();
        if transfer.aborted {
            self.add_credit(id, 1);
            return Ok(());
        }
        let room_bytes = self.settings.buffered_bytes_max.saturating_sub(self.usage.buffered_bytes);
        let is_overdrawn = -receiver.credit > self.settings.credit_overdraft_max.into();
        if is_overdrawn || (!attached && room_bytes < MESSAGE_OVERHEAD_BYTES) {
            let description = "the sender has gone on without link credit";
            self.fail_link(id, Error::new(condition::TRANSFER_LIMIT_EXCEEDED, description));
            return Ok(());
        }
        let earlier_bytes = message.size;
        message.size += payload.len();
        if attached && earlier_bytes == 0 && !transfer.more {
            self.deliver(id, message, payload);
            return Ok(());
        }
        if message.kept.len() == earlier_bytes && message.size <= receiver.message_bytes_max.min(room_bytes) {
            message.kept.extend_from_slice(&payload);
        } else {
            message.kept = Vec::new();
        }
        if message.size > receiver.message_bytes_max.saturating_add(SKIPPED_BYTES_MAX) {
            let error = too_large(receiver.message_bytes_max, message.size);
            self.fail_link(id, error);
        } else if transfer.more {
            self.usage.buffered_bytes += message.kept.len();
            receiver.unfinished = Some(message);
        } else if attached {
            let payload = std::mem::take(&mut message.kept).into();
            self.deliver(id, message, payload);
        } else {
            self.usage.buffered_bytes += message.kept.len() + MESSAGE_OVERHEAD_BYTES;
            receiver.early.push(message);
        }
        Ok(())
    }

    /// Hands a message that has ended to the user, or tells the peer why not.
    fn deliver(&mut self, link: LinkId, message: IncomingMessage, payload: Bytes) {
        let Some(receiver) = self.receiver(link) else { return };
        let IncomingMessage { id, message_format, settled, txn_id, size, .. } = message;
        let delivery = Delivery { link, id, role: Role::Receiver, settled_by_peer: settled };
        let error = if size > receiver.message_bytes_max {
            too_large(receiver.message_bytes_max, size)
        } else if size > payload.len() {
            let bytes_max = self.settings.buffered_bytes_max;
            let description = format!("the unfinished messages of a connection may have {bytes_max} bytes");
            Error::new(condition::RESOURCE_LIMIT_EXCEEDED, description)
        } else {
            let state = txn_id.map(|txn_id| DeliveryState::Transactional { txn_id, outcome: None });
            self.events.push_back(Event::Transfer { delivery, message_format, settled, state, payload });
            return;
        };
        match (settled, txn_id) {
            // The peer waits for no outcome, and must not commit the rest of its work without the message.
            (true, Some(_)) => self.close(Some(error)),
            (true, None) => self.fail_link(link, error),
            (false, None) => self.settle(delivery, DeliveryState::Rejected(Some(error))),
            (false, Some(txn_id)) => {
                let outcome = Some(Box::new(DeliveryState::Rejected(Some(error))));
                self.settle(delivery, DeliveryState::Transactional { txn_id, outcome });
            }
        }
        self.add_credit(link, 1);
    }

    fn receiver(&mut self, link: LinkId) -> Option<&mut Receiver> {
        match &mut self.links.get_mut(&link)?.endpoint {
            Endpoint::Receiver(receiver) => Some(receiver),
            Endpoint::Sender(_) => None,
        }
    }
}

fn too_large(bytes_max: usize, size: usize) -> Error {
    let description = format!("a message of {size} bytes exceeds the limit of this link, {bytes_max} bytes");
    Error::new(condition::MESSAGE_SIZE_EXCEEDED, description)
}
