//! A connection: its two ends, the calls that each end knows, and the state of each direction.

use std::collections::{BTreeMap, VecDeque};
use std::fmt;
use std::sync::Arc;

use bytes::Bytes;
use http_body::Frame;
use tokio::sync::{Semaphore, mpsc, oneshot};
use tokio_util::sync::CancellationToken;
use tonic::Status;

use super::links::HostId;

/// Identifies a call.
pub(super) type CallId = u64;
/// Identifies a connection.
pub(super) type ConnectionId = u64;

/// The end that dialled.
pub(super) const CALLER: usize = 0;
/// The end that was dialled.
pub(super) const LISTENER: usize = 1;

/// Frames that may be in transit in one direction of a call, like the flow-control window of HTTP/2.
const FRAMES_AHEAD: usize = 32;

/// The frames of a body as they arrive.
pub(super) type Frames = mpsc::UnboundedReceiver<Result<Frame<Bytes>, Status>>;

/// What travels over a connection.
pub(super) enum Packet {
    /// Asks for a connection.
    Hello,
    /// Accepts it.
    Welcome,
    /// A call begins.
    Open { call: CallId, request: http::request::Parts, credit: Credit },
    /// The head of its response.
    Head { call: CallId, response: http::response::Parts },
    /// A part of the body.
    Frame { call: CallId, frame: Frame<Bytes> },
    /// The end of the body.
    End { call: CallId },
    /// The sender cancels the call.
    Cancel { call: CallId },
    /// A request arrives for a second time.
    Repeat { request: http::request::Parts, frames: Vec<Bytes> },
    /// The connection is over.
    Bye,
}

impl fmt::Debug for Packet {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Hello => write!(f, "hello"),
            Self::Welcome => write!(f, "welcome"),
            Self::Open { call, request, .. } => write!(f, "open {call} {}", request.uri.path()),
            Self::Head { call, response } => write!(f, "head {call} {}", response.status),
            Self::Frame { call, .. } => write!(f, "frame {call}"),
            Self::End { call } => write!(f, "end {call}"),
            Self::Cancel { call } => write!(f, "cancel {call}"),
            Self::Repeat { request, .. } => write!(f, "again {}", request.uri.path()),
            Self::Bye => write!(f, "bye"),
        }
    }
}

/// Flow control: how many more frames each end may send. Both ends share the counters, so no credit is ever
/// lost.
#[derive(Clone)]
pub(super) struct Credit([Arc<Semaphore>; 2]);

impl Credit {
    pub(super) fn new() -> Self {
        Self([(); 2].map(|()| Arc::new(Semaphore::new(FRAMES_AHEAD))))
    }

    /// The credit for what `end` sends.
    pub(super) fn of(&self, end: usize) -> Arc<Semaphore> {
        Arc::clone(&self.0[end])
    }
}

/// The state of a call at one end.
pub(super) struct CallState {
    /// Gets the head of the response.
    pub head: Option<oneshot::Sender<Result<http::response::Parts, Status>>>,
    /// Gets the frames of the other end's body.
    pub frames: Option<mpsc::UnboundedSender<Result<Frame<Bytes>, Status>>>,
    /// Cancelled when nobody needs this end of the call any more.
    pub over: CancellationToken,
    /// A copy of the request so far, which is to arrive a second time.
    pub copy: Option<(http::request::Parts, Vec<Bytes>)>,
}

impl CallState {
    /// Tells this end that nothing more will arrive, and why.
    pub(super) fn fail(&mut self, why: &Status) {
        // A receiver that has given up need not be told.
        if let Some(head) = self.head.take() {
            let _ = head.send(Err(why.clone()));
        }
        if let Some(frames) = self.frames.take() {
            let _ = frames.send(Err(why.clone()));
        }
        self.over.cancel();
    }
}

/// The state of one direction.
pub(super) enum DirectionState {
    /// No packet was lost so far.
    Intact,
    /// A packet was lost, so nothing arrives any more.
    Lost,
    /// A partition holds the packets back. All of them arrive when it is over.
    Held(VecDeque<Packet>),
}

/// One end of a connection, and the direction away from it.
pub(super) struct ConnectionEnd {
    pub host: HostId,
    pub open: bool,
    pub calls: BTreeMap<CallId, CallState>,
    pub direction: DirectionState,
    /// When the last packet of this end was sent, and when it is due, ns.
    pub last: (u64, u64),
    /// Since when a ping would get no answer, ns.
    pub silent_since_ns: Option<u64>,
}

impl ConnectionEnd {
    pub(super) fn new(host: HostId, open: bool) -> Self {
        Self {
            host,
            open,
            calls: BTreeMap::new(),
            direction: DirectionState::Intact,
            last: (0, 0),
            silent_since_ns: None,
        }
    }
}

/// A connection between two hosts.
pub(super) struct Connection {
    pub ends: [ConnectionEnd; 2],
    pub port: u16,
    /// Notified when the connection is established.
    pub welcome: Option<oneshot::Sender<()>>,
}

impl Connection {
    pub(super) fn is_over(&self) -> bool {
        self.ends.iter().all(|end| !end.open)
    }
}
