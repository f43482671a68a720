//! Sessions: begin, end, and the windows that count transfer frames (section 2.5).

use std::collections::{BTreeMap, VecDeque};
use std::ops::RangeInclusive;

use bytes::Bytes;

use super::link::PeerDeparture;
use super::output::brief;
use super::{Connection, LinkId, remaining};
use crate::limits::{HANDLE_MAX, INCOMING_WINDOW_FRAMES};
use crate::{Begin, End, Error, Flow, condition};

/// This end sets itself no limit. Clients that keep the window in a signed integer can hold this number.
const OUTGOING_WINDOW_FRAMES: u32 = i32::MAX as u32;

pub(super) struct Session {
    /// This end's channel.
    pub(super) channel: u16,
    /// The link handles in use, keyed by the peer's handle.
    pub(super) handles: BTreeMap<u32, HandleUse>,
    pub(super) free_handles: NumberPool,
    pub(super) next_outgoing_id: u32,
    pub(super) remote_incoming_window: u32,
    pub(super) next_delivery_id: u32,
    /// The link and the tag of outgoing deliveries without an outcome, by delivery id.
    pub(super) unsettled: BTreeMap<u32, (LinkId, Bytes)>,
    /// Links that wait for the window. They take turns, one message each.
    pub(super) blocked: VecDeque<LinkId>,
    next_incoming_id: u32,
    frames_since_flow: u32,
    /// The response waits until the last link is gone.
    ended_by_peer: bool,
}

pub(super) enum HandleUse {
    Link(LinkId),
    /// This end has detached. What the peer sends until its own detach is ignored.
    HalfDetached {
        own_handle: u32,
    },
}

/// This end's channels or handles that are not in use.
pub(super) struct NumberPool {
    unused: RangeInclusive<u32>,
    returned: Vec<u32>,
}

impl NumberPool {
    pub(super) fn up_to(highest: u32) -> Self {
        Self { unused: 0..=highest, returned: Vec::new() }
    }

    pub(super) fn take(&mut self) -> Option<u32> {
        self.returned.pop().or_else(|| self.unused.next())
    }

    pub(super) fn give_back(&mut self, number: u32) {
        self.returned.push(number);
    }
}

impl Session {
    /// The session's part of a flow that is about to be written. It renews the incoming window.
    pub(super) fn flow(&mut self) -> Flow {
        self.frames_since_flow = 0;
        Flow {
            next_incoming_id: Some(self.next_incoming_id),
            incoming_window: INCOMING_WINDOW_FRAMES,
            next_outgoing_id: self.next_outgoing_id,
            outgoing_window: OUTGOING_WINDOW_FRAMES,
            ..Flow::default()
        }
    }

    /// Counts an incoming transfer frame, and returns a flow if one is due.
    pub(super) fn count_transfer(&mut self) -> Option<Flow> {
        self.next_incoming_id = self.next_incoming_id.wrapping_add(1);
        self.frames_since_flow += 1;
        (self.frames_since_flow >= INCOMING_WINDOW_FRAMES / 2).then(|| self.flow())
    }

    /// `None` if this end has detached the link.
    pub(super) fn link(&self, handle: u32) -> Result<Option<LinkId>, Error> {
        match self.handles.get(&handle) {
            Some(HandleUse::Link(link)) => Ok(Some(*link)),
            Some(HandleUse::HalfDetached { .. }) => Ok(None),
            None => Err(Error::new(condition::UNATTACHED_HANDLE, format!("handle {handle} has no link"))),
        }
    }
}

impl Connection {
    pub(super) fn session_on(&mut self, peer_channel: u16) -> Result<&mut Session, Error> {
        let session = self.channels.get(&peer_channel).and_then(|channel| self.sessions.get_mut(channel));
        session.ok_or_else(|| {
            Error::new(condition::ILLEGAL_STATE, format!("channel {peer_channel} has no session"))
        })
    }

    pub(super) fn on_begin(&mut self, peer_channel: u16, begin: &Begin) -> Result<(), Error> {
        let channel_max = self.settings.channel_max;
        if peer_channel > channel_max {
            let description = format!("channel {peer_channel} is above channel-max, {channel_max}");
            return Err(Error::new(condition::FRAMING_ERROR, description));
        }
        if self.channels.contains_key(&peer_channel) || begin.remote_channel.is_some() {
            let description = "a begin needs a free channel, and no remote-channel";
            return Err(Error::new(condition::ILLEGAL_STATE, description));
        }
        let Some(channel) = self.free_channels.take().map(|channel| channel as u16) else {
            let description = "the client's channel-max leaves no channel for another session";
            return Err(Error::new(condition::RESOURCE_LIMIT_EXCEEDED, description));
        };
        let session = Session {
            channel,
            handles: BTreeMap::new(),
            free_handles: NumberPool::up_to(begin.handle_max.min(HANDLE_MAX)),
            next_outgoing_id: 0,
            remote_incoming_window: begin.incoming_window,
            next_delivery_id: 0,
            unsettled: BTreeMap::new(),
            blocked: VecDeque::new(),
            next_incoming_id: begin.next_outgoing_id,
            frames_since_flow: 0,
            ended_by_peer: false,
        };
        let response = Begin {
            remote_channel: Some(peer_channel),
            next_outgoing_id: session.next_outgoing_id,
            incoming_window: INCOMING_WINDOW_FRAMES,
            outgoing_window: OUTGOING_WINDOW_FRAMES,
            handle_max: HANDLE_MAX,
            ..Begin::default()
        };
        self.channels.insert(peer_channel, channel);
        self.sessions.insert(channel, session);
        self.output.frame(channel, response.into());
        Ok(())
    }

    pub(super) fn on_flow(&mut self, peer_channel: u16, flow: &Flow) -> Result<(), Error> {
        let session = self.session_on(peer_channel)?;
        let channel = session.channel;
        // A peer that has not seen the begin yet counts from this end's first id.
        let seen = flow.next_incoming_id.unwrap_or(0);
        session.remote_incoming_window = remaining(flow.incoming_window, seen, session.next_outgoing_id);
        session.next_incoming_id = flow.next_outgoing_id;
        if let Some(handle) = flow.handle {
            if let Some(link) = session.link(handle)? {
                self.on_link_flow(link, flow);
            }
        } else if flow.echo {
            let response = session.flow();
            self.output.frame(channel, response.into());
        }
        self.write_blocked(channel);
        Ok(())
    }

    pub(super) fn on_end(&mut self, peer_channel: u16, end: End) -> Result<(), Error> {
        let session = self.session_on(peer_channel)?;
        let channel = session.channel;
        session.ended_by_peer = true;
        for handle in std::mem::take(&mut session.handles).into_values() {
            match handle {
                // Every link gets a copy of the error, so it must be small.
                HandleUse::Link(link) => {
                    self.on_departure(link, PeerDeparture::End, end.error.as_ref().map(brief))
                }
                HandleUse::HalfDetached { .. } => self.usage.half_detached_count -= 1,
            }
        }
        self.channels.remove(&peer_channel);
        self.end_session_if_due(channel);
        Ok(())
    }

    pub(super) fn end_session_if_due(&mut self, channel: u16) {
        let links = LinkId { channel, serial: 0 }..=LinkId { channel, serial: u64::MAX };
        let ended = self.sessions.get(&channel).is_some_and(|session| session.ended_by_peer);
        if ended && self.links.range(links).next().is_none() {
            self.sessions.remove(&channel);
            self.free_channels.give_back(channel.into());
            self.output.frame(channel, End::default().into());
        }
    }
}
