//! An index of a history, in which the start and the end of each operation are joined.

use std::collections::BTreeMap;

use crate::history::{
    Action, DeliveryRecord, Event, EventKind, History, OpId, Outcome, Replica, SendKey, SendResult,
    SentMessage, SettleResult, Totals,
};

/// When an operation ran. Positions are those of events in the history.
#[derive(Clone, Copy, Debug)]
pub struct Span {
    /// Position of its start.
    pub began: usize,
    /// Position of its end, or behind all events if there is none.
    pub ended: usize,
    /// Simulated time of its beginning, µs.
    pub began_us: u64,
    /// Simulated time of its end, µs, or of the history's end if there is none.
    pub ended_us: u64,
}

/// An operation.
#[derive(Clone, Debug)]
pub struct Operation<C, R> {
    pub op: OpId,
    pub span: Span,
    /// Its arguments.
    pub call: C,
    /// How it ended. Unknown if it has no end.
    pub end: Outcome<R>,
}

impl<C, R> Operation<C, R> {
    /// The result, if it is known.
    pub fn known(&self) -> Option<&R> {
        self.end.known()
    }
}

/// The arguments of a send.
#[derive(Clone, Debug)]
pub struct SendCall {
    pub queue: u64,
    pub identity: SendKey,
    pub messages: Vec<SentMessage>,
}

/// The arguments of a receive.
#[derive(Clone, Debug)]
pub struct ReceiveCall {
    pub queue: u64,
    pub request: u64,
}

/// The arguments of a settle.
#[derive(Clone, Debug)]
pub struct SettleCall {
    pub queue: u64,
    pub token: u64,
    pub action: Action,
    pub left_ms: u64,
}

/// A delivery, and its position in the history.
#[derive(Clone, Debug)]
pub struct Delivery {
    pub at: usize,
    pub at_us: u64,
    pub record: DeliveryRecord,
}

/// An indexed history.
#[derive(Debug, Default)]
pub struct Index {
    pub sends: Vec<Operation<SendCall, Vec<SendResult>>>,
    pub receives: Vec<Operation<ReceiveCall, Vec<u64>>>,
    pub settles: Vec<Operation<SettleCall, SettleResult>>,
    /// Reads of totals, each with the number of its queue.
    pub reads: Vec<Operation<u64, Totals>>,
    pub deliveries: Vec<Delivery>,
    pub replicas: Vec<(usize, Replica)>,
    /// Every message that was ever sent, with the number of its queue.
    pub messages: BTreeMap<u64, (u64, SentMessage)>,
    /// Positions at which the machine time of a group jumped forward, as it may when a whole cluster starts.
    pub time_jumps: Vec<usize>,
    /// The jumps that came with a new term. The others are violations themselves, and excuse nothing.
    pub jumps_with_new_term: Vec<usize>,
    /// The position from which on the clients use a copy of the cluster.
    pub fail_over_at: Option<usize>,
    /// A clock was set, so times of day from before and after that cannot be compared.
    pub clock_was_set: bool,
    /// All messages were consumed in the end.
    pub drained: bool,
    pub resume_us: u64,
    pub transit_us: u64,
}

impl Index {
    /// Joins the events of each operation.
    pub fn new(history: &History) -> Self {
        let mut index = Self {
            resume_us: history.bounds.resume_ms * 1_000,
            transit_us: history.bounds.transit_ms * 1_000,
            ..Self::default()
        };
        let end_us = history.events.last().map_or(0, |event| event.at_us);
        let mut places = BTreeMap::new();
        for (at, event) in history.events.iter().enumerate() {
            index.add(at, event, (history.events.len(), end_us), &mut places);
        }
        index.clock_was_set = index.replicas.iter().any(|(_, replica)| replica.wall_offset_ms != 0);
        let jumps = jumps(history);
        index.time_jumps = jumps.iter().map(|(at, _)| *at).collect();
        index.jumps_with_new_term =
            jumps.into_iter().filter(|(_, with_term)| *with_term).map(|(at, _)| at).collect();
        index
    }

    fn add(
        &mut self,
        at: usize,
        event: &Event,
        end_of_time: (usize, u64),
        places: &mut BTreeMap<OpId, usize>,
    ) {
        let span = Span { began: at, ended: end_of_time.0, began_us: event.at_us, ended_us: end_of_time.1 };
        macro_rules! begin {
            ($list:ident, $op:expr, $call:expr) => {{
                places.insert(*$op, self.$list.len());
                let end = Outcome::Unknown("it never ended".to_owned());
                self.$list.push(Operation { op: *$op, span, call: $call, end });
            }};
        }
        macro_rules! end {
            ($list:ident, $op:expr, $end:expr) => {{
                let operation = &mut self.$list[places[$op]];
                operation.end = $end.clone();
                (operation.span.ended, operation.span.ended_us) = (at, event.at_us);
            }};
        }
        match &event.kind {
            EventKind::Send { op, queue, identity, messages } => {
                for message in messages {
                    self.messages.insert(message.message, (*queue, message.clone()));
                }
                let call = SendCall { queue: *queue, identity: *identity, messages: messages.clone() };
                begin!(sends, op, call);
            }
            EventKind::SendEnd { op, end } => end!(sends, op, end),
            EventKind::Receive { op, queue, request, .. } => {
                begin!(receives, op, ReceiveCall { queue: *queue, request: *request });
            }
            EventKind::ReceiveEnd { op, end } => end!(receives, op, end),
            EventKind::Settle { op, queue, token, action, left_ms, .. } => {
                let call = SettleCall { queue: *queue, token: *token, action: *action, left_ms: *left_ms };
                begin!(settles, op, call);
            }
            EventKind::SettleEnd { op, end } => end!(settles, op, end),
            EventKind::Read { op, queue } => begin!(reads, op, *queue),
            EventKind::ReadEnd { op, end } => end!(reads, op, end),
            EventKind::Deliver(given) => {
                self.deliveries.push(Delivery { at, at_us: event.at_us, record: given.clone() });
            }
            EventKind::Replica(replica) => self.replicas.push((at, replica.clone())),
            EventKind::FailOver(_) => self.fail_over_at = Some(at),
            EventKind::Drained => self.drained = true,
            EventKind::Incarnation { .. }
            | EventKind::FanOut(_)
            | EventKind::DeadLetter(_)
            | EventKind::DeliveryOptions(_)
            | EventKind::SingleClient { .. }
            | EventKind::Exclusive(_)
            | EventKind::Hold(_)
            | EventKind::Ledger { .. }
            | EventKind::Copy(_)
            | EventKind::Steady { .. }
            | EventKind::FailedProbe { .. }
            | EventKind::InPart { .. }
            | EventKind::Fault { .. }
            | EventKind::Clock { .. }
            | EventKind::Healed
            | EventKind::ValueLost { .. }
            | EventKind::WrongPageIndex { .. }
            | EventKind::UnbalancedBooks { .. }
            | EventKind::MoveFailed { .. }
            | EventKind::Stopped { .. } => {}
        }
    }

    /// Whether machine time jumped between two positions, with a new term.
    pub fn jumped(&self, from: usize, to: usize) -> bool {
        self.jumps_with_new_term.iter().any(|at| (from..=to).contains(at))
    }

    /// Whether the answers to consumers may have been forgotten early between two positions. A copy keeps
    /// no consumers.
    pub fn lost_consumers(&self, from: usize, to: usize) -> bool {
        self.jumped(from, to) || self.fail_over_at.is_some_and(|at| (from..=to).contains(&at))
    }

    /// Deliveries of each message, by token. Queue and sequence identify a message: one that was stored
    /// twice, because its request id had been forgotten, counts as two.
    pub fn by_message(&self) -> BTreeMap<(u64, u64), Vec<&Delivery>> {
        self.grouped(|delivery| Some((delivery.record.queue, delivery.record.sequence)))
    }

    /// Deliveries grouped by `key`, in the order of their tokens. A token may occur more than once.
    pub fn grouped<K: Ord>(&self, key: impl Fn(&Delivery) -> Option<K>) -> BTreeMap<K, Vec<&Delivery>> {
        let mut grouped: BTreeMap<K, Vec<&Delivery>> = BTreeMap::new();
        for delivery in &self.deliveries {
            if let Some(key) = key(delivery) {
                grouped.entry(key).or_default().push(delivery);
            }
        }
        for deliveries in grouped.values_mut() {
            deliveries.sort_by_key(|delivery| delivery.record.token);
        }
        grouped
    }

    /// Settles of each token of each queue.
    pub fn settles_of(&self) -> BTreeMap<(u64, u64), Vec<&Operation<SettleCall, SettleResult>>> {
        let mut settles: BTreeMap<_, Vec<_>> = BTreeMap::new();
        for settle in &self.settles {
            settles.entry((settle.call.queue, settle.call.token)).or_default().push(settle);
        }
        settles
    }

    /// The ordering group of a delivery.
    pub fn group_of(&self, delivery: &Delivery) -> Option<(u64, u64)> {
        let (_, sending) = self.messages.get(&delivery.record.message)?;
        Some((delivery.record.queue, sending.group?))
    }

    /// Whether this settle may have removed its message. If the answer took as long as the server keeps
    /// answers, it may be that of a repetition, which found the lease over because the first attempt had
    /// ended it.
    pub fn may_have_removed(&self, settle: &Operation<SettleCall, SettleResult>) -> bool {
        if !matches!(settle.call.action, Action::Ack | Action::Reject) {
            return false;
        }
        match settle.end {
            Outcome::Known(SettleResult::Done) | Outcome::Unknown(_) => true,
            Outcome::Known(SettleResult::LeaseOver) => {
                let took_us = settle.span.ended_us.saturating_sub(settle.span.began_us);
                took_us >= self.remembered_us() || self.lost_consumers(settle.span.began, settle.span.ended)
            }
            Outcome::Refused(_) => false,
        }
    }

    /// Shortest time for which the server keeps answers, in simulated time: machine time may be 5 % fast.
    pub fn remembered_us(&self) -> u64 {
        self.resume_us / 100 * 90
    }
}

/// Finds the positions at which machine time jumped, and whether a new term came with the jump. Machine time
/// runs at most 5 % fast: whatever exceeds that is a jump.
fn jumps(history: &History) -> Vec<(usize, bool)> {
    /// Tolerance, ms: a sample is taken later than the entry that it shows was written.
    const SLACK_MS: i64 = 1_000;
    let mut ahead: BTreeMap<u64, (i64, u64, u64)> = BTreeMap::new();
    let mut jumps = Vec::new();
    for (at, event) in history.events.iter().enumerate() {
        let EventKind::Replica(replica) = &event.kind else { continue };
        let offset = replica.machine_time_ms as i64 - (event.at_us / 1_000) as i64;
        match ahead.get(&replica.group).copied() {
            // Before its first entry a group has no time.
            None if replica.machine_time_ms == 0 => {}
            None => {
                ahead.insert(replica.group, (offset, event.at_us, replica.opened_term));
            }
            Some((most, at_us, opened)) => {
                let fast_ms = ((event.at_us - at_us) / 1_000 * 6 / 100) as i64;
                if offset > most + fast_ms + SLACK_MS + history.bounds.lateness_ms as i64 {
                    jumps.push((at, replica.opened_term > opened || replica.opened_term == 0));
                }
                if offset > most {
                    ahead.insert(replica.group, (offset, event.at_us, replica.opened_term));
                }
            }
        }
    }
    jumps
}
