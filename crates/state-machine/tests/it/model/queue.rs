//! The naive queue: a list of messages, a list of consumers, and everything else looked up by walking them.
//!
//! Written from the contract, not from the machine; shares no code with it.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use bytes::Bytes;
use phalanx_state_machine::books::EndReason;
use phalanx_state_machine::command::{Backoff, PutQueue, QueueSettings};
use phalanx_state_machine::ids::{Id128, Sequence, Token};
use phalanx_state_machine::reply::{Delivery, LeaveReason, Payload, Reply, ReturnReason, SettleResult};

use super::presence::Wait;
use super::trials::Trial;

/// `Err` names the broken promise.
pub type Check<T = ()> = Result<T, String>;

macro_rules! ensure {
    ($holds:expr, $($text:tt)*) => {
        if !$holds {
            return Err(format!($($text)*));
        }
    };
}
pub(super) use ensure;

#[derive(Clone, Debug, PartialEq)]
pub enum MessageState {
    Ready,
    Delayed {
        until_ms: u64,
    },
    Leased(Lease),
    /// No consumer gets it.
    Parked,
    /// On its way to another queue. The machine chooses the number: 0 until the model has asked for it.
    Leaving {
        to: u64,
        number: u64,
    },
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Lease {
    pub token: Token,
    pub holder: Id128,
    pub deadline_ms: u64,
    pub delivered_ms: u64,
    /// Length of the lease, without extensions.
    pub granted_ms: u64,
    /// The message is not delivered again.
    pub auto_ack: bool,
    /// The message may have crashed an earlier consumer.
    pub suspect: bool,
    /// Its ack waits for the earlier messages of its group.
    pub ack_waits: bool,
    /// Its end makes no dead letter.
    pub dead_letter_at_receive: bool,
}

/// In a fair queue: the tenant of a message, and its round.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct FairShare {
    pub tenant: Option<u8>,
    /// 0: the message cannot be delivered now.
    pub round: u64,
}

#[derive(Clone, Debug)]
pub struct Message {
    pub sequence: Sequence,
    pub group: Bytes,
    pub payload: Bytes,
    pub enqueued_ms: u64,
    /// Deliveries that were attempts, or may have been.
    pub attempts: u32,
    /// A release has said that it was seen.
    pub seen: bool,
    /// Of these, deliveries that do not count yet.
    pub unproven: u32,
    /// How often its consumer was lost since one settled it, up to 3.
    pub suspicion: u32,
    pub reason: Option<ReturnReason>,
    pub state: MessageState,
    /// It was delayed when it was sent, and later messages of its group may overtake it.
    pub overtaken: bool,
    /// When it expires, unless it is leased then.
    pub expires_ms: Option<u64>,
    pub priority: u32,
    pub share: Option<FairShare>,
    /// When a lease of it last expired.
    pub returned_ms: u64,
    /// The lease whose end has returned it then. The leases of a lost consumer end together, and last.
    pub returned_by: Token,
    pub past_attempts: Vec<PastAttempt>,
}

/// A past attempt: the consumer, from when to when, and why it ended.
pub type PastAttempt = (Id128, u64, u64, ReturnReason);

impl Message {
    /// Whether its next delivery is no redelivery.
    pub fn is_new(&self) -> bool {
        self.attempts == 0 && !self.seen
    }

    /// Of the messages that can be delivered, the one with the lowest rank is next.
    pub fn rank(&self) -> (Reverse<u32>, u64, Sequence) {
        (Reverse(self.priority), self.share.map_or(0, |turn| turn.round), self.sequence)
    }

    /// Whether it must not be delivered any more.
    pub fn has_expired(&self, now_ms: u64) -> bool {
        self.lease().is_none() && self.expires_ms.is_some_and(|expires_ms| expires_ms <= now_ms)
    }

    /// Whether it is leased, or on its way to another queue.
    pub fn is_unavailable(&self) -> bool {
        matches!(self.state, MessageState::Leased(_) | MessageState::Leaving { .. })
    }

    /// Notes a past attempt when the message returns.
    pub fn record_attempt(&mut self, now_ms: u64, reason: ReturnReason) {
        self.reason = Some(reason);
        let counts = !matches!(reason, ReturnReason::GroupReturned | ReturnReason::ConsumerClosed);
        let Some(lease) = self.lease().filter(|_| counts) else { return };
        let ended_ms = now_ms.min(lease.deadline_ms);
        self.past_attempts.push((lease.holder, lease.delivered_ms, ended_ms, reason));
        if self.past_attempts.len() > 16 {
            self.past_attempts.remove(0);
        }
    }

    /// It cannot be delivered for now.
    pub fn pause(&mut self) {
        self.share = self.share.map(|turn| FairShare { round: 0, ..turn });
    }

    pub fn park(&mut self) {
        (self.state, self.expires_ms) = (MessageState::Parked, None);
        self.pause();
    }

    pub fn lease(&self) -> Option<&Lease> {
        match &self.state {
            MessageState::Leased(lease) => Some(lease),
            _ => None,
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Stream {
    Attached,
    /// Lost without a goodbye: the leases wait for the consumer until then.
    Broken {
        until_ms: u64,
    },
    /// Closed, given up, or never there: settle results are remembered at least until then.
    None {
        until_ms: u64,
    },
}

#[derive(Clone, Debug)]
pub struct Consumer {
    pub id: Id128,
    pub name: String,
    pub stream: Stream,
    pub incarnation: u64,
    pub window_messages: u32,
    pub window_bytes: u64,
    pub lease_ms: u64,
    /// On a `single_active` queue the highest one is active; of several, the one that came first.
    pub priority: i64,
    pub joined: u64,
    pub retired: bool,
    pub auto_ack: bool,
    pub exclusive: bool,
    pub keep_leases: bool,
    /// Its priority on queues that are not `single_active`.
    pub precedence: i64,
    pub trial: Option<Trial>,
    pub wait: Option<Wait>,
    /// The last token that it had when it lost one.
    pub lost_through: Token,
    /// Its last delivery; `None`: the machine may have forgotten it.
    pub last_token: Option<Token>,
    /// Settle results of its tokens, in order.
    pub settle_results: Vec<(Token, SettleResult)>,
    /// Settle results that need not be remembered: tokens of purged messages, or after the resume time.
    pub uncertain_results: Vec<(Token, SettleResult)>,
}

#[derive(Clone, Debug)]
pub struct Producer {
    pub id: Id128,
    pub active_ms: u64,
    /// Replies to its sends, from producer sequence 1.
    pub results: Vec<Reply>,
}

#[derive(Clone, Debug)]
pub struct Original {
    pub id: Id128,
    pub sequence: Sequence,
    pub until_ms: u64,
}

#[derive(Clone, Debug)]
pub struct SendRequest {
    pub id: Id128,
    pub until_ms: u64,
    pub reply: Reply,
}

#[derive(Clone, Debug)]
pub struct ReceiveRequest {
    pub id: Id128,
    pub consumer: Id128,
    pub until_ms: u64,
    pub tokens: Vec<Token>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct Totals {
    pub sent: u64,
    pub acked: u64,
    pub delivered: u64,
    pub redelivered: u64,
    pub expired: u64,
    pub dead: u64,
    pub dropped: u64,
}

#[derive(Clone, Debug)]
pub struct Queue {
    pub uid: u64,
    pub version: u64,
    pub settings: QueueSettings,
    pub messages: Vec<Message>,
    pub consumers: Vec<Consumer>,
    pub producers: Vec<Producer>,
    pub originals: Vec<Original>,
    pub sends: Vec<SendRequest>,
    pub receives: Vec<ReceiveRequest>,
    pub next_sequence: Sequence,
    pub next_token: Token,
    pub totals: Totals,
    pub ends: Vec<Option<EndReason>>,
    /// With `priority_burst`: the messages that have left since the oldest one had its turn.
    pub priority_turn: u64,
    /// The last message that came from each source queue, by its number there.
    pub inboxes: BTreeMap<u64, u64>,
    /// The highest number that the outbox has given.
    pub last_outbox_number: u64,
    /// By priority: the last round that a message was delivered of.
    pub reached: BTreeMap<u32, u64>,
    /// Streams that have begun.
    pub streams: u64,
    /// Messages that a consumer may have in flight with a suspect among them; 0 as 1.
    pub slow_start: usize,
    /// The feature level.
    pub level: u32,
    /// The memory for each kind of ids that the entry names.
    pub memory_bytes_max: u64,
}

/// The settings with the documented defaults filled in.
fn with_defaults(settings: &QueueSettings) -> QueueSettings {
    let or = |value, default| if value == 0 { default } else { value };
    QueueSettings {
        lease_ms: or(settings.lease_ms, 30_000),
        strict: settings.strict,
        length_max: or(settings.length_max, 10_000_000),
        bytes_max: or(settings.bytes_max, 8 << 30),
        dedup_window_ms: or(settings.dedup_window_ms, 300_000),
        resume_ms: or(settings.resume_ms, 10_000),
        body_bytes_max: or(settings.body_bytes_max, 1 << 20),
        delay_ms: settings.delay_ms,
        group_delay_skip: settings.group_delay_skip,
        ttl_ms: settings.ttl_ms,
        backoff: settings
            .backoff
            .map(|backoff| Backoff { delay_max_ms: or(backoff.delay_max_ms, 12 * 3_600_000), ..backoff }),
        max_deliveries: settings.max_deliveries,
        exhausted_block: settings.exhausted_block,
        count_all_deliveries: settings.count_all_deliveries,
        dead_letter_uid: settings.dead_letter_uid,
        dead_letter_on: settings.dead_letter_on,
        overflow: settings.overflow,
        priority_burst: settings.priority_burst,
        backoff_on_expiry: settings.backoff_on_expiry,
        shared_receives: settings.shared_receives,
        ready_max: settings.ready_max,
        ready_max_zero: settings.ready_max_zero,
        batch_by_group: settings.batch_by_group,
        single_active: settings.single_active,
        fair_by: settings.fair_by.clone(),
        ..QueueSettings::default()
    }
}

impl Queue {
    pub fn new(put: &PutQueue) -> Self {
        Self {
            uid: put.uid,
            version: put.version,
            settings: with_defaults(&put.settings),
            messages: Vec::new(),
            consumers: Vec::new(),
            producers: Vec::new(),
            originals: Vec::new(),
            sends: Vec::new(),
            receives: Vec::new(),
            next_sequence: 1,
            next_token: put.first_token.max(1),
            totals: Totals::default(),
            ends: Vec::new(),
            priority_turn: 0,
            inboxes: BTreeMap::new(),
            last_outbox_number: 0,
            reached: BTreeMap::new(),
            streams: 0,
            slow_start: 0,
            level: 0,
            memory_bytes_max: u64::MAX,
        }
    }

    pub fn put(&mut self, now_ms: u64, put: &PutQueue) {
        if put.version > self.version {
            self.version = put.version;
            let strict = self.settings.strict;
            self.settings = QueueSettings { strict, ..with_defaults(&put.settings) };
            for original in &mut self.originals {
                original.until_ms = original.until_ms.min(now_ms + self.settings.dedup_window_ms);
            }
        }
    }

    pub fn bytes(&self) -> u64 {
        self.messages.iter().map(|message| message.payload.len() as u64).sum()
    }

    pub fn leased_count(&self) -> u64 {
        self.messages.iter().filter(|message| message.lease().is_some()).count() as u64
    }

    pub fn consumer(&self, id: Id128) -> Option<&Consumer> {
        self.consumers.iter().find(|consumer| consumer.id == id)
    }

    /// The consumer. A new one is created, without a stream.
    pub fn consumer_mut(&mut self, id: Id128) -> &mut Consumer {
        let place = self.consumers.iter().position(|consumer| consumer.id == id).unwrap_or_else(|| {
            self.consumers.push(Consumer {
                id,
                name: String::new(),
                stream: Stream::None { until_ms: 0 },
                incarnation: 0,
                window_messages: 0,
                window_bytes: 0,
                lease_ms: 0,
                priority: 0,
                joined: 0,
                retired: false,
                auto_ack: false,
                exclusive: false,
                keep_leases: false,
                precedence: 0,
                trial: None,
                wait: None,
                lost_through: 0,
                last_token: Some(0),
                settle_results: Vec::new(),
                uncertain_results: Vec::new(),
            });
            self.consumers.len() - 1
        });
        &mut self.consumers[place]
    }

    /// The messages that a consumer has in flight, by token.
    pub fn in_flight(&self, consumer: Id128) -> Vec<(Token, &Message)> {
        let mut hand: Vec<_> = self
            .messages
            .iter()
            .filter_map(|message| {
                Some((message.lease().filter(|lease| lease.holder == consumer)?.token, message))
            })
            .collect();
        hand.sort_by_key(|(token, _)| *token);
        hand
    }

    pub fn find_token(&self, token: Token) -> Option<(usize, Lease)> {
        self.messages.iter().enumerate().find_map(|(place, message)| {
            Some((place, *message.lease().filter(|lease| lease.token == token)?))
        })
    }

    /// Whether a consumer's window has room for a message of that size; one message is always allowed.
    pub fn has_room(&self, consumer: &Consumer, payload_bytes: u64) -> bool {
        let hand = self.in_flight(consumer.id);
        let bytes: u64 = hand.iter().map(|(_, message)| message.payload.len() as u64).sum();
        consumer.stream == Stream::Attached
            && !consumer.retired
            && !self.is_held_back(consumer.id)
            && (hand.len() as u64) < u64::from(consumer.window_messages)
            && (hand.is_empty() || bytes + payload_bytes <= consumer.window_bytes)
    }

    /// Notes a delivery that the machine made, after checking everything in it.
    pub fn deliver(
        &mut self,
        now_ms: u64,
        to: Id128,
        (lease_ms, last): (u64, bool),
        delivery: &Delivery,
    ) -> Check {
        let given_ms = if lease_ms == 0 { self.settings.lease_ms } else { lease_ms };
        let token = self.next_token;
        ensure!(delivery.token == token, "token {} instead of {token}", delivery.token);
        let place = self.messages.iter().position(|message| message.sequence == delivery.sequence);
        let place =
            place.ok_or_else(|| format!("delivered sequence {} that is not there", delivery.sequence))?;
        self.begin_trial(now_ms, place, to);
        let message = &mut self.messages[place];
        let is_new = message.is_new();
        message.attempts += 1;
        let suspect = message.suspicion > 0;
        let lease = Lease {
            token,
            holder: to,
            delivered_ms: now_ms,
            deadline_ms: now_ms + given_ms,
            granted_ms: given_ms,
            auto_ack: last,
            suspect,
            ack_waits: false,
            dead_letter_at_receive: false,
        };
        message.state = MessageState::Leased(lease);
        same_delivery(message, &lease, delivery)?;
        let (turn, priority) = (message.share, message.priority);
        if let Some(turn) = turn {
            let reached = self.reached.entry(priority).or_default();
            *reached = turn.round.max(*reached);
        }
        self.close_round_gap(turn, priority, true);
        self.next_token += 1;
        self.advance_priority_turn(is_new);
        self.totals.delivered += 1;
        self.totals.redelivered += u64::from(!is_new);
        self.consumer_mut(to).last_token = Some(token);
        Ok(())
    }

    /// Ends a lease, and returns its message to its position.
    pub fn return_message(
        &mut self,
        now_ms: u64,
        token: Token,
        reason: ReturnReason,
        answer: SettleResult,
    ) -> Check {
        let (place, lease) = self.find_token(token).ok_or_else(|| format!("token {token} is not live"))?;
        let most = self.attempts_max();
        let awaits_receive = lease.dead_letter_at_receive && self.may_dead_letter(&self.messages[place]);
        let (strict, blocks) = (self.settings.strict, self.settings.exhausted_block);
        if lease.auto_ack && answer == SettleResult::LeaseOver {
            self.messages.remove(place);
            self.totals.acked += 1;
            self.consumer_mut(lease.holder).settle_results.push((token, SettleResult::LeaseOver));
            self.finish_acks();
            return Ok(());
        }
        if matches!(reason, ReturnReason::ConsumerLost | ReturnReason::Expired)
            && !self.settings.count_all_deliveries
        {
            self.note_loss(token, lease.holder, reason);
        }
        let message = &mut self.messages[place];
        message.record_attempt(now_ms, reason);
        message.state = MessageState::Ready;
        if reason == ReturnReason::Nacked {
            message.clear_suspicion();
        }
        if matches!(reason, ReturnReason::GroupReturned | ReturnReason::ConsumerClosed) {
            message.attempts -= 1; // not counted
        } else if message.proven() >= most && !awaits_receive {
            let grouped = strict || !message.group.is_empty();
            let stays = grouped && blocks && !message.overtaken;
            message.park();
            message.overtaken |= grouped && !blocks;
            if !stays {
                self.move_to_outbox(place, LeaveReason::MaxDeliveries);
            }
        }
        self.consumer_mut(lease.holder).settle_results.push((token, answer));
        self.finish_acks();
        Ok(())
    }

    /// When something is due.
    pub fn due_ms(&self) -> Option<u64> {
        let messages = self.messages.iter().filter_map(|message| match &message.state {
            MessageState::Ready | MessageState::Parked | MessageState::Leaving { .. } => None,
            MessageState::Delayed { until_ms } => Some(*until_ms),
            MessageState::Leased(lease) => Some(lease.deadline_ms),
        });
        let holders = self.consumers.iter().filter_map(|consumer| match consumer.stream {
            Stream::Broken { until_ms } if !self.in_flight(consumer.id).is_empty() => Some(until_ms),
            _ => None,
        });
        let waiting = self.messages.iter().filter(|message| message.lease().is_none());
        let runs = |expires_ms: &u64| self.expiry_clock_ms(*expires_ms) == *expires_ms;
        let expiries = waiting.filter_map(|message| message.expires_ms).filter(runs);
        let other = expiries.chain(self.trial_due_ms()).chain(self.waits().map(|wait| wait.until_ms));
        messages.chain(holders).chain(other).min()
    }
}

/// Checks a delivery against the message and its lease.
pub fn same_delivery(message: &Message, lease: &Lease, delivery: &Delivery) -> Check {
    let got = (delivery.token, delivery.sequence, delivery.attempt, delivery.deadline_ms);
    let expected = (lease.token, message.sequence, message.attempts, lease.deadline_ms);
    ensure!(got == expected, "(token, sequence, attempt, deadline) is {got:?} instead of {expected:?}");
    ensure!(delivery.enqueued_ms == message.enqueued_ms, "another enqueue time: {delivery:?}");
    ensure!(
        delivery.redelivery == message.reason,
        "why: {:?}, not {:?}",
        delivery.redelivery,
        message.reason
    );
    ensure!(delivery.expires_ms == message.expires_ms.unwrap_or(0), "another expiry: {delivery:?}");
    ensure!(delivery.group == message.group, "another group: {delivery:?}");
    match &delivery.payload {
        Payload::Resident(payload) => ensure!(*payload == message.payload, "another payload: {delivery:?}"),
        Payload::Spilled(bytes) => {
            ensure!(*bytes as usize == message.payload.len(), "another payload size: {delivery:?}");
        }
    }
    Ok(())
}
