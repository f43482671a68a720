//! Operations of the state machine.

use std::hint::black_box;

use bytes::Bytes;
use phalanx_state_machine::command::{
    Attach, Batch, CommandKind, NewMessage, PutQueue, Receive, Send, Settle, SettleAction, SettleItem,
    TokenRange,
};
use phalanx_state_machine::ids::{Id128, Token};
use phalanx_state_machine::machine::{Entry, Machine};
use phalanx_state_machine::reply::{Effect, Reply};
use prost::Message as _;

use crate::{BODY_BYTES, ROUND_MESSAGES, ROUNDS_MAX, Round};

const QUEUE: u64 = 1;
const CONSUMER: Id128 = Id128 { hi: 1, lo: 1 };
/// Consumers of a busy queue, and the window of each.
const BUSY_CONSUMERS: u64 = 4;
const BUSY_WINDOW_MESSAGES: u32 = 256;
const BEGIN_MS: u64 = 1_700_000_000_000;

/// A state machine with one queue.
pub(crate) struct Driver {
    pub(crate) machine: Machine,
    index: u64,
}

impl Driver {
    pub(crate) fn new() -> Self {
        let mut driver = Self { machine: Machine::shard(1), index: 0 };
        let put = PutQueue {
            uid: QUEUE,
            version: 1,
            namespace: "default".into(),
            name: "orders".into(),
            first_token: 1,
            ..PutQueue::default()
        };
        let put = driver.entry(vec![CommandKind::PutQueue(put)]);
        driver.apply(put);
        driver
    }

    /// Creates the next entry. Entries must be applied in the order in which they were created.
    fn entry(&mut self, kinds: Vec<CommandKind>) -> Entry {
        self.index += 1;
        let commands = kinds.into_iter().map(Into::into).collect();
        let batch = Batch::new(BEGIN_MS + self.index, commands);
        Entry { index: self.index, term: 1, batch }
    }

    pub(crate) fn apply(&mut self, entry: Entry) {
        let applied = black_box(self.machine.apply(entry));
        let refused = applied.replies.iter().find(|reply| matches!(reply, Reply::Rejected(_)));
        assert!(refused.is_none(), "what is refused costs something else: {refused:?}");
    }

    /// Prepares one entry for each round.
    fn rounds(mut self, commands: impl Fn(u64) -> Vec<CommandKind>) -> Round {
        let mut entries: Vec<Entry> =
            (0..ROUNDS_MAX as u64).map(|round| self.entry(commands(round))).collect();
        entries.reverse();
        Box::new(move || {
            let entry = entries.pop().expect("no more rounds than were prepared");
            self.apply(entry);
        })
    }

    /// Fills the queue with the messages that `rounds` rounds need.
    pub(crate) fn fill(&mut self, rounds: usize) {
        for round in 0..rounds as u64 {
            let entry = self.entry(vec![send_of(ROUND_MESSAGES, 1, round)]);
            self.apply(entry);
        }
    }
}

/// A send of `messages` messages, the `round`th one of its producer.
pub(crate) fn send_of(messages: usize, producer: u64, round: u64) -> CommandKind {
    let message = |_| NewMessage { payload: Bytes::from(vec![7; BODY_BYTES]), ..NewMessage::default() };
    CommandKind::Send(Send {
        uid: QUEUE,
        producer: Some(Id128 { hi: 2, lo: producer }),
        producer_sequence: round + 1,
        messages: (0..messages).map(message).collect(),
        ..Send::default()
    })
}

pub(crate) fn send() -> Round {
    Driver::new().rounds(|round| vec![send_of(ROUND_MESSAGES, 1, round)])
}

pub(crate) fn send_singly() -> Round {
    Driver::new()
        .rounds(|round| (0..ROUND_MESSAGES as u64).map(|producer| send_of(1, producer, round)).collect())
}

pub(crate) fn assign() -> Round {
    let mut driver = Driver::new();
    driver.fill(ROUNDS_MAX);
    driver.rounds(|round| vec![receive(round)])
}

fn receive(round: u64) -> CommandKind {
    CommandKind::Receive(Receive {
        uid: QUEUE,
        consumer: CONSUMER,
        request: Id128 { hi: 3, lo: round },
        messages_max: ROUND_MESSAGES as u32,
        bytes_max: u64::MAX,
        ..Receive::default()
    })
}

pub(crate) fn send_to_waiting_consumer() -> Round {
    let mut driver = Driver::new();
    let attach = Attach {
        uid: QUEUE,
        consumer: CONSUMER,
        incarnation: 1,
        window_messages: (ROUND_MESSAGES * ROUNDS_MAX) as u32,
        window_bytes: u64::MAX,
        ..Attach::default()
    };
    let attach = driver.entry(vec![CommandKind::Attach(attach)]);
    driver.apply(attach);
    driver.rounds(|round| vec![send_of(ROUND_MESSAGES, 1, round)])
}

pub(crate) fn ack() -> Round {
    let mut driver = Driver::new();
    driver.fill(ROUNDS_MAX);
    for round in 0..ROUNDS_MAX as u64 {
        let entry = driver.entry(vec![receive(round)]);
        driver.apply(entry);
    }
    // The queue's first token is 1, and the next delivery's is one higher.
    driver.rounds(|round| {
        let first = round * ROUND_MESSAGES as u64 + 1;
        let tokens = (first..first + ROUND_MESSAGES as u64)
            .map(|token| TokenRange { first: token, last: token })
            .collect();
        let item = SettleItem { action: SettleAction::Ack.into(), tokens, ..SettleItem::default() };
        vec![CommandKind::Settle(Settle { uid: QUEUE, consumer: CONSUMER, items: vec![item] })]
    })
}

pub(crate) fn cycle() -> Round {
    let mut entries = busy_entries();
    entries.reverse();
    let mut driver = Driver::new();
    driver.apply(entries.pop().expect("the first entry attaches the consumers"));
    Box::new(move || driver.apply(entries.pop().expect("no more rounds than were prepared")))
}

/// The log of a busy queue: an entry that attaches the consumers, and one for each round.
///
/// In a round all consumers but one acknowledge what they got before the last round. Equally loaded consumers
/// take turns, and one that is behind catches up, so both single tokens and ranges are acknowledged.
fn busy_entries() -> Vec<Entry> {
    let id = |consumer| Id128 { hi: 1, lo: consumer };
    let attach = |consumer| {
        CommandKind::Attach(Attach {
            uid: QUEUE,
            consumer: id(consumer),
            incarnation: 1,
            window_messages: BUSY_WINDOW_MESSAGES,
            window_bytes: u64::MAX,
            ..Attach::default()
        })
    };
    // Only a machine knows which consumer gets which token.
    let mut rehearsal = Driver::new();
    let mut entries = vec![rehearsal.entry((0..BUSY_CONSUMERS).map(attach).collect())];
    rehearsal.apply(entries[0].clone());
    let mut held = vec![Vec::new(); BUSY_CONSUMERS as usize];
    let mut under_way = Vec::new();
    for round in 0..ROUNDS_MAX as u64 {
        let settling = (0..BUSY_CONSUMERS).filter(|consumer| *consumer != round % BUSY_CONSUMERS);
        let mut commands: Vec<_> = settling
            .map(|consumer| ack_of(id(consumer), &std::mem::take(&mut held[consumer as usize])))
            .collect();
        commands.push(send_of(ROUND_MESSAGES, 1, round));
        let mut entry = rehearsal.entry(commands);
        // As in a node, the payloads are slices of the entry's bytes.
        entry.batch = Batch::decode(Bytes::from(entry.batch.encode_to_vec())).expect("it was just encoded");
        for effect in std::mem::replace(&mut under_way, rehearsal.machine.apply(entry.clone()).effects) {
            if let Effect::Deliver { consumer, delivery, .. } = effect {
                held[consumer.lo as usize].push(delivery.token);
            }
        }
        entries.push(entry);
    }
    entries
}

/// Acknowledges like the client: consecutive tokens are one range.
fn ack_of(consumer: Id128, tokens: &[Token]) -> CommandKind {
    let range = |run: &[Token]| TokenRange { first: run[0], last: run[run.len() - 1] };
    let tokens = tokens.chunk_by(|before, token| before + 1 == *token).map(range).collect();
    let item = SettleItem { action: SettleAction::Ack.into(), tokens, ..SettleItem::default() };
    CommandKind::Settle(Settle { uid: QUEUE, consumer, items: vec![item] })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn waiting(driver: &Driver) -> (u64, u64) {
        let info = driver.machine.queue_info(QUEUE).unwrap();
        (info.ready_count, info.leased_count)
    }

    #[test]
    fn what_is_filled_waits() {
        let mut driver = Driver::new();
        driver.fill(3);
        assert_eq!(waiting(&driver), (3 * ROUND_MESSAGES as u64, 0));
    }

    #[test]
    fn consumers_of_a_busy_queue_keep_up() {
        let mut driver = Driver::new();
        busy_entries().into_iter().for_each(|entry| driver.apply(entry));
        let (ready, leased) = waiting(&driver);
        assert_eq!(ready, 0);
        assert!(leased <= 3 * ROUND_MESSAGES as u64, "{leased} are leased");
    }

    #[test]
    fn tokens_begin_at_one() {
        let mut driver = Driver::new();
        driver.fill(1);
        let entry = driver.entry(vec![receive(0)]);
        driver.apply(entry);
        assert_eq!(waiting(&driver), (0, ROUND_MESSAGES as u64));
        let tokens = vec![TokenRange { first: 1, last: ROUND_MESSAGES as u64 }];
        let item = SettleItem { action: SettleAction::Ack.into(), tokens, ..SettleItem::default() };
        let settle = Settle { uid: QUEUE, consumer: CONSUMER, items: vec![item] };
        let entry = driver.entry(vec![CommandKind::Settle(settle)]);
        driver.apply(entry);
        assert_eq!(waiting(&driver), (0, 0));
    }
}
