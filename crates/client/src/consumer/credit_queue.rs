//! Credit-based delivery from one queue or part, across reconnects and leader changes.
//!
//! Invariant: the application sees tokens in increasing order. The last token therefore tells a new stream
//! which leases to redeliver, and any later delivery from a broken stream can be discarded.

use std::collections::BTreeSet;
use std::sync::Arc;

use phalanx_proto::v1;

use super::connect::{Interest, Permit, Step};
use super::credit::CreditState;
use super::stream_core::{Reconnect, StreamCore};
use super::token_settles::TokenSettles;
use super::{ConsumerBuilder, EncodedDelivery, StreamEvent};
use crate::error::Error;
use crate::id::Id;
use crate::parts::Pace;
use crate::settle::{Action, SettleItem};

/// The implementation of [`EncodedStream`](super::EncodedStream) for one queue or part. The methods are
/// documented there.
pub(super) struct QueueStream {
    pub(super) core: StreamCore,
    pub(super) settles: TokenSettles,
    credit: CreditState,
    supports_credit: bool,
    /// The deliveries of the last frame that have not been handed to the application yet.
    buffered: Vec<EncodedDelivery>,
    /// The tokens to release: deliveries that exceeded the credit and, to preserve the order, all later ones.
    surplus: BTreeSet<u64>,
    /// Whether a stop is in progress, so that all deliveries in transit are surplus.
    is_stopping: bool,
    /// The token of the last delivery that was handed to the application or released.
    last_token: u64,
    is_window_changed: bool,
    must_extend: bool,
    is_closing: bool,
    retirement: Option<Retirement>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Retirement {
    Wanted,
    Sent,
}

/// The initial settings of a consumer's streams.
#[derive(Clone, Copy)]
pub(super) struct StreamMode {
    pub(super) reconnect: Reconnect,
    pub(super) first_credit: u32,
    /// Whether the nodes support credit. Below feature level 9 they do not, and the window emulates it.
    pub(super) supports_credit: bool,
}

impl QueueStream {
    pub(super) async fn open(
        options: ConsumerBuilder,
        consumer_id: Id,
        mode: StreamMode,
    ) -> Result<Self, Error> {
        let StreamMode { reconnect, first_credit, supports_credit } = mode;
        let mut credit = CreditState::default();
        credit.set(first_credit);
        let first = credit.to_send(false).inspect(|first| credit.sent(*first)).filter(|_| supports_credit);
        let core = StreamCore::open(options, consumer_id, reconnect, first, |attach| {
            attach.with_credit = supports_credit
        });
        Ok(Self {
            core: core.await?,
            settles: TokenSettles::default(),
            credit,
            supports_credit,
            buffered: Vec::new(),
            surplus: BTreeSet::new(),
            is_stopping: false,
            last_token: 0,
            is_window_changed: false,
            must_extend: false,
            is_closing: false,
            retirement: None,
        })
    }

    pub(super) fn wait_for_messages(&self, pace: Pace) -> impl Future<Output = Pace> + Send + use<> {
        let StreamCore { options, consumer_id, .. } = &self.core;
        Arc::clone(&options.shared).wait_for_messages(options.queue.clone(), *consumer_id, pace)
    }

    pub(super) fn set_credit(&mut self, messages: u32) {
        self.credit.set(messages);
    }

    pub(super) fn drain(&mut self) {
        self.credit.drain();
    }

    pub(super) fn set_window(&mut self, window: v1::Window) {
        Arc::make_mut(&mut self.core.options).window = window;
        self.is_window_changed = true;
    }

    pub(super) fn set_lease(&mut self, lease_ms: u64) {
        Arc::make_mut(&mut self.core.options).lease_ms = lease_ms;
        self.core.restart();
        self.restart();
    }

    pub(super) fn extend_leases(&mut self) {
        self.must_extend = self.last_token > 0;
    }

    pub(super) fn stop(&mut self) {
        self.credit.set(0);
        self.mark_buffered_as_surplus();
        self.is_stopping |= self.credit.is_flowing() || self.core.lacks_memory();
    }

    pub(super) fn retire(&mut self) {
        self.retirement.get_or_insert(Retirement::Wanted);
    }

    pub(super) fn mark_surplus(&mut self, token: u64) {
        self.surplus.insert(token);
        self.is_stopping = true;
    }

    pub(super) fn rewind(&mut self, first_token: u64, last_token: u64) -> bool {
        // Do not rewind during a stop: a later delivery that is being released would be redelivered too, and
        // then lose its lease.
        let is_possible = self.core.stream().is_none() && !self.is_stopping && self.last_token == last_token;
        if is_possible {
            self.last_token = first_token.saturating_sub(1);
            self.must_extend &= self.last_token > 0;
        }
        is_possible
    }

    pub(super) fn is_settled(&self) -> bool {
        !self.is_stopping && self.settles.is_empty() && self.retirement != Some(Retirement::Wanted)
    }

    pub(super) async fn next(&mut self) -> Result<StreamEvent, Error> {
        loop {
            let count = self.credit.take(self.buffered.len());
            if count > 0 {
                self.last_token = self.buffered[count - 1].token();
                let rest = self.buffered.split_off(count);
                return Ok(StreamEvent::Deliveries(std::mem::replace(&mut self.buffered, rest)));
            }
            if self.credit.finish_drain() {
                return Ok(StreamEvent::Drained);
            }
            self.mark_buffered_as_surplus();
            if let Some(event) = self.step().await? {
                return Ok(event);
            }
        }
    }

    pub(super) async fn detach(&mut self) -> Result<(), Error> {
        self.is_closing = true;
        while self.is_closing {
            self.buffered.clear();
            self.step().await?;
        }
        Ok(())
    }

    fn mark_buffered_as_surplus(&mut self) {
        std::mem::take(&mut self.buffered).iter().for_each(|delivery| self.mark_surplus(delivery.token()));
    }

    /// Writes or reads one frame, and returns the event for the application, if any. Cancel safe.
    async fn step(&mut self) -> Result<Option<StreamEvent>, Error> {
        let was_settled = self.is_settled();
        self.continue_stop();
        if was_settled || !self.is_settled() {
            let has_change = self.is_window_changed || self.must_extend || self.credit_to_send().is_some();
            let awaits_drained = self.credit.awaits_drained() && !self.core.lacks_memory();
            let interest = Interest {
                has_request: has_change || self.settles.has_unsent() || self.is_closing || self.may_retire(),
                awaits_response: awaits_drained || self.settles.awaits_response(),
            };
            let queue_uid = self.core.queue_uid;
            let resume = |attach: &mut v1::ConsumerAttach| {
                attach.queue_uid = queue_uid;
                attach.retired = self.retirement == Some(Retirement::Sent);
                attach.with_credit = self.supports_credit;
                attach.received_up_to = if self.supports_credit { self.last_token } else { 0 };
            };
            match self.core.next(interest, resume).await? {
                Step::Writable(permit) => self.send(permit),
                Step::Closed => self.is_closing = false,
                Step::Broken => {
                    self.restart();
                    return Ok((!self.core.has_ended()).then_some(StreamEvent::Interrupted));
                }
                Step::Frame(frame) => {
                    let ended = self.read(frame);
                    if !ended.is_empty() {
                        return Ok(Some(StreamEvent::LeasesEnded(ended)));
                    }
                }
            }
        }
        Ok((!was_settled && self.is_settled()).then_some(StreamEvent::Settled))
    }

    /// Advances a stop in progress, and releases the surplus deliveries once all have arrived.
    fn continue_stop(&mut self) {
        if !self.is_stopping {
            return;
        }
        if let Some(grants) = self.core.stream().and_then(|stream| stream.grants.as_mut()) {
            grants.release_waiting();
        }
        // Release only once nothing is in transit. Otherwise a later delivery of the same group could
        // overtake the released messages.
        if !self.credit.is_flowing() {
            self.is_stopping = false;
            // Release in reverse order, because returning a message also ends the later leases of its group.
            while let Some(token) = self.surplus.pop_last() {
                self.last_token = self.last_token.max(token);
                self.settles.push(SettleItem::release(token));
            }
        }
    }

    /// Whether the retirement can be sent. The messages that this consumer returns must be back in the queue
    /// before the next consumer takes over.
    fn may_retire(&self) -> bool {
        self.retirement == Some(Retirement::Wanted) && !self.is_stopping && self.settles.is_empty()
    }

    /// The credit update to send, if any. A drain is held back while memory is short, because it would be
    /// incomplete again.
    fn credit_to_send(&self) -> Option<v1::Credit> {
        self.credit.to_send(self.is_stopping).filter(|credit| !(credit.drain && self.core.lacks_memory()))
    }

    fn send(&mut self, permit: Permit) {
        let mut request =
            v1::ConsumeRequest { credit: self.credit_to_send(), ..v1::ConsumeRequest::default() };
        if self.may_retire() {
            request.retire = true;
            self.retirement = Some(Retirement::Sent);
            // The response to this empty settle confirms the retirement.
            self.settles.push_frame();
        }
        // Send a stop before the settles, so that the messages they return are not redelivered here. Send new
        // credit after the settles, so that the messages they return are delivered first.
        if !(self.is_stopping && request.credit.is_some()) {
            request.settle = self.settles.next_frame();
            request.credit = request.credit.filter(|_| !self.settles.has_unsent() && !self.is_closing);
        }
        if request.settle.is_empty() && std::mem::take(&mut self.must_extend) {
            let extension = Action::Extend { lease_ms: 0 }.into_wire(Vec::new());
            request.settle.push(v1::SettleItem { up_to: self.last_token, ..extension });
        }
        request.window = std::mem::take(&mut self.is_window_changed).then_some(self.core.options.window);
        if let Some(credit) = request.credit {
            self.credit.sent(credit);
        }
        if !self.supports_credit {
            self.emulate_credit(&mut request);
        }
        request.close = self.is_closing && !self.settles.has_unsent();
        self.core.send(permit, request);
    }

    /// Emulates credit for older nodes by opening or closing the window. The response to the next settle
    /// takes the place of the response to a drain.
    fn emulate_credit(&mut self, request: &mut v1::ConsumeRequest) {
        if request.credit.is_some() || request.window.is_some() {
            let window = self.core.options.window;
            request.window =
                Some(if self.credit.is_open() { window } else { v1::Window { messages: 0, ..window } });
        }
        if request.credit.take().is_some_and(|credit| credit.drain) {
            self.settles.push_frame();
        }
    }

    /// Applies a frame from the server. Returns the tokens of the application's deliveries whose leases have
    /// ended.
    fn read(&mut self, mut frame: v1::ConsumeResponse) -> Vec<u64> {
        let uids = [self.core.queue_uid, frame.attached.as_ref().map_or(0, |attached| attached.queue_uid)];
        if uids[0] != uids[1] && !uids.contains(&0) {
            self.core.end(Error::QueueGone { message: "it was created again".into() });
            return Vec::new();
        }
        self.settles.apply_outcomes(&frame.settled);
        frame.drained |= !self.supports_credit && self.credit.awaits_drained() && self.settles.is_empty();
        self.credit.received(&frame);
        let ended: BTreeSet<u64> = frame.ended.iter().map(|ended| ended.token).collect();
        self.buffered.reserve(frame.deliveries.len());
        let is_new = |one: &v1::Delivery| one.token > self.last_token && !ended.contains(&one.token);
        let new = frame.deliveries.into_iter().filter(is_new);
        self.buffered.extend(self.core.filter_intact(new, |nack| self.settles.push(nack)));
        if self.is_stopping {
            self.mark_buffered_as_surplus();
        }
        ended.range(..=self.last_token).copied().collect()
    }

    fn restart(&mut self) {
        self.buffered.clear();
        self.surplus.retain(|token| *token <= self.last_token);
        self.credit.restart();
        self.settles.restart();
    }
}
