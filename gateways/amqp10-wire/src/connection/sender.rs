//! Links on which this end sends: credit, drain, and waiting for the session's window (section 2.6.7).
//!
//! A message gets its delivery id and uses its credit when its first frame is written. So ids have no gaps
//! when a link ends while messages wait, and credit that the peer revokes is respected.

use std::collections::{BTreeSet, VecDeque};

use bytes::Bytes;

use super::link::Endpoint;
use super::session::Session;
use super::{Connection, Event, LinkId, MESSAGE_OVERHEAD_BYTES, SendError, Usage, remaining};
use crate::limits::DELIVERY_TAG_BYTES_MAX;
use crate::{Attach, Flow, Transfer};

pub(super) struct Sender {
    /// The ids of this link's part of [`Session::unsettled`].
    pub(super) unsettled: BTreeSet<u32>,
    max_message_size: u64,
    delivery_count: u32,
    link_credit: u32,
    drain: Drain,
    /// The message whose first frame is written, and whose last is not.
    unfinished: Option<OutgoingMessage>,
    waiting: VecDeque<OutgoingMessage>,
    /// Whether the link is in [`Session::blocked`].
    is_blocked: bool,
}

#[derive(Clone, Copy, PartialEq)]
enum Drain {
    Off,
    Requested,
    /// The user has no more. The response follows the messages that wait.
    Finishing,
}

struct OutgoingMessage {
    tag: Bytes,
    settled: bool,
    /// What is not written yet.
    payload: Bytes,
    /// The message's share of [`Usage::waiting_bytes`].
    counted_bytes: usize,
}

impl Sender {
    pub(super) fn new(attach: &Attach) -> Self {
        Self {
            unsettled: BTreeSet::new(),
            max_message_size: attach.max_message_size.filter(|size| *size > 0).unwrap_or(u64::MAX),
            delivery_count: 0,
            link_credit: 0,
            drain: Drain::Off,
            unfinished: None,
            waiting: VecDeque::new(),
            is_blocked: false,
        }
    }

    pub(super) fn free_credit(&self) -> u32 {
        if self.drain == Drain::Finishing {
            0
        } else {
            self.link_credit.saturating_sub(self.waiting.len() as u32)
        }
    }

    pub(super) fn has_demand(&self) -> bool {
        self.link_credit > 0 || self.drain == Drain::Requested
    }

    pub(super) fn flow_event(&self, link: LinkId) -> Event {
        Event::Flow { link, credit: self.free_credit(), drain: self.drain == Drain::Requested }
    }

    pub(super) fn on_flow(&mut self, flow: &Flow) {
        if let Some(granted) = flow.link_credit {
            // A peer that has not seen the attach yet counts from the initial delivery count.
            self.link_credit = remaining(granted, flow.delivery_count.unwrap_or(0), self.delivery_count);
        }
        self.drain = if flow.drain { Drain::Requested } else { Drain::Off };
    }

    pub(super) fn complete_flow(&self, flow: Flow) -> Flow {
        Flow { delivery_count: Some(self.delivery_count), link_credit: Some(self.link_credit), ..flow }
    }

    /// Takes what the link has out of its session, and out of the sums.
    pub(super) fn clear(&mut self, link: LinkId, session: &mut Session, usage: &mut Usage) {
        usage.unsettled_count -= self.unsettled.len();
        for id in std::mem::take(&mut self.unsettled) {
            session.unsettled.remove(&id);
        }
        usage.unsettled_count -= self.waiting.iter().filter(|message| !message.settled).count();
        for message in self.waiting.drain(..).chain(self.unfinished.take()) {
            usage.waiting_bytes -= message.counted_bytes;
        }
        if self.is_blocked {
            session.blocked.retain(|other| *other != link);
        }
    }

    fn has_frame(&self) -> bool {
        self.unfinished.is_some() || (self.link_credit > 0 && !self.waiting.is_empty())
    }

    /// The message that the next frame belongs to, and that frame's performative.
    fn next_frame(&mut self, link: LinkId, session: &mut Session) -> Option<(OutgoingMessage, Transfer)> {
        if session.remote_incoming_window == 0 || !self.has_frame() {
            return None;
        }
        session.remote_incoming_window -= 1;
        session.next_outgoing_id = session.next_outgoing_id.wrapping_add(1);
        if let Some(message) = self.unfinished.take() {
            return Some((message, Transfer::default()));
        }
        let mut message = self.waiting.pop_front()?;
        let tag = std::mem::take(&mut message.tag);
        let id = session.next_delivery_id;
        session.next_delivery_id = id.wrapping_add(1);
        self.delivery_count = self.delivery_count.wrapping_add(1);
        self.link_credit -= 1;
        if !message.settled {
            self.unsettled.insert(id);
            session.unsettled.insert(id, (link, tag.clone()));
        }
        let transfer = Transfer {
            delivery_id: Some(id),
            delivery_tag: Some(tag),
            message_format: Some(0),
            ..Transfer::default()
        };
        Some((message, transfer))
    }
}

impl Connection {
    /// Sends an encoded message, and uses one credit. Unless it is `settled`, an outcome comes with its tag.
    pub fn send(&mut self, link: LinkId, tag: Bytes, settled: bool, payload: Bytes) -> Result<(), SendError> {
        if self.sender(link).ok_or(SendError::Detached)?.free_credit() == 0 {
            return Err(SendError::NoCredit);
        }
        self.send_or_wait(link, tag, settled, payload)
    }

    /// Like `send`, but a message without credit waits for it. A request can overtake its response's credit.
    pub fn send_or_wait(
        &mut self,
        link: LinkId,
        tag: Bytes,
        settled: bool,
        payload: Bytes,
    ) -> Result<(), SendError> {
        let may_wait = self.usage.waiting_bytes < self.settings.buffered_bytes_max;
        let may_be_unsettled = self.usage.unsettled_count < self.settings.unsettled_count_max;
        let sender = self.sender(link).ok_or(SendError::Detached)?;
        if payload.len() as u64 > sender.max_message_size || tag.len() > DELIVERY_TAG_BYTES_MAX {
            return Err(SendError::TooLarge);
        }
        if (sender.free_credit() == 0 && !may_wait) || (!settled && !may_be_unsettled) {
            return Err(SendError::Full);
        }
        let counted_bytes = payload.len() + MESSAGE_OVERHEAD_BYTES;
        sender.waiting.push_back(OutgoingMessage { tag, settled, payload, counted_bytes });
        self.usage.waiting_bytes += counted_bytes;
        self.usage.unsettled_count += usize::from(!settled);
        self.write_waiting(link);
        Ok(())
    }

    /// Lets a link send until the response to the peer's detach, for messages that cannot be taken back.
    pub fn linger(&mut self, link: LinkId) {
        if let Some(link) = self.links.get_mut(&link) {
            link.lingers = true;
        }
    }

    /// Gives up the rest of the credit and tells the peer, if its last flow asked for a drain.
    pub fn drained(&mut self, link: LinkId) {
        if let Some(sender) = self.sender(link).filter(|sender| sender.drain == Drain::Requested) {
            sender.drain = Drain::Finishing;
            self.write_waiting(link);
        }
    }

    /// Writes what a link can write now, after the links that have waited longer.
    pub(super) fn write_waiting(&mut self, link: LinkId) {
        self.schedule(link);
        self.write_blocked(link.channel);
    }

    pub(super) fn write_blocked(&mut self, channel: u16) {
        while let Some(session) = self.sessions.get_mut(&channel)
            && session.remote_incoming_window > 0
            && let Some(id) = session.blocked.pop_front()
        {
            let Some(link) = self.links.get_mut(&id).filter(|link| link.can_transfer()) else { continue };
            let Endpoint::Sender(sender) = &mut link.endpoint else { continue };
            sender.is_blocked = false;
            if let Some((mut message, mut transfer)) = sender.next_frame(id, session) {
                transfer.handle = link.handle;
                transfer.settled = Some(message.settled);
                self.output.transfer(channel, transfer, &mut message.payload);
                if message.payload.is_empty() {
                    self.usage.waiting_bytes -= message.counted_bytes;
                } else {
                    sender.unfinished = Some(message);
                }
            }
            self.schedule(id);
        }
    }

    /// Queues a link for the window if it has a frame to write. If it has none, a drain can end.
    fn schedule(&mut self, id: LinkId) {
        let Some(link) = self.links.get_mut(&id).filter(|link| link.can_transfer()) else { return };
        let Endpoint::Sender(sender) = &mut link.endpoint else { return };
        let session = self.sessions.get_mut(&id.channel).expect("a session outlives its links");
        if sender.has_frame() {
            match (std::mem::replace(&mut sender.is_blocked, true), &sender.unfinished) {
                (true, _) => {}
                // The peer then has to keep only one unfinished message for a session.
                (false, Some(_)) => session.blocked.push_front(id),
                (false, None) => session.blocked.push_back(id),
            }
        } else if sender.drain == Drain::Finishing {
            sender.drain = Drain::Off;
            sender.delivery_count = sender.delivery_count.wrapping_add(sender.link_credit);
            sender.link_credit = 0;
            let flow = Flow { handle: Some(link.handle), drain: true, ..session.flow() };
            self.output.frame(id.channel, sender.complete_flow(flow).into());
        }
    }

    fn sender(&mut self, link: LinkId) -> Option<&mut Sender> {
        match &mut self.links.get_mut(&link).filter(|link| link.can_transfer())?.endpoint {
            Endpoint::Sender(sender) => Some(sender),
            Endpoint::Receiver(_) => None,
        }
    }
}
