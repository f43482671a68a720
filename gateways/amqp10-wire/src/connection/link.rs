//! Links: attach, flow and detach (section 2.6). The user decides when to respond to an attach or a detach.
//!
//! Links are not resumed: the response has no unsettled map, which tells the peer that nothing is known.

use super::receiver::Receiver;
use super::sender::Sender;
use super::session::HandleUse;
use super::{Connection, Event, LinkId};
use crate::limits::{HALF_DETACHED_COUNT_MAX, HANDLE_MAX};
use crate::{Attach, Detach, Error, Flow, Role, condition};

pub(super) struct Link {
    /// This end's handle.
    pub(super) handle: u32,
    pub(super) endpoint: Endpoint,
    peer_handle: u32,
    /// The link's name, until the response to its attach is written.
    unanswered: Option<String>,
    /// Whether the peer asked for a flow before that response.
    echo_due: bool,
    departure: Option<PeerDeparture>,
    /// Whether it sends on between the peer's detach and the response.
    pub(super) lingers: bool,
}

/// This end of a link.
pub(super) enum Endpoint {
    Sender(Sender),
    Receiver(Receiver),
}

/// How the peer left a link.
#[derive(Clone, Copy, PartialEq)]
pub(super) enum PeerDeparture {
    Detach { closed: bool },
    End,
}

impl Link {
    pub(super) fn is_attached(&self) -> bool {
        self.unanswered.is_none() && self.departure.is_none()
    }

    pub(super) fn can_transfer(&self) -> bool {
        let is_detaching = matches!(self.departure, Some(PeerDeparture::Detach { .. }));
        self.is_attached() || (self.lingers && is_detaching && self.unanswered.is_none())
    }

    /// Fills in the fields that are not the user's to choose.
    fn response(&self, name: String, attach: Attach) -> Attach {
        let (role, initial_delivery_count) = match self.endpoint {
            Endpoint::Sender(_) => (Role::Sender, Some(0)),
            Endpoint::Receiver(_) => (Role::Receiver, None),
        };
        Attach { name, handle: self.handle, role, initial_delivery_count, ..attach }
    }
}

impl Connection {
    /// Responds to [`Event::Attach`]. Returns false if the link is gone, or has its response.
    ///
    /// What the peer has sent on the link meanwhile comes from `next_event` now.
    pub fn accept(&mut self, id: LinkId, mut answer: Attach) -> bool {
        let Some(link) = self.links.get_mut(&id).filter(|link| link.departure.is_none()) else {
            return false;
        };
        let Some(name) = link.unanswered.take() else { return false };
        let bytes_max = self.settings.message_bytes_max as u64;
        let mut max_message_size = answer.max_message_size.filter(|size| *size > 0).unwrap_or(bytes_max);
        match &mut link.endpoint {
            Endpoint::Sender(sender) if sender.has_demand() => self.events.push_back(sender.flow_event(id)),
            Endpoint::Sender(_) => {}
            Endpoint::Receiver(receiver) => {
                max_message_size = max_message_size.min(bytes_max);
                receiver.message_bytes_max = max_message_size as usize;
                link.echo_due |= receiver.flow_due;
            }
        }
        answer.max_message_size = Some(max_message_size);
        self.output.frame(id.channel, link.response(name, answer).into());
        if link.echo_due {
            self.write_link_flow(id);
        }
        self.deliver_early_messages(id);
        true
    }

    /// Responds to [`Event::Attach`] with an attach that has no termini, and a detach (section 2.6.3).
    pub fn refuse(&mut self, link: LinkId, error: Error) {
        self.detach(link, Some(error));
    }

    /// Responds to [`Event::Detached`], once all that the link held is free. `settle` works until then.
    ///
    /// A client takes the response as leave to ask for the same lock again. The response to the end of a
    /// session also waits for this call, from each of its links.
    pub fn answer_detach(&mut self, link: LinkId) {
        if self.links.get(&link).is_some_and(|link| link.departure.is_some()) {
            self.detach(link, None);
        }
    }

    /// Closes a link in any state. Its messages that still wait are dropped.
    pub fn detach(&mut self, id: LinkId, error: Option<Error>) {
        let Some(mut link) = self.links.remove(&id) else { return };
        let session = self.sessions.get_mut(&id.channel).expect("a session outlives its links");
        match &mut link.endpoint {
            Endpoint::Sender(sender) => sender.clear(id, session, &mut self.usage),
            Endpoint::Receiver(receiver) => self.usage.buffered_bytes -= receiver.buffered_bytes(),
        }
        if link.departure != Some(PeerDeparture::End) {
            if let Some(name) = link.unanswered.take() {
                self.output.frame(id.channel, link.response(name, Attach::default()).into());
            }
            let closed = link.departure != Some(PeerDeparture::Detach { closed: false });
            self.output.frame(id.channel, Detach { handle: link.handle, closed, error }.into());
        }
        if link.departure.is_some() {
            session.free_handles.give_back(link.handle);
        } else {
            session.handles.insert(link.peer_handle, HandleUse::HalfDetached { own_handle: link.handle });
            self.usage.half_detached_count += 1;
        }
        self.end_session_if_due(id.channel);
    }

    /// How many more messages the link's sender may send, whichever end that is.
    pub fn credit(&self, link: LinkId) -> u32 {
        match self.links.get(&link).filter(|link| link.is_attached()).map(|link| &link.endpoint) {
            Some(Endpoint::Sender(sender)) => sender.free_credit(),
            Some(Endpoint::Receiver(receiver)) => receiver.link_credit(),
            None => 0,
        }
    }

    pub(super) fn on_attach(&mut self, peer_channel: u16, mut attach: Box<Attach>) -> Result<(), Error> {
        // The user must not act on a limit that the link does not have.
        attach.max_message_size.take_if(|_| self.settings.ignores_peer_message_size);
        if self.usage.half_detached_count >= HALF_DETACHED_COUNT_MAX {
            let description = format!("the client has not answered {HALF_DETACHED_COUNT_MAX} detaches");
            return Err(Error::new(condition::CONNECTION_FORCED, description));
        }
        let peer_handle = attach.handle;
        if peer_handle > HANDLE_MAX {
            let description = format!("handle {peer_handle} is above handle-max, {HANDLE_MAX}");
            return Err(Error::new(condition::FRAMING_ERROR, description));
        }
        let serial = self.next_link_serial;
        self.next_link_serial += 1;
        let session = self.session_on(peer_channel)?;
        let id = LinkId { channel: session.channel, serial };
        if session.handles.insert(peer_handle, HandleUse::Link(id)).is_some() {
            return Err(Error::new(condition::HANDLE_IN_USE, format!("handle {peer_handle} has a link")));
        }
        let Some(handle) = session.free_handles.take() else {
            let description = "the client's handle-max leaves no handle for another link";
            return Err(Error::new(condition::RESOURCE_LIMIT_EXCEEDED, description));
        };
        let endpoint = match attach.role {
            Role::Sender => Endpoint::Receiver(Receiver::new(&attach, self.settings.message_bytes_max)),
            Role::Receiver => Endpoint::Sender(Sender::new(&attach)),
        };
        let unanswered = Some(attach.name.clone());
        let link = Link {
            handle,
            endpoint,
            peer_handle,
            unanswered,
            echo_due: false,
            departure: None,
            lingers: false,
        };
        self.links.insert(id, Box::new(link));
        if self.links.len() > self.settings.link_count_max {
            let description = format!("a connection may have {} links", self.settings.link_count_max);
            self.refuse(id, Error::new(condition::RESOURCE_LIMIT_EXCEEDED, description));
        } else {
            self.events.push_back(Event::Attach { link: id, attach });
        }
        Ok(())
    }

    pub(super) fn on_link_flow(&mut self, id: LinkId, flow: &Flow) {
        let Some(link) = self.links.get_mut(&id) else { return };
        let attached = link.is_attached();
        let mut echo = flow.echo;
        if let Endpoint::Sender(sender) = &mut link.endpoint {
            sender.on_flow(flow);
            // The response to a drain is the echo.
            echo &= !flow.drain;
            if attached {
                self.events.push_back(sender.flow_event(id));
            }
        }
        link.echo_due |= echo;
        self.write_waiting(id);
        if echo {
            self.write_link_flow(id);
        }
    }

    pub(super) fn write_link_flow(&mut self, id: LinkId) {
        let Some(link) = self.links.get_mut(&id).filter(|link| link.is_attached()) else { return };
        let session = self.sessions.get_mut(&id.channel).expect("a session outlives its links");
        let flow = Flow { handle: Some(link.handle), ..session.flow() };
        let flow = match &mut link.endpoint {
            Endpoint::Sender(sender) => sender.complete_flow(flow),
            Endpoint::Receiver(receiver) => receiver.complete_flow(flow),
        };
        self.output.frame(id.channel, flow.into());
    }

    pub(super) fn on_detach(&mut self, peer_channel: u16, detach: Detach) -> Result<(), Error> {
        // The Service Bus SDK for Python detaches links after it has ended their session.
        let Ok(session) = self.session_on(peer_channel) else { return Ok(()) };
        match session.handles.remove(&detach.handle) {
            Some(HandleUse::Link(link)) => {
                self.on_departure(link, PeerDeparture::Detach { closed: detach.closed }, detach.error);
            }
            Some(HandleUse::HalfDetached { own_handle }) => {
                session.free_handles.give_back(own_handle);
                self.usage.half_detached_count -= 1;
            }
            None => {}
        }
        Ok(())
    }

    pub(super) fn on_departure(&mut self, id: LinkId, departure: PeerDeparture, error: Option<Error>) {
        let Some(link) = self.links.get_mut(&id) else { return };
        link.departure = Some(departure);
        let closed = departure == PeerDeparture::Detach { closed: true };
        self.events.push_back(Event::Detached { link: id, closed, error });
    }

    /// Detaches a link whose peer broke a limit, and tells the user.
    pub(super) fn fail_link(&mut self, link: LinkId, error: Error) {
        self.detach(link, Some(error.clone()));
        self.events.push_back(Event::Detached { link, closed: true, error: Some(error) });
    }
}
