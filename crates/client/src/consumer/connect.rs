//! One `Consume` stream, from its attach until it breaks. It reads and writes frames, exchanges memory
//! grants, and detects an unresponsive node.

use std::time::Duration;

use futures::StreamExt as _;
use futures::future::OptionFuture;
use parking_lot::Mutex;
use phalanx_proto::{unbuffered, v1};
use tokio::sync::mpsc;
use tonic::{Request, Streaming};

use super::ConsumerBuilder;
use super::grants::Grants;
use crate::leader_probe::LeaderProbe;
use crate::router::Target;
use crate::stall::Stall;
use crate::status::Failure;
use crate::stream::frames_from;

const CONSUME_PATH: &str = "/phalanx.v1.Messages/Consume";

/// A reserved slot for one request in the stream's outgoing channel.
pub(super) type Permit = mpsc::OwnedPermit<v1::ConsumeRequest>;

pub(super) struct AttachedStream {
    pub(super) target: Target,
    pub(super) frames: mpsc::Sender<v1::ConsumeRequest>,
    pub(super) grants: Option<Grants>,
    /// The uid of the queue, or 0 if the node is too old to report it.
    pub(super) queue_uid: u64,
    responses: Streaming<v1::ConsumeResponse>,
    /// The frame that confirmed the attach, until `next` has returned it.
    first: Option<v1::ConsumeResponse>,
    is_close_sent: bool,
    stall: Stall,
    stall_timeout: Duration,
    /// Never locked: the mutex only makes the public streams `Sync`.
    leader_probe: Mutex<LeaderProbe<'static>>,
}

/// The events that the owner of a stream waits for, in addition to incoming frames.
#[derive(Clone, Copy, Default)]
pub(super) struct Interest {
    /// Whether the owner has a request to send.
    pub(super) has_request: bool,
    /// Whether a response is outstanding, so that a silent node counts as a failure.
    pub(super) awaits_response: bool,
}

/// The next event on a stream.
pub(super) enum Step {
    /// A frame from the server.
    Frame(v1::ConsumeResponse),
    /// The stream can take a request. The owner must send one, even if it is empty, because the request may
    /// have to carry a memory grant.
    Writable(Permit),
    /// The server has ended the stream in response to a close.
    Closed,
    /// The stream broke. Unless the consumer has ended, `StreamCore` reconnects.
    Broken,
}

impl AttachedStream {
    /// Makes one attempt to attach, on the queue's leader or on a node that forwards to it.
    pub(super) async fn connect(
        options: &ConsumerBuilder,
        first: v1::ConsumeRequest,
    ) -> Result<Box<Self>, Failure> {
        options.shared.open_stream(&options.queue, |target| Self::open(options, target, first)).await
    }

    async fn open(
        options: &ConsumerBuilder,
        target: Target,
        first: v1::ConsumeRequest,
    ) -> Result<Box<Self>, Failure> {
        let failure = |status| Failure::from_status(&status);
        let (frames, outgoing) = frames_from(first);
        let requests = Request::new(outgoing.boxed());
        let call =
            unbuffered::streaming(target.channel.clone(), CONSUME_PATH, requests, target.decode_bytes_max);
        let mut responses: Streaming<v1::ConsumeResponse> = call.await.map_err(failure)?.into_inner();
        let first = responses.message().await.map_err(failure)?;
        let first = first.ok_or_else(|| Failure::stream_ended(&target.address))?;
        let Some(attached) = &first.attached else {
            return Err(Failure::broken_protocol(&target.address, "the first frame is not `attached`"));
        };
        let stall_timeout = options.shared.stall_timeout();
        let leader_probe = LeaderProbe::new(&options.shared.router, &options.queue, &target).into_owned();
        Ok(Box::new(Self {
            target,
            frames,
            grants: options.memory.clone().map(|memory| Grants::new(memory, attached.grants)),
            queue_uid: attached.queue_uid,
            responses,
            first: Some(first),
            is_close_sent: false,
            stall: Stall::new(stall_timeout),
            stall_timeout,
            leader_probe: Mutex::new(leader_probe),
        }))
    }

    /// Waits for the next frame, or for room to send a request. Returns `Err` if the stream breaks or stalls.
    /// Cancel safe.
    pub(super) async fn next(&mut self, interest: Interest) -> Result<Step, Failure> {
        let awaits_response = interest.awaits_response || self.is_close_sent;
        let leader_probe = self.leader_probe.get_mut();
        let address = &self.target.address;
        self.stall.set_waiting(awaits_response);
        leader_probe.set_waiting(awaits_response);
        let mut frame = loop {
            if let Some(first) = self.first.take() {
                break first;
            }
            let has_request = interest.has_request || self.grants.as_ref().is_some_and(Grants::has_request);
            let room = async { self.frames.clone().reserve_owned().await };
            tokio::select! {
                biased;
                response = self.responses.message() => match response {
                    Ok(Some(frame)) => break frame,
                    Ok(None) if self.is_close_sent => return Ok(Step::Closed),
                    Ok(None) => return Err(Failure::stream_ended(address)),
                    Err(status) => return Err(Failure::from_status(&status)),
                },
                () = self.stall.elapsed(), if awaits_response => {
                    return Err(Failure::stalled(address, self.stall_timeout));
                }
                () = leader_probe.leader_changed(), if awaits_response => {
                    return Err(Failure::leader_changed(address));
                }
                // Reserving fails if the call has ended. The response stream then carries the error.
                Ok(permit) = room, if has_request && !self.is_close_sent => return Ok(Step::Writable(permit)),
                Some(()) = OptionFuture::from(self.grants.as_mut().map(Grants::work)) => {}
            }
        };
        self.stall.progress();
        leader_probe.progress();
        if let Some(grants) = &mut self.grants {
            grants.count(&mut frame);
        }
        Ok(Step::Frame(frame))
    }

    pub(super) fn send(&mut self, permit: Permit, mut request: v1::ConsumeRequest) {
        self.is_close_sent |= request.close;
        request.grant = self.grants.as_mut().and_then(Grants::take_request);
        permit.send(request);
    }
}
