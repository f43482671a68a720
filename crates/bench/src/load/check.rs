//! Checks that confirmed messages arrived, once, and in the order of their producer.
//!
//! Producers number their messages from 0, and each body contains producer and number. Each consumer records
//! what it received, one bit per message, and the records are combined at the end. There is no order between
//! consumers, but there is one within each.

use crate::limits;

/// Identifies a message by its producer and its number there.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct MessageId {
    /// Number of the producer, from 0.
    pub producer: usize,
    /// Number of the message, from 0 without gaps.
    pub message: u64,
}

/// A set of numbers, one bit each.
#[derive(Clone, Debug, Default)]
struct BitSet(Vec<u64>);

impl BitSet {
    /// Adds a number. Returns whether it was new.
    fn insert(&mut self, number: u64) -> bool {
        let word = (number / 64) as usize;
        let bit = 1 << (number % 64);
        if word >= self.0.len() {
            self.0.resize(word + 1, 0);
        }
        let is_new = self.0[word] & bit == 0;
        self.0[word] |= bit;
        is_new
    }

    fn add(&mut self, other: &Self) {
        if self.0.len() < other.0.len() {
            self.0.resize(other.0.len(), 0);
        }
        for (word, more) in self.0.iter_mut().zip(&other.0) {
            *word |= more;
        }
    }

    fn count(&self) -> u64 {
        self.0.iter().map(|word| u64::from(word.count_ones())).sum()
    }

    /// Number of elements that `other` does not have.
    fn count_missing_in(&self, other: &Self) -> u64 {
        let others = other.0.iter().copied().chain(std::iter::repeat(0));
        self.0.iter().zip(others).map(|(word, other)| u64::from((word & !other).count_ones())).sum()
    }
}

/// Messages that one producer has sent.
#[derive(Clone, Debug, Default)]
pub struct SentMessages {
    confirmed: BitSet,
    attempts: u64,
}

impl SentMessages {
    /// Returns the number for the next message.
    pub fn begin(&mut self) -> u64 {
        self.attempts += 1;
        self.attempts - 1
    }

    /// Records that the system has confirmed a message.
    pub fn confirm(&mut self, message: u64) {
        self.confirmed.insert(message);
    }

    /// Number of confirmed messages.
    pub fn confirmed(&self) -> u64 {
        self.confirmed.count()
    }
}

/// Messages that one consumer has received.
#[derive(Clone, Debug, Default)]
pub struct ReceivedMessages {
    received: Vec<BitSet>,
    /// For each producer, the highest number so far plus one.
    next_numbers: Vec<u64>,
    deliveries: u64,
    out_of_order: u64,
    foreign: u64,
}

impl ReceivedMessages {
    /// Records a delivery; `None`: the body is not from a producer of the run. `is_repeated` is called only
    /// if the order is broken, because a redelivered message may arrive at any time.
    pub fn record(&mut self, id: Option<MessageId>, is_repeated: impl FnOnce() -> bool) {
        self.deliveries += 1;
        let number = id.filter(|number| {
            number.producer < limits::PRODUCERS_MAX && number.message < limits::MESSAGES_PER_PRODUCER_MAX
        });
        let Some(MessageId { producer, message }) = number else {
            self.foreign += 1;
            return;
        };
        if producer >= self.received.len() {
            self.received.resize_with(producer + 1, BitSet::default);
            self.next_numbers.resize(producer + 1, 0);
        }
        let is_new = self.received[producer].insert(message);
        if message >= self.next_numbers[producer] {
            self.next_numbers[producer] = message + 1;
        } else if is_new && !is_repeated() {
            self.out_of_order += 1;
        }
    }
}

/// Broken guarantees of a run, counted. All zero: none.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub struct Violations {
    /// Messages that were confirmed, but never delivered.
    pub lost: u64,
    /// Deliveries of messages that had been delivered before.
    pub duplicated: u64,
    /// Messages that a consumer received after a later one of the same producer, without being redelivered.
    pub out_of_order: u64,
    /// Deliveries of messages that were never sent, or were changed on the way.
    pub foreign: u64,
}

/// Compares what all producers have sent with what all consumers have received.
pub fn find_faults(sent: &[SentMessages], seen: &[ReceivedMessages]) -> Violations {
    let mut verdict = Violations::default();
    let mut distinct = 0;
    for (producer, sent) in sent.iter().enumerate() {
        let mut arrived = BitSet::default();
        for of in seen.iter().filter_map(|seen| seen.received.get(producer)) {
            arrived.add(of);
        }
        verdict.lost += sent.confirmed.count_missing_in(&arrived);
        distinct += arrived.count();
        let beyond = arrived.0.iter().skip((sent.attempts / 64) as usize);
        let beyond: u64 = beyond
            .enumerate()
            .map(|(index, word)| {
                let kept = if index == 0 { word >> (sent.attempts % 64) } else { *word };
                u64::from(kept.count_ones())
            })
            .sum();
        verdict.foreign += beyond;
    }
    let unknown = seen.iter().flat_map(|seen| seen.received.iter().skip(sent.len()));
    verdict.foreign += unknown.map(BitSet::count).sum::<u64>();
    for seen in seen {
        verdict.out_of_order += seen.out_of_order;
        verdict.foreign += seen.foreign;
    }
    let of_known: u64 = seen.iter().map(|seen| seen.deliveries - seen.foreign).sum();
    let of_unknown: u64 =
        seen.iter().flat_map(|seen| seen.received.iter().skip(sent.len())).map(BitSet::count).sum();
    verdict.duplicated = of_known.saturating_sub(distinct + of_unknown);
    verdict
}

#[cfg(test)]
mod tests {
    use super::*;

    fn sent(confirmed: &[u64], attempts: u64) -> SentMessages {
        let mut sent = SentMessages::default();
        for _ in 0..attempts {
            sent.begin();
        }
        for message in confirmed {
            sent.confirm(*message);
        }
        sent
    }

    fn seen(deliveries: &[(usize, u64)]) -> ReceivedMessages {
        let mut seen = ReceivedMessages::default();
        for &(producer, message) in deliveries {
            seen.record(Some(MessageId { producer, message }), || false);
        }
        seen
    }

    #[test]
    fn what_came_once_and_in_order_is_right() {
        let sent = [sent(&[0, 1, 2, 3], 4), sent(&[0, 1], 2)];
        let seen = [seen(&[(0, 0), (1, 0), (0, 2)]), seen(&[(0, 1), (0, 3), (1, 1)])];
        assert_eq!(find_faults(&sent, &seen), Violations::default());
    }

    #[test]
    fn a_confirmed_message_that_did_not_come_is_lost() {
        let sent = [sent(&[0, 1, 200], 201)];
        assert_eq!(find_faults(&sent, &[seen(&[(0, 1)])]), Violations { lost: 2, ..Violations::default() });
    }

    #[test]
    fn an_unconfirmed_message_may_come_or_not() {
        let sent = [sent(&[0], 3)];
        assert_eq!(find_faults(&sent, &[seen(&[(0, 0), (0, 2)])]), Violations::default());
    }

    #[test]
    fn a_message_that_comes_twice_is_duplicated_to_whomever_it_comes() {
        let sent = [sent(&[0, 1], 2)];
        let seen = [seen(&[(0, 0), (0, 1), (0, 1)]), seen(&[(0, 0)])];
        assert_eq!(find_faults(&sent, &seen), Violations { duplicated: 2, ..Violations::default() });
    }

    #[test]
    fn a_message_behind_a_later_one_is_out_of_order() {
        let sent = [sent(&[0, 1, 2], 3)];
        let seen = [seen(&[(0, 1), (0, 0), (0, 2)])];
        assert_eq!(find_faults(&sent, &seen), Violations { out_of_order: 1, ..Violations::default() });
    }

    #[test]
    fn a_repeated_delivery_may_come_at_any_time() {
        let mut seen = seen(&[(0, 1)]);
        seen.record(Some(MessageId { producer: 0, message: 0 }), || true);
        assert_eq!(find_faults(&[sent(&[0, 1], 2)], &[seen]), Violations::default());
    }

    #[test]
    fn what_nobody_sent_is_foreign() {
        let mut stranger = seen(&[(0, 0), (0, 1), (0, 700), (3, 0)]);
        stranger.record(None, || false);
        stranger.record(Some(MessageId { producer: usize::MAX, message: 0 }), || false);
        let verdict = find_faults(&[sent(&[0], 1)], &[stranger]);
        assert_eq!(verdict, Violations { foreign: 5, ..Violations::default() });
    }
}
