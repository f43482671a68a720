//! What happens when a packet arrives, or fails to.

use std::collections::VecDeque;

use bytes::Bytes;
use phalanx_proto::v1::ReceiveRequest;
use prost::Message as _;
use tokio::sync::mpsc;
use tokio_util::sync::CancellationToken;
use tonic::Status;

use super::connection::{CALLER, CallId, CallState, ConnectionId, Credit, DirectionState, LISTENER, Packet};
use super::links::State;
use super::listener::{Arrival, ResponseRoute};
use crate::trace;

/// Percentage of connections that deliver a request after the partition that stopped it, as a retransmission
/// would. Its sender may have given up long ago, and gone elsewhere.
const RETRANSMIT_PERCENT: u64 = 50;
/// Percentage of repeatable requests that arrive twice.
const REPEAT_PERCENT: u64 = 3;

const RECEIVE: &str = "/phalanx.v1.Messages/Receive";
/// Bytes before each message of gRPC.
const PREFIX_BYTES: usize = 5;

/// Calls that may arrive twice, the second time late. Each carries an id by which it is recognised, or
/// changes nothing.
const REPEATABLE: [&str; 9] = [
    "/phalanx.v1.Messages/Send",
    RECEIVE,
    "/phalanx.v1.Messages/Settle",
    "/phalanx.v1.Holds/HoldGroup",
    "/phalanx.v1.Holds/RenewHold",
    "/phalanx.v1.Holds/ReleaseHold",
    "/phalanx.v1.Queues/GetQueue",
    "/phalanx.raft.v1.Raft/Vote",
    "/phalanx.raft.v1.Raft/Heartbeat",
];

/// Such a call is not safe to repeat: its messages would go with an answer that nobody reads.
fn is_auto_ack_receive(request: &http::request::Parts, frames: &[Bytes]) -> bool {
    let decoded = || ReceiveRequest::decode(frames.concat().get(PREFIX_BYTES..)?).ok();
    request.uri.path() == RECEIVE && decoded().is_some_and(|receive| receive.auto_ack)
}

impl State {
    pub(super) fn deliver(&mut self, connection: ConnectionId, from: usize, packet: Packet) {
        let to = 1 - from;
        let Some(known) = self.connections.get_mut(&connection) else { return };
        let way = (known.ends[from].host, known.ends[to].host);
        match &mut known.ends[from].direction {
            DirectionState::Lost => return,
            DirectionState::Held(held) => {
                if !matches!(packet, Packet::Bye) {
                    held.push_back(packet);
                }
                return;
            }
            DirectionState::Intact if self.cuts.contains(&way) => {
                let is_held = from == CALLER && known.ends[to].open && self.random.chance(RETRANSMIT_PERCENT);
                known.ends[from].direction = match packet {
                    // The sender does not wait, and the receiver finds out by its keepalive.
                    Packet::Bye => DirectionState::Lost,
                    packet if is_held => DirectionState::Held(VecDeque::from([packet])),
                    _ => DirectionState::Lost,
                };
                return;
            }
            DirectionState::Intact => {}
        }
        note(connection, from, &packet);
        if let Packet::Hello = packet {
            return self.greet(connection);
        }
        if !known.ends[to].open {
            if known.ends[from].open && !matches!(packet, Packet::Bye) {
                self.send(connection, to, Packet::Bye);
            }
            return;
        }
        self.arrive(connection, to, packet);
    }

    fn greet(&mut self, connection: ConnectionId) {
        let Some(known) = self.connections.get_mut(&connection) else { return };
        let is_there = self.listeners.contains_key(&(known.ends[LISTENER].host, known.port));
        known.ends[LISTENER].open = is_there && known.ends[CALLER].open;
        let answer = if is_there { Packet::Welcome } else { Packet::Bye };
        self.send(connection, LISTENER, answer);
    }

    fn arrive(&mut self, connection: ConnectionId, to: usize, packet: Packet) {
        match packet {
            Packet::Hello => {}
            Packet::Welcome => {
                let known = self.connections.get_mut(&connection);
                if let Some(welcome) = known.and_then(|known| known.welcome.take()) {
                    // A caller that no longer waits gives the connection up in a moment.
                    let _ = welcome.send(());
                }
            }
            Packet::Bye => {
                self.count("connections reset or closed");
                self.break_end(connection, to, "the connection was reset");
            }
            Packet::Open { call, request, credit } => self.begin(connection, call, request, &credit),
            Packet::Repeat { request, frames } => self.repeat(connection, request, frames),
            Packet::Head { call, response } => {
                if let Some(head) = self.half(connection, to, call).and_then(|half| half.head.take()) {
                    // The caller may just have given up.
                    let _ = head.send(Ok(response));
                }
            }
            Packet::Frame { call, frame } => {
                let Some(half) = self.half(connection, to, call) else { return };
                if let (Some((_, copied)), Some(bytes)) = (&mut half.copy, frame.data_ref()) {
                    copied.push(bytes.clone());
                }
                if let Some(frames) = &half.frames {
                    // As above.
                    let _ = frames.send(Ok(frame));
                }
            }
            Packet::End { call } => self.finish(connection, to, call),
            Packet::Cancel { call } => {
                let Some(known) = self.connections.get_mut(&connection) else { return };
                if let Some(mut half) = known.ends[to].calls.remove(&call) {
                    half.fail(&Status::cancelled("the call was reset"));
                    self.discard(half);
                }
            }
        }
    }

    fn half(&mut self, connection: ConnectionId, end: usize, call: CallId) -> Option<&mut CallState> {
        self.connections.get_mut(&connection)?.ends[end].calls.get_mut(&call)
    }

    fn begin(
        &mut self,
        connection: ConnectionId,
        call: CallId,
        request: http::request::Parts,
        credit: &Credit,
    ) {
        let copies = REPEATABLE.contains(&request.uri.path()) && self.random.chance(REPEAT_PERCENT);
        let Some(known) = self.connections.get_mut(&connection) else { return };
        let end = &mut known.ends[LISTENER];
        let Some(listener) = self.listeners.get(&(end.host, known.port)) else { return };
        let over = CancellationToken::new();
        let (sender, frames) = mpsc::unbounded_channel();
        let copy = copies.then(|| (request.clone(), Vec::new()));
        end.calls.insert(call, CallState { head: None, frames: Some(sender), over: over.clone(), copy });
        let answer = ResponseRoute { connection, call, credit: credit.of(LISTENER), over };
        // A listener that is going away takes nothing more; its connections break in a moment.
        let _ = listener.send(Arrival { request, frames, credit: credit.of(CALLER), answer: Some(answer) });
    }

    /// Handles the end of a body.
    fn finish(&mut self, connection: ConnectionId, to: usize, call: CallId) {
        let Some(known) = self.connections.get_mut(&connection) else { return };
        let end = &mut known.ends[to];
        if to == CALLER {
            // With the response the call is over, whatever of the request is still under way.
            if let Some(half) = end.calls.remove(&call) {
                half.over.cancel();
                self.discard(half);
            }
            return;
        }
        let Some(half) = end.calls.get_mut(&call) else { return };
        half.frames = None;
        if let Some((request, frames)) = half.copy.take() {
            self.send_late(connection, CALLER, Packet::Repeat { request, frames });
        }
    }

    fn repeat(&mut self, connection: ConnectionId, request: http::request::Parts, copied: Vec<Bytes>) {
        if is_auto_ack_receive(&request, &copied) {
            return;
        }
        let Some(known) = self.connections.get(&connection) else { return };
        let Some(listener) = self.listeners.get(&(known.ends[LISTENER].host, known.port)).cloned() else {
            return;
        };
        let (sender, frames) = mpsc::unbounded_channel();
        for bytes in copied {
            // The receiver still exists.
            let _ = sender.send(Ok(http_body::Frame::data(bytes)));
        }
        self.count("requests that arrived twice");
        let credit = Credit::new().of(CALLER);
        let _ = listener.send(Arrival { request, frames, credit, answer: None });
    }
}

/// Adds an arriving packet to the trace.
fn note(connection: ConnectionId, from: usize, packet: &Packet) {
    tracing::trace!(connection, from, ?packet, "arrives");
    let mut line = [0; 17];
    line[..8].copy_from_slice(&connection.to_be_bytes());
    line[8] = from as u8;
    let (kind, call) = match packet {
        Packet::Hello => (0, 0),
        Packet::Welcome => (1, 0),
        Packet::Open { call, .. } => (2, *call),
        Packet::Head { call, .. } => (3, *call),
        Packet::Frame { call, .. } => (4, *call),
        Packet::End { call } => (5, *call),
        Packet::Cancel { call } => (6, *call),
        Packet::Repeat { .. } => (7, 0),
        Packet::Bye => (8, 0),
    };
    line[9..].copy_from_slice(&(call << 8 | kind).to_be_bytes());
    trace::received(&line);
    if let Packet::Frame { frame, .. } = packet
        && let Some(bytes) = frame.data_ref()
    {
        trace::received(bytes);
    }
}
