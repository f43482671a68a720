//! The counters of one object on this gateway, and the last known ones of the other gateways.
//!
//! Invariant: no merge lowers a total. So the counts of a gateway outlast it on all that have heard of them.

use std::cmp::Ordering as Order;
use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{SystemTime, UNIX_EPOCH};

use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use tokio::time::Instant;

use super::{EVENT_COUNT, Event, RATE_INTERVAL_MIN};

/// The counts of each node, by its id.
pub(crate) type Shares = BTreeMap<u64, Share>;

/// What one node has counted. The lists have the order of [`Event`], and may lack zeros at their end.
#[derive(Clone, Default, Serialize, Deserialize)]
pub(crate) struct Share {
    /// When the node's present tally began, in µs since the Unix epoch.
    began_us: u64,
    /// What its tallies had counted before a restart.
    earlier: Vec<u64>,
    current: Vec<u64>,
}

pub(crate) struct Tally {
    began_us: u64,
    own: [AtomicU64; EVENT_COUNT],
    /// `None` until somebody asks, which keeps the many tallies of channels small.
    history: Mutex<Option<Box<History>>>,
}

#[derive(Default)]
struct History {
    shares: Shares,
    last_sample: Option<(Instant, Figures)>,
}

/// The total of each [`Event`], with its change in a second.
#[derive(Clone, Copy, Default)]
pub(crate) struct Figures([(u64, f64); EVENT_COUNT]);

impl Default for Tally {
    fn default() -> Self {
        let began = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
        Self { began_us: began.as_micros() as u64, own: Default::default(), history: Mutex::default() }
    }
}

impl Tally {
    pub(crate) fn add(&self, event: Event, count: usize) {
        // Connections share tallies, so a needless write costs the other cores.
        if count > 0 {
            self.own[event as usize].fetch_add(count as u64, Ordering::Relaxed);
        }
    }

    /// What this gateway has counted since its start.
    pub(crate) fn own(&self, event: Event) -> u64 {
        self.own[event as usize].load(Ordering::Relaxed)
    }

    /// Learns from the shares that another gateway knows, and returns all that this one knows then.
    pub(crate) fn merge(&self, own_node: u64, heard: Shares) -> Shares {
        let mut current = Vec::from_iter(self.own.iter().map(|count| count.load(Ordering::Relaxed)));
        current.truncate(current.iter().rposition(|count| *count > 0).map_or(0, |last| last + 1));
        let own = Share { began_us: self.began_us, earlier: Vec::new(), current };
        let own = (!own.current.is_empty()).then_some((own_node, own));
        let mut history = self.history.lock();
        if history.is_none() && own.is_none() && heard.is_empty() {
            return heard;
        }
        let shares = &mut history.get_or_insert_default().shares;
        for (node, share) in heard.into_iter().chain(own) {
            shares.entry(node).or_default().merge(share);
        }
        shares.clone()
    }

    /// The sum over all nodes that this gateway has heard of. A rate is the change since an earlier call.
    pub(crate) fn sample(&self, own_node: u64) -> Figures {
        self.merge(own_node, Shares::new());
        let mut history = self.history.lock();
        let History { shares, last_sample } = &mut **history.get_or_insert_default();
        let mut figures = Figures::default();
        for counts in shares.values().flat_map(|share| [&share.earlier, &share.current]) {
            for ((total, _), count) in figures.0.iter_mut().zip(counts) {
                *total = total.saturating_add(*count);
            }
        }
        let (taken_at, last) = last_sample.get_or_insert((Instant::now(), figures));
        let interval = Some(taken_at.elapsed()).filter(|interval| *interval >= RATE_INTERVAL_MIN);
        for ((total, rate), (last_total, last_rate)) in figures.0.iter_mut().zip(last.0) {
            let growth = total.saturating_sub(last_total) as f64;
            *rate = interval.map_or(last_rate, |interval| growth / interval.as_secs_f64());
        }
        if interval.is_some() {
            *last_sample = Some((Instant::now(), figures));
        }
        figures
    }
}

impl Share {
    fn merge(&mut self, mut other: Self) {
        match self.began_us.cmp(&other.began_us) {
            Order::Less => {
                std::mem::swap(self, &mut other);
                self.merge(other);
            }
            Order::Equal => {
                combine(&mut self.earlier, &other.earlier, u64::max);
                combine(&mut self.current, &other.current, u64::max);
            }
            Order::Greater => {
                combine(&mut other.earlier, &other.current, u64::saturating_add);
                combine(&mut self.earlier, &other.earlier, u64::max);
            }
        }
    }
}

fn combine(counts: &mut Vec<u64>, others: &[u64], operation: fn(u64, u64) -> u64) {
    counts.resize(counts.len().max(others.len()), 0);
    for (count, other) in counts.iter_mut().zip(others) {
        *count = operation(*count, *other);
    }
}

impl Figures {
    /// The sum of these events.
    pub(crate) fn of(&self, events: &[Event]) -> (u64, f64) {
        let figures = events.iter().map(|event| self.0[*event as usize]);
        figures.fold((0, 0.0), |sum, (total, rate)| (sum.0.saturating_add(total), sum.1 + rate))
    }

    pub(crate) fn plus(mut self, other: &Self) -> Self {
        for (sum, (total, rate)) in self.0.iter_mut().zip(other.0) {
            *sum = (sum.0.saturating_add(total), sum.1 + rate);
        }
        self
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn started_at(began_us: u64) -> Tally {
        Tally { began_us, ..Tally::default() }
    }

    proptest! {
        /// A step counts an event at a node, asks there for the total, or restarts the node after asking.
        #[test]
        fn a_total_counts_each_event_once_through_restarts(steps in prop::collection::vec((0..3_usize, 0..3), 0..60)) {
            let mut tallies = [1, 1, 1].map(started_at);
            let mut expected = 0;
            for (time, (node, step)) in (2..).zip(steps) {
                if step == 0 {
                    tallies[node].add(Event::Confirmed, 1);
                    expected += 1;
                    continue;
                }
                let question = tallies[node].merge(node as u64, Shares::new());
                for other in [(node + 1) % 3, (node + 2) % 3] {
                    let answer = tallies[other].merge(other as u64, question.clone());
                    tallies[node].merge(node as u64, answer);
                }
                prop_assert_eq!(tallies[node].sample(node as u64).of(&[Event::Confirmed]).0, expected);
                if step == 2 {
                    tallies[node] = started_at(time);
                    let known = tallies[(node + 1) % 3].merge((node as u64 + 1) % 3, Shares::new());
                    tallies[node].merge(node as u64, known);
                }
            }
        }
    }
}
