//! Builds small histories for the tests of the rules.

use crate::history::{
    Action, Bounds, DeliveryRecord, Event, EventKind, History, LeaseEnd, OpId, Outcome, ReceivedMessage,
    Replica, SendKey, SendResult, SentMessage, SettleResult, SingleClientEvent,
};

/// Simulated time between two events, µs.
const STEP_US: u64 = 10_000;

/// Builds a history. Events are 10 ms apart, unless a test lets more time pass.
#[derive(Clone, Default)]
pub struct HistoryBuilder {
    history: History,
    now_us: u64,
    op: OpId,
    queue: u64,
}

impl HistoryBuilder {
    pub fn new() -> Self {
        Self::for_queue(1)
    }

    /// All sends, deliveries and settles are those of `queue`.
    pub fn for_queue(queue: u64) -> Self {
        let mut story = Self { queue, ..Self::default() };
        story.history.bounds = Bounds { resume_ms: 2_000, transit_ms: 100, lateness_ms: 0 };
        story
    }

    pub fn add(&mut self, what: EventKind) -> &mut Self {
        self.now_us += STEP_US;
        self.history.events.push(Event { at_us: self.now_us, kind: what });
        self
    }

    pub fn allow_lateness_ms(&mut self, ms: u64) -> &mut Self {
        self.history.bounds.lateness_ms = ms;
        self
    }

    pub fn pass_ms(&mut self, ms: u64) -> &mut Self {
        self.now_us += ms * 1_000;
        self
    }

    pub fn begin(&mut self, what: impl FnOnce(OpId) -> EventKind) -> OpId {
        self.op += 1;
        let op = self.op;
        self.add(what(op));
        op
    }

    /// A send of one message that is confirmed at `sequence`.
    pub fn sent(&mut self, identity: SendKey, sending: SentMessage, sequence: u64) -> &mut Self {
        let queue = self.queue;
        let op = self.begin(|op| EventKind::Send { op, queue, identity, messages: vec![sending] });
        let end = Outcome::Known(vec![SendResult { sequence, duplicate: false }]);
        self.add(EventKind::SendEnd { op, end })
    }

    /// A message without a group, from a producer of its own.
    pub fn ungrouped(&mut self, message: u64, sequence: u64) -> &mut Self {
        self.sent(SendKey::Stream { producer: message, position: 0 }, sending(message), sequence)
    }

    /// A message of group 7.
    pub fn grouped(&mut self, message: u64, sequence: u64) -> &mut Self {
        let sending = SentMessage { group: Some(7), ..sending(message) };
        self.sent(SendKey::Stream { producer: message, position: 0 }, sending, sequence)
    }

    pub fn delivered(&mut self, holder: u64, token: u64, message: u64, sequence: u64) -> &mut Self {
        self.redelivered(holder, token, message, sequence, 1, None)
    }

    pub fn redelivered(
        &mut self,
        holder: u64,
        token: u64,
        message: u64,
        sequence: u64,
        attempt: u32,
        redelivery: Option<LeaseEnd>,
    ) -> &mut Self {
        self.add(EventKind::Deliver(DeliveryRecord {
            queue: self.queue,
            holder,
            token,
            sequence,
            message,
            attempt,
            redelivery,
            left_ms: 3_000,
        }))
    }

    pub fn settled(
        &mut self,
        holder: u64,
        token: u64,
        action: Action,
        end: Outcome<SettleResult>,
    ) -> &mut Self {
        let queue = self.queue;
        let op = self.begin(|op| EventKind::Settle { op, queue, holder, token, action, left_ms: 2_900 });
        self.add(EventKind::SettleEnd { op, end })
    }

    pub fn acked(&mut self, holder: u64, token: u64) -> &mut Self {
        self.settled(holder, token, Action::Ack, Outcome::Known(SettleResult::Done))
    }

    pub fn nacked(&mut self, holder: u64, token: u64) -> &mut Self {
        self.settled(holder, token, Action::Nack { delay_ms: 0 }, Outcome::Known(SettleResult::Done))
    }

    pub fn lease_over(&mut self, holder: u64, token: u64) -> &mut Self {
        self.settled(holder, token, Action::Ack, Outcome::Known(SettleResult::LeaseOver))
    }

    /// A message of a queue with a single client.
    pub fn single_client_sent(&mut self, queue: u64, message: u64, sequence: u64) -> &mut Self {
        self.add(EventKind::SingleClient {
            queue,
            event: SingleClientEvent::Sent { message, end: Outcome::Known(sequence) },
        })
    }

    pub fn single_client_received(&mut self, queue: u64, got: ReceivedMessage) -> &mut Self {
        self.add(EventKind::SingleClient {
            queue,
            event: SingleClientEvent::Received { count_max: 1, end: Outcome::Known(vec![got]) },
        })
    }

    pub fn single_client_acked(&mut self, queue: u64, token: u64, state: Option<u64>) -> &mut Self {
        self.add(EventKind::SingleClient {
            queue,
            event: SingleClientEvent::Acked { token, state, end: Outcome::Known(()) },
        })
    }

    pub fn replica(&mut self, node: u64, applied: u64, digest: u64) -> &mut Self {
        self.add(EventKind::Replica(replica(node, applied, digest)))
    }

    pub fn drained(&mut self) -> &mut Self {
        self.add(EventKind::Drained)
    }

    pub fn end(&self) -> History {
        self.history.clone()
    }

    /// Asserts that every rule accepts the history if `is_sound`, and otherwise that the rule `name` rejects
    /// it.
    #[track_caller]
    pub fn check(&self, name: &str, is_sound: bool) {
        let violations = super::check(&self.history);
        let broken: Vec<&str> = violations.iter().map(|violation| violation.invariant.as_str()).collect();
        let as_expected = if is_sound { broken.is_empty() } else { broken.contains(&name) };
        assert!(as_expected, "{violations:#?}");
    }
}

pub fn sending(message: u64) -> SentMessage {
    SentMessage { message, group: None, dedup: None }
}

pub fn replica(node: u64, applied: u64, digest: u64) -> Replica {
    Replica {
        node,
        process: 1,
        group: 1,
        replica: node,
        term: 1,
        is_leader: false,
        applied,
        digest,
        machine_time_ms: 0,
        wall_offset_ms: 0,
        opened_term: 1,
    }
}
