//! The assignor of share groups. It gives every member work, and moves as few partitions as possible.
//!
//! As with Kafka's `simple` assignor, members share a partition only if they outnumber the partitions.

use std::collections::{BTreeMap, BTreeSet};

use crate::codec::Uuid;

/// A member's target assignment: the sorted partitions of each topic that it subscribes to.
pub(super) type Target = BTreeMap<Uuid, Vec<i32>>;

/// Computes the new target of each member from the previous targets.
pub(super) fn assign(earlier: &[&Target], partition_count: impl Fn(Uuid) -> i32) -> Vec<Target> {
    let mut subscribers: BTreeMap<Uuid, Vec<usize>> = BTreeMap::new();
    let mut targets = vec![Target::new(); earlier.len()];
    for (member, target) in earlier.iter().enumerate() {
        for id in target.keys() {
            subscribers.entry(*id).or_default().push(member);
            targets[member].insert(*id, Vec::new());
        }
    }
    // Topics with the same subscribers are assigned together.
    let mut pools: BTreeMap<Vec<usize>, Vec<(Uuid, i32)>> = BTreeMap::new();
    for (id, members) in subscribers {
        pools.entry(members).or_default().extend((0..partition_count(id)).map(|index| (id, index)));
    }
    for (members, partitions) in pools.into_iter().filter(|(_, partitions)| !partitions.is_empty()) {
        let held = members.iter().map(|member| {
            let all = earlier[*member].iter().flat_map(|(id, indexes)| indexes.iter().map(|one| (*id, *one)));
            all.filter_map(|partition| partitions.binary_search(&partition).ok()).collect()
        });
        for (readers, (id, index)) in
            divide(&held.collect::<Vec<_>>(), partitions.len()).iter().zip(partitions)
        {
            readers.iter().for_each(|reader| targets[members[*reader]].entry(id).or_default().push(index));
        }
    }
    targets
}

/// Computes the members of each partition from the partitions that each member held. Members and partitions
/// are identified by index.
fn divide(held: &[Vec<usize>], partition_count: usize) -> Vec<BTreeSet<usize>> {
    let sharing = held.len().div_ceil(partition_count);
    let quota = sharing * partition_count / held.len();
    let mut extra_count = sharing * partition_count % held.len();
    let mut readers = vec![BTreeSet::new(); partition_count];
    let mut by_load = BTreeSet::new();
    for (member, partitions) in held.iter().enumerate() {
        let mut load = 0;
        for partition in partitions {
            if readers[*partition].len() < sharing && (load < quota || load == quota && extra_count > 0) {
                extra_count -= usize::from(load == quota);
                readers[*partition].insert(member);
                load += 1;
            }
        }
        by_load.insert((load, member));
    }
    for readers in &mut readers {
        let free = by_load.iter().filter(|(_, member)| !readers.contains(member));
        for (load, member) in free.take(sharing - readers.len()).copied().collect::<Vec<_>>() {
            readers.insert(member);
            by_load.remove(&(load, member));
            by_load.insert((load + 1, member));
        }
    }
    readers
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn share_members_all_have_work_and_partitions_have_equally_many_of_them() {
        for count in 1..12 {
            let run = |targets: &[Target]| assign(&targets.iter().collect::<Vec<_>>(), |_| count);
            let mut targets = Vec::new();
            for is_joining in [[true; 25].as_slice(), &[false; 24]].concat() {
                if is_joining {
                    targets.push(Target::from([(7, Vec::new())]));
                } else {
                    targets.remove(targets.len() / 3);
                }
                targets = run(&targets);
                assert!(targets.iter().all(|target| !target[&7].is_empty()));
                for index in 0..count {
                    let readers = targets.iter().filter(|target| target[&7].contains(&index));
                    assert_eq!(readers.count(), targets.len().div_ceil(count as usize));
                }
                assert_eq!(run(&targets), targets, "nothing moves without a reason");
            }
        }
    }

    #[test]
    fn share_members_get_only_topics_that_they_subscribe_to() {
        let both = Target::from([(1, vec![]), (2, vec![])]);
        let targets = assign(&[&both, &Target::from([(2, vec![0])])], |_| 2);
        assert_eq!(targets, [[(1, vec![0, 1]), (2, vec![1])].into(), [(2, vec![0])].into()]);
    }
}
