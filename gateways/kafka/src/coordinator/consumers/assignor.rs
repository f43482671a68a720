//! The server-side assignors of the consumer protocol. They do no I/O.

use std::collections::{BTreeMap, BTreeSet};

use super::{Partitions, SubscribedTopics};
use crate::codec::Uuid;

/// Maximum extra balancing passes over all partitions. Only members with different subscriptions need them.
const PASSES_MAX: usize = 16;

#[derive(Clone, Copy, Default)]
pub(crate) enum Assignor {
    /// Balances the partitions evenly, and moves as few as possible.
    #[default]
    Uniform,
    /// Assigns topics with the same subscribers and partition count identically, as joins require.
    Range,
}

pub(super) struct Subscriber<'a> {
    pub(super) topics: &'a SubscribedTopics,
    pub(super) earlier: &'a Partitions,
}

/// The assignment of one topic. Members are identified by their index in the list of members.
#[derive(Default)]
struct Topic {
    subscribers: Vec<usize>,
    /// The owner of each partition.
    owners: Vec<Option<usize>>,
}

impl Assignor {
    pub(crate) fn named(name: &str) -> Option<Self> {
        [Self::Uniform, Self::Range].into_iter().find(|known| known.name() == name)
    }

    pub(super) fn name(self) -> &'static str {
        match self {
            Self::Uniform => "uniform",
            Self::Range => "range",
        }
    }

    /// Computes the target assignment of each member.
    pub(super) fn assign(self, members: &[Subscriber<'_>]) -> Vec<Partitions> {
        let mut topics: BTreeMap<Uuid, Topic> = BTreeMap::new();
        for (position, member) in members.iter().enumerate() {
            for (id, (_, count)) in member.topics {
                let topic = topics.entry(*id).or_default();
                topic.subscribers.push(position);
                // Members learn of new partitions at different times, so take the highest count.
                topic.owners.resize(topic.owners.len().max(*count as usize), None);
            }
        }
        match self {
            Self::Uniform => assign_uniformly(&mut topics, members),
            Self::Range => topics.values_mut().for_each(Topic::assign_ranges),
        }
        let mut targets = vec![Partitions::new(); members.len()];
        for (id, topic) in topics {
            for (index, owner) in (0..).zip(topic.owners) {
                targets[owner.expect("each topic has a subscriber")].insert((id, index));
            }
        }
        targets
    }
}

fn assign_uniformly(topics: &mut BTreeMap<Uuid, Topic>, members: &[Subscriber<'_>]) {
    let mut loads = vec![0; members.len()];
    for (position, member) in members.iter().enumerate() {
        for (id, index) in member.earlier.iter().filter(|(id, _)| member.topics.contains_key(id)) {
            if let Some(owner @ None) =
                topics.get_mut(id).and_then(|topic| topic.owners.get_mut(*index as usize))
            {
                *owner = Some(position);
                loads[position] += 1;
            }
        }
    }
    let total: usize = topics.values().map(|topic| topic.owners.len()).sum();
    let mut pass = |kept| topics.values_mut().map(|topic| topic.level(&mut loads, kept)).sum::<usize>();
    // Assign unowned partitions first, then those above the average load. Otherwise some members would give
    // up partitions and get others back.
    for kept in [usize::MAX, total.div_ceil(members.len().max(1)), total / members.len().max(1)] {
        pass(kept);
    }
    for _ in 0..PASSES_MAX {
        if pass(0) == 0 {
            break;
        }
    }
}

impl Topic {
    fn assign_ranges(&mut self) {
        let share = self.owners.len() / self.subscribers.len();
        let rest = self.owners.len() % self.subscribers.len();
        let ranges =
            self.subscribers.iter().enumerate().flat_map(|(rank, member)| {
                std::iter::repeat_n(Some(*member), share + usize::from(rank < rest))
            });
        self.owners = ranges.collect();
    }

    /// Moves partitions to the least loaded subscriber where that evens out the loads. Each owner keeps at
    /// least `kept`. Returns the number of partitions assigned.
    fn level(&mut self, loads: &mut [usize], kept: usize) -> usize {
        let mut by_load: BTreeSet<(usize, usize)> =
            self.subscribers.iter().map(|member| (loads[*member], *member)).collect();
        let mut given_count = 0;
        for owner in &mut self.owners {
            let (least, taker) = *by_load.first().expect("each topic has a subscriber");
            if owner.is_some_and(|giver| loads[giver] <= kept.max(least + 1)) {
                continue;
            }
            let giver = owner.replace(taker).map(|giver| (giver, loads[giver] - 1));
            for (member, load) in giver.into_iter().chain([(taker, least + 1)]) {
                by_load.remove(&(loads[member], member));
                by_load.insert((load, member));
                loads[member] = load;
            }
            given_count += 1;
        }
        given_count
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn topics(counts: &[i32]) -> SubscribedTopics {
        (0..).zip(counts.iter().map(|count| (String::new(), *count))).collect()
    }

    fn assign(assignor: Assignor, topics: &[SubscribedTopics], earlier: &[Partitions]) -> Vec<Partitions> {
        let members =
            topics.iter().cycle().zip(earlier).map(|(topics, earlier)| Subscriber { topics, earlier });
        assignor.assign(&members.collect::<Vec<_>>())
    }

    #[test]
    fn uniform_is_even_and_moves_only_to_who_comes_and_from_who_goes() {
        for count in 1..40 {
            let topics = [topics(&[count, 7, 1])];
            let mut before = Vec::new();
            for is_joining in [[true; 9].as_slice(), &[false; 8]].concat() {
                if is_joining {
                    before.push(Partitions::new())
                } else {
                    drop(before.remove(0))
                }
                let after = assign(Assignor::Uniform, &topics, &before);
                let total = count as usize + 8;
                assert_eq!(after.iter().map(Partitions::len).sum::<usize>(), total);
                for (old, new) in before.iter().zip(&after) {
                    assert!((total / after.len()..=total.div_ceil(after.len())).contains(&new.len()));
                    assert!(if is_joining {
                        old.is_empty() || new.is_subset(old)
                    } else {
                        old.is_subset(new)
                    });
                }
                before = after;
            }
        }
    }

    #[test]
    fn uniform_evens_out_different_subscriptions() {
        let after = assign(Assignor::Uniform, &[topics(&[2, 2]), topics(&[2])], &vec![Partitions::new(); 2]);
        assert_eq!(after, [[(1, 0), (1, 1)].into(), [(0, 0), (0, 1)].into()]);
    }

    #[test]
    fn range_gives_a_member_the_same_partitions_of_each_topic() {
        let after = assign(Assignor::Range, &[topics(&[3, 3])], &vec![Partitions::new(); 2]);
        assert_eq!(after, [[(0, 0), (0, 1), (1, 0), (1, 1)].into(), [(0, 2), (1, 2)].into()]);
    }
}
