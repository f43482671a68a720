//! Remembers the results of settled tokens, so that a retried settle gets the same result.
//!
//! Each consumer has its own list. It is split into segments in the order of settling, and each segment is
//! sorted by token. The oldest segment is evicted as a whole, so between 65,536 and 67,584 results are
//! remembered. Each segment is one checkpoint row, and only the newest one changes.
//!
//! Full segments also expire, or every lasting consumer would keep half a mebibyte. Results have no times of
//! their own: a *mark* says which segments were full when it was set, and when those expire.

use std::collections::VecDeque;

use super::Consumers;
use crate::digest;
use crate::ids::{TimestampMs, Token};
use crate::limits::{SETTLE_RESULTS_KEPT_MS, SETTLE_RESULTS_MIN};
use crate::reply::SettleResult;

/// The number of results in a segment. Its row stays under 32 KiB even with the largest tokens.
pub(super) const RESULTS_PER_SEGMENT: usize = 2048;
const SEGMENTS_MAX: usize = SETTLE_RESULTS_MIN / RESULTS_PER_SEGMENT + 1;
const RESULT_BITS: u32 = 2;

/// Packs a token and its result into one word that sorts by token. Tokens stay far below 2^62.
fn pack(token: Token, result: SettleResult) -> u64 {
    let code = match result {
        SettleResult::Acked => 0,
        SettleResult::Nacked => 1,
        SettleResult::Rejected => 2,
        SettleResult::LeaseOver | SettleResult::Extended(_) => 3,
    };
    (token << RESULT_BITS) | code
}

fn unpack(word: u64) -> (Token, SettleResult) {
    let result = match word & 3 {
        0 => SettleResult::Acked,
        1 => SettleResult::Nacked,
        2 => SettleResult::Rejected,
        _ => SettleResult::LeaseOver,
    };
    (word >> RESULT_BITS, result)
}

#[derive(Debug, Default)]
pub(in crate::queue) struct SettleResults {
    /// The segments, oldest first. All but the last are full.
    pub(super) segments: VecDeque<Vec<u64>>,
    /// The number of the oldest segment.
    pub(super) first_segment: u64,
    /// The mark: the segments below this number expire at `expires_ms`.
    pub(super) expiring_below: u64,
    /// 0 without a mark.
    pub(super) expires_ms: TimestampMs,
    /// The highest token with a result. Tokens are mostly settled in order, and a range above this needs no
    /// search.
    token_max: Token,
    /// Sum of the hashes of all results.
    pub(super) hash_sum: u64,
    /// Segments below this number are in the checkpoint and have not changed.
    pub(super) clean_below: u64,
    /// The numbers of the segments that have a checkpoint row.
    pub(super) rows: std::ops::Range<u64>,
}

impl SettleResults {
    #[inline]
    pub(super) fn record(&mut self, consumer: u64, token: Token, result: SettleResult) {
        if self.segments.back().is_none_or(|segment| segment.len() >= RESULTS_PER_SEGMENT) {
            self.segments.push_back(Vec::new());
            if self.segments.len() > SEGMENTS_MAX {
                self.evict_oldest(consumer);
            }
        }
        let newest = self.first_segment + self.segments.len() as u64 - 1;
        self.clean_below = self.clean_below.min(newest);
        let word = pack(token, result);
        let segment = self.segments.back_mut().expect("pushed above");
        match segment.last() {
            Some(last) if *last > word => {
                segment.insert(segment.partition_point(|other| *other < word), word)
            }
            _ => segment.push(word),
        }
        self.token_max = self.token_max.max(token);
        self.hash_sum = self.hash_sum.wrapping_add(digest::mix(consumer ^ 3, word));
    }

    fn evict_oldest(&mut self, consumer: u64) {
        for word in self.segments.pop_front().unwrap_or_default() {
            self.hash_sum = self.hash_sum.wrapping_sub(digest::mix(consumer ^ 3, word));
        }
        self.first_segment += 1;
    }

    /// The memory that counts against the node, bytes. Marked segments are about to expire, and do not count.
    /// After an upgrade they can be many shares, and must block no send, like those that await a mark.
    pub(super) fn counted_bytes(&self) -> u64 {
        let marked_count = self.expiring_below.saturating_sub(self.first_segment) as usize;
        let unmarked_count = self.segments.len().saturating_sub(marked_count + 1);
        let full_count = if self.expires_ms == 0 { 0 } else { unmarked_count };
        let count = full_count * RESULTS_PER_SEGMENT + self.segments.back().map_or(0, Vec::len);
        (count * size_of::<u64>()) as u64
    }

    /// Appends a segment from a checkpoint.
    pub(super) fn load_segment(&mut self, words: Vec<u64>) {
        self.token_max = self.token_max.max(words.last().map_or(0, |word| unpack(*word).0));
        self.segments.push_back(words);
    }

    pub(in crate::queue) fn get(&self, token: Token) -> Option<SettleResult> {
        let least = token << RESULT_BITS;
        self.segments.iter().rev().find_map(|segment| {
            let first = segment.first()?;
            let last = segment.last()?;
            if least > *last || least | 3 < *first {
                return None;
            }
            let word = *segment.get(segment.partition_point(|word| *word < least))?;
            (word >> RESULT_BITS == token).then(|| unpack(word).1)
        })
    }

    /// All remembered results for `first..=last`, by token.
    pub(in crate::queue) fn range(&self, first: Token, last: Token) -> Vec<(Token, SettleResult)> {
        if first > self.token_max {
            return Vec::new();
        }
        let least = first.min(u64::MAX >> 2) << RESULT_BITS;
        let most = (last.min(u64::MAX >> 2) << RESULT_BITS) | 3;
        let mut words: Vec<u64> = Vec::new();
        for segment in self.segments.iter().filter(|segment| segment.last() >= Some(&least)) {
            let begin = segment.partition_point(|word| *word < least);
            let end = segment.partition_point(|word| *word <= most);
            words.extend_from_slice(&segment[begin..end.max(begin)]);
        }
        words.sort_unstable();
        words.into_iter().map(unpack).collect()
    }

    /// Recomputes `hash_sum` from scratch.
    pub(super) fn recompute(&self, consumer: u64) -> u64 {
        self.segments
            .iter()
            .flatten()
            .fold(0, |sum: u64, word| sum.wrapping_add(digest::mix(consumer ^ 3, *word)))
    }
}

impl Consumers {
    /// When the first settle results expire.
    pub(in crate::queue) fn first_results_expiry_ms(&self) -> Option<TimestampMs> {
        self.results_expiries.if_allocated()?.first().map(|(expires_ms, _)| *expires_ms)
    }

    /// Sets a mark for a consumer's full segments, unless it has a mark or no such segment.
    pub(in crate::queue) fn mark_results(&mut self, number: u64, now_ms: TimestampMs) {
        let results = self.get(number).map(|consumer| &consumer.settle_results);
        if results.is_some_and(|results| results.expires_ms == 0 && results.segments.len() > 1)
            && let Some(consumer) = self.touch(number)
        {
            let results = &mut consumer.settle_results;
            let expires_ms = now_ms.saturating_add(SETTLE_RESULTS_KEPT_MS);
            results.expiring_below = results.first_segment + results.segments.len() as u64 - 1;
            results.expires_ms = expires_ms;
            self.results_expiries.insert((expires_ms, number));
        }
    }

    /// Evicts the expired segments of at most `budget` consumers, and marks those that have filled since.
    pub(in crate::queue) fn expire_results(&mut self, now_ms: TimestampMs, budget: &mut usize) {
        while *budget > 0 && self.first_results_expiry_ms().is_some_and(|first_ms| first_ms <= now_ms) {
            *budget -= 1;
            let Some((_, number)) = self.results_expiries.pop_first() else { return };
            let Some(consumer) = self.touch(number) else { continue };
            let results = &mut consumer.settle_results;
            while results.first_segment < results.expiring_below && results.segments.len() > 1 {
                results.evict_oldest(number);
            }
            results.expiring_below = 0;
            results.expires_ms = 0;
            self.mark_results(number, now_ms);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_last_65536_answers_are_remembered_in_whatever_order_tokens_were_settled() {
        let mut answers = SettleResults::default();
        let total = 200_000_u64;
        let token_of = |i: u64| (i * 7919) % total + 1; // a permutation: 7919 is prime to 200,000
        for i in 0..total {
            answers.record(
                9,
                token_of(i),
                if i % 2 == 0 { SettleResult::Acked } else { SettleResult::Nacked },
            );
        }
        for i in total - 65_536..total {
            let expected = if i % 2 == 0 { SettleResult::Acked } else { SettleResult::Nacked };
            assert_eq!(answers.get(token_of(i)), Some(expected));
        }
        let count: usize = answers.segments.iter().map(Vec::len).sum();
        assert!((65_536..=65_536 + 2 * RESULTS_PER_SEGMENT).contains(&count), "{count} remembered");
        assert_eq!(answers.get(token_of(0)), None);
        assert_eq!(answers.hash_sum, answers.recompute(9));
    }

    #[test]
    fn a_range_lists_each_remembered_token_once_and_absurd_tokens_are_unknown() {
        let mut answers = SettleResults::default();
        for token in [5, 3, 9] {
            answers.record(1, token, SettleResult::Rejected);
        }
        let tokens =
            |list: Vec<(Token, SettleResult)>| list.into_iter().map(|(token, _)| token).collect::<Vec<_>>();
        assert_eq!(tokens(answers.range(3, 5)), [3, 5]);
        assert_eq!(tokens(answers.range(0, u64::MAX)), [3, 5, 9]);
        assert_eq!(tokens(answers.range(9, 3)), [] as [u64; 0]);
        assert_eq!(answers.get(u64::MAX), None);
    }
}
