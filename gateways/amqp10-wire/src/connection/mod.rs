//! The server side of a connection, with its sessions and links (sections 2.4 to 2.6).
//!
//! The peer initiates everything. Frames that need no decision get their response here; the rest become an
//! [`Event`]. A peer that violates the protocol loses the connection. A peer that exceeds a limit loses a
//! delivery or a link.

mod event;
mod settings;

mod handshake;
mod heartbeat;

mod session;

mod link;

mod receiver;
mod sender;
mod settlement;

mod output;

use std::collections::{BTreeMap, VecDeque};

use bytes::{Bytes, BytesMut};

pub use self::event::{Delivery, Event, LinkId, SendError};
use self::handshake::Phase;
use self::heartbeat::Heartbeat;
use self::link::Link;
use self::output::Output;
use self::session::{NumberPool, Session};
pub use self::settings::Settings;
use self::settlement::DispositionCursor;
use crate::{Close, Error, Frame, Performative, Value, condition};

/// What a message that is kept counts beyond its payload, so that empty ones are bounded too.
const MESSAGE_OVERHEAD_BYTES: usize = 128;

/// The property of an open that tells the peer to wait for the close.
const ESTABLISHMENT_FAILED: &str = "amqp:connection-establishment-failed";

/// Bytes in, events and bytes out. A call for a link that is gone does nothing.
pub struct Connection {
    settings: Settings,
    phase: Phase,
    input: BytesMut,
    output: Output,
    events: VecDeque<Event>,
    /// The disposition whose events are being given out.
    disposition: Option<DispositionCursor>,
    heartbeat: Heartbeat,
    /// Maps the peer's channel numbers to local ones.
    channels: BTreeMap<u16, u16>,
    free_channels: NumberPool,
    /// The sessions, keyed by local channel number.
    sessions: BTreeMap<u16, Session>,
    links: BTreeMap<LinkId, Box<Link>>,
    next_link_serial: u64,
    /// Links that have more credit than the peer was told.
    flows_due: Vec<LinkId>,
    usage: Usage,
}

/// Sums over all links.
#[derive(Default)]
struct Usage {
    buffered_bytes: usize,
    waiting_bytes: usize,
    unsettled_count: usize,
    half_detached_count: usize,
}

impl Connection {
    pub fn new(settings: Settings) -> Self {
        Self {
            settings,
            phase: Phase::Header { authenticated: false },
            input: BytesMut::new(),
            output: Output::new(),
            events: VecDeque::new(),
            disposition: None,
            heartbeat: Heartbeat::default(),
            channels: BTreeMap::new(),
            free_channels: NumberPool::up_to(0),
            sessions: BTreeMap::new(),
            links: BTreeMap::new(),
            next_link_serial: 0,
            flows_due: Vec::new(),
            usage: Usage::default(),
        }
    }

    /// What the peer has been told already must not become stricter.
    pub fn set_settings(&mut self, settings: Settings) {
        self.settings = settings;
    }

    /// The buffer to append the peer's bytes to.
    pub fn input(&mut self) -> &mut BytesMut {
        &mut self.input
    }

    pub fn receive(&mut self, bytes: &[u8]) {
        self.input.extend_from_slice(bytes);
    }

    /// Reads only as many frames as the next event needs, so the caller sets the pace.
    pub fn next_event(&mut self) -> Option<Event> {
        loop {
            self.close_if_a_frame_did_not_fit();
            if let Some(event) = self.events.pop_front().or_else(|| self.next_disposition()) {
                return Some(event);
            }
            match self.read() {
                Ok(true) => self.mark_alive(),
                Ok(false) => return None,
                Err(error) => self.close(Some(error)),
            }
        }
    }

    /// The bytes to write. Credit and neighbouring settlements since the last call are merged.
    pub fn take_output(&mut self) -> Bytes {
        while let Some(link) = self.flows_due.pop() {
            self.write_link_flow(link);
        }
        self.output.flush_disposition();
        self.close_if_a_frame_did_not_fit();
        self.output.take()
    }

    pub fn has_output(&self) -> bool {
        !self.output.is_empty() || !self.flows_due.is_empty()
    }

    /// Bytes that are ready to be taken. The caller bounds them: it stops sending and reading.
    pub fn output_bytes(&self) -> usize {
        self.output.len()
    }

    /// Bytes of outgoing messages that wait for a session's window or for credit.
    ///
    /// The caller bounds them: it stops sending. It must go on reading, because only a flow frees them.
    pub fn waiting_bytes(&self) -> usize {
        self.usage.waiting_bytes
    }

    /// Bytes of incoming messages that are not whole yet, or whose link is not accepted yet.
    pub fn buffered_bytes(&self) -> usize {
        self.usage.buffered_bytes
    }

    /// Ends the connection, and does not wait for the peer's close.
    pub fn close(&mut self, error: Option<Error>) {
        if self.is_closed() {
            return;
        }
        // A close must follow an open. Before that, the protocol has no place for a reason.
        if self.phase == Phase::Opening {
            self.settings.properties.insert(Value::symbol(ESTABLISHMENT_FAILED), true);
        }
        if matches!(self.phase, Phase::Open | Phase::Opening) {
            self.write_open();
        }
        if self.phase == Phase::Opened {
            self.output.close(Close { error: error.clone() });
        }
        self.finish(error, false);
    }

    pub fn is_closed(&self) -> bool {
        self.phase == Phase::Closed
    }

    /// Handles one header or frame, if one is there.
    fn read(&mut self) -> Result<bool, Error> {
        match self.phase {
            Phase::Closed => {
                self.input.clear();
                return Ok(false);
            }
            Phase::Authenticating | Phase::Opening => return Ok(false),
            Phase::Header { authenticated } => return self.read_header(authenticated),
            Phase::SaslInit | Phase::SaslResponse { .. } | Phase::Open | Phase::Opened => {}
        }
        let Some(frame) = Frame::decode(&mut self.input, self.settings.max_frame_size)? else {
            return Ok(false);
        };
        match frame.performative {
            None => {}
            Some(performative) if self.phase == Phase::Opened => {
                self.on_frame(frame.channel, performative, frame.payload)?
            }
            Some(performative) => self.on_handshake(performative)?,
        }
        Ok(true)
    }

    fn on_frame(&mut self, channel: u16, performative: Performative, payload: Bytes) -> Result<(), Error> {
        match performative {
            Performative::Begin(begin) => self.on_begin(channel, &begin),
            Performative::Attach(attach) => self.on_attach(channel, attach),
            Performative::Flow(flow) => self.on_flow(channel, &flow),
            Performative::Transfer(transfer) => self.on_transfer(channel, &transfer, payload),
            Performative::Disposition(disposition) => self.on_disposition(channel, disposition),
            Performative::Detach(detach) => self.on_detach(channel, detach),
            Performative::End(end) => self.on_end(channel, end),
            Performative::Close(close) => {
                self.output.close(Close::default());
                self.finish(close.error, true);
                Ok(())
            }
            other => Err(out_of_place(&other)),
        }
    }

    fn close_if_a_frame_did_not_fit(&mut self) {
        if let Some(name) = self.output.oversized() {
            let description = format!("the server's {name} does not fit the client's max-frame-size");
            self.close(Some(Error::new(condition::FRAME_SIZE_TOO_SMALL, description)));
        }
    }

    fn finish(&mut self, error: Option<Error>, by_peer: bool) {
        self.phase = Phase::Closed;
        self.disposition = None;
        self.channels.clear();
        self.sessions.clear();
        self.links.clear();
        self.flows_due.clear();
        self.usage = Usage::default();
        self.events.push_back(Event::Closed { error, by_peer });
    }
}

fn out_of_place(performative: &Performative) -> Error {
    Error::new(condition::ILLEGAL_STATE, format!("{} is not allowed at this point", performative.name()))
}

/// What is left of `granted`, which the peer counted from `seen`, now that this end is at `current`.
///
/// Counts are serial numbers (RFC 1982). Link credit and session windows both work this way.
fn remaining(granted: u32, seen: u32, current: u32) -> u32 {
    granted.saturating_add_signed(seen.wrapping_sub(current).cast_signed())
}
