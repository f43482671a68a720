//! A queue browser: a link that gets copies of the waiting messages, highest priority first. Messages that
//! arrive meanwhile follow in a later pass.

use std::collections::VecDeque;
use std::ops::Range;
use std::time::Duration;

use bytes::Bytes;
use phalanx_amqp10_wire::{Attach, DeliveryState, SendError, SenderSettleMode};
use phalanx_client::{AccessAction, MessageState, Peek, PeekPage, Peeked, unix_ms};
use phalanx_gateway_amqp10_kit::browse::{Priorities, priority_bands};
use phalanx_gateway_amqp10_kit::connection::{Link, LinkEvent};
use phalanx_gateway_amqp10_kit::delivery::{check_blocked, check_refusal};
use phalanx_gateway_amqp10_kit::service_bus_jms::BusForm;
use tokio::sync::Notify;
use tokio::time::{sleep, timeout};

use super::source_error;
use crate::message::{DeliveryForm, History};
use crate::terminus::SourceQueue;
use crate::{Condition, Error, Scope, transactions};

const PAGE_MESSAGES_MAX: u32 = 1_000;
/// How often a link at the end of its queue looks for new messages.
const POLL_INTERVAL: Duration = Duration::from_millis(500);

struct Browser<'a> {
    scope: &'a Scope,
    queue: &'a SourceQueue,
    form: DeliveryForm,
    /// Replaces `form` for a client of Service Bus.
    bus_form: Option<Box<dyn BusForm>>,
    /// The sequences of the current round.
    round: Range<u64>,
    /// A filter for each priority that this round has not finished.
    bands: VecDeque<String>,
    /// Whether this round has yet to look for negative priorities.
    lacks_negative_bands: bool,
    /// The position in the first band.
    next_sequence: u64,
    /// The pauses for a full connection since the last transfer.
    blocked_for: Duration,
}

pub(super) async fn serve(
    scope: &Scope,
    link: &mut Link,
    reply: Attach,
    queue: &SourceQueue,
) -> Result<(), Error> {
    let info = Box::pin(scope.own_client().admin().queue_info(&queue.name)).await?;
    let mut form = DeliveryForm::new(scope, queue);
    form.load_ids(scope, info.queue.uid).await?;
    let bus_form = match &queue.entity {
        Some(entity) => Some(entity.form().await?),
        None => None,
    };
    let mut browser = Browser {
        scope,
        queue,
        form,
        bus_form,
        round: 0..0,
        bands: VecDeque::new(),
        lacks_negative_bands: false,
        next_sequence: 0,
        blocked_for: Duration::ZERO,
    };
    // A caller that may not peek is refused at the attach.
    browser.end_sequence().await?;
    link.accept(reply);
    let flow = Notify::new();
    tokio::select! {
        biased;
        () = answer_events(scope, link, &flow) => Ok(()),
        result = browser.run(link, &flow) => result,
    }
}

/// The outcome of a copy changes nothing.
pub(super) async fn answer_events(scope: &Scope, link: &Link, flow: &Notify) {
    let mut events = Vec::new();
    while link.next_events(&mut events).await {
        for event in events.drain(..) {
            let LinkEvent::Disposition(disposition) = event else {
                flow.notify_one();
                continue;
            };
            let (txn_id, outcome) = disposition.transaction_and_outcome();
            if let Some(txn_id) = txn_id {
                // A commit expects to hear of every frame that names it.
                let _ = transactions::enlist(scope, txn_id, Vec::new());
            }
            link.settle(disposition.delivery, outcome.cloned().unwrap_or(DeliveryState::Released));
        }
    }
}

impl Browser<'_> {
    async fn run(&mut self, link: &Link, flow: &Notify) -> Result<(), Error> {
        loop {
            // A drain that comes during a pass must see what was sent before it.
            let is_draining = link.is_draining();
            if link.credit() > 0 {
                match self.pass(link).await {
                    Err(error) if error.is_transient() => {
                        sleep(POLL_INTERVAL).await;
                        continue;
                    }
                    passed => passed?,
                }
            }
            if is_draining {
                link.finish_drain();
            }
            if link.credit() == 0 {
                flow.notified().await;
            } else {
                let _ = timeout(POLL_INTERVAL, flow.notified()).await;
            }
        }
    }

    /// Sends until the credit or the queue is at its end.
    async fn pass(&mut self, link: &Link) -> Result<(), Error> {
        let end_sequence = self.end_sequence().await?;
        while link.credit() > 0 {
            if let Some(filter) = self.bands.front().cloned() {
                self.send_band(link, &filter).await?;
                if self.next_sequence < self.round.end {
                    break;
                }
                self.bands.pop_front();
            } else if self.lacks_negative_bands {
                self.bands = Box::pin(self.bands_from(self.round.start, Priorities::Negative)).await?.into();
                self.lacks_negative_bands = false;
            } else if self.round.end < end_sequence {
                self.bands = Box::pin(self.bands_from(self.round.end, Priorities::FromZero)).await?.into();
                self.lacks_negative_bands = true;
                self.round = self.round.end..end_sequence;
            } else {
                break;
            }
            self.next_sequence = self.round.start;
        }
        Ok(())
    }

    async fn bands_from(&self, sequence: u64, part: Priorities) -> Result<Vec<String>, Error> {
        let admin = self.scope.own_client().admin();
        let info = admin.extended().queue_info(&self.queue.name).await.map_err(source_error)?;
        priority_bands(&admin, &info, &self.queue.selector, sequence, part).await.map_err(source_error)
    }

    async fn send_band(&mut self, link: &Link, filter: &str) -> Result<(), Error> {
        let end_sequence = self.round.end;
        let mut page_bytes = 0;
        while self.next_sequence < end_sequence && link.credit() > 0 {
            link.writable().await;
            let mut memory = self.scope.state.memory.reserve(page_bytes).await;
            let peek = Peek {
                from_sequence: self.next_sequence,
                max_messages: link.credit().clamp(1, PAGE_MESSAGES_MAX),
                filter: filter.to_owned(),
                state: Some(MessageState::Ready),
                ..Peek::default()
            };
            let page = self.peek(peek).await?;
            page_bytes = page.messages.iter().map(|peeked| peeked.message.size()).sum();
            if !memory.try_grow_to(page_bytes) {
                // The page is read again when there is memory for it.
                continue;
            }
            let is_settled = link.attach().snd_settle_mode == SenderSettleMode::Settled;
            for peeked in page.messages.iter().filter(|peeked| peeked.sequence < end_sequence) {
                let tag = Bytes::copy_from_slice(&peeked.sequence.to_be_bytes());
                match link.transfer(tag, self.encode(peeked), is_settled) {
                    Ok(()) => self.blocked_for = Duration::ZERO,
                    Err(SendError::Full) => {
                        self.blocked_for += POLL_INTERVAL;
                        check_blocked(self.blocked_for)?;
                        return Err(Error::new(Condition::ServerBusy, "Too many deliveries are unsettled."));
                    }
                    Err(refusal) => return check_refusal(refusal),
                }
                self.scope.state.metrics.delivered.inc();
                self.next_sequence = peeked.sequence + 1;
            }
            // Also past messages that do not match, so that the next pass does not read them again.
            self.next_sequence = page.next_sequence.unwrap_or(end_sequence).max(self.next_sequence);
        }
        Ok(())
    }

    /// The sequence behind the newest message.
    async fn end_sequence(&self) -> Result<u64, Error> {
        let peek = Peek { max_messages: 1, newest_first: true, body_bytes_max: Some(0), ..Peek::default() };
        let page = self.peek(peek).await?;
        let newest = page.messages.first().map(|peeked| peeked.sequence).or(page.next_sequence);
        Ok(newest.map_or(0, |sequence| sequence + 1))
    }

    async fn peek(&self, peek: Peek) -> Result<PeekPage, Error> {
        let client = self.queue.client(self.scope, AccessAction::Browse);
        Box::pin(client.admin().peek(&self.queue.name, peek)).await.map_err(source_error)
    }

    fn encode(&self, peeked: &Peeked) -> Bytes {
        if let Some(form) = &self.bus_form {
            return form.browsed(peeked);
        }
        let history = History {
            sequence: peeked.sequence,
            enqueued_ms: unix_ms(peeked.enqueued),
            failed_attempts: peeked.attempts,
            returned: peeked.returned,
        };
        self.form.encode(&peeked.message, &history)
    }
}
