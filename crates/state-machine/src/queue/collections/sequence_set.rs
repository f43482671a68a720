//! A sorted set of sequences, stored as a bitmap.
//!
//! The sequences of offered messages lie close together, and are mostly added and removed at the ends. So a
//! leaf covers 1,024 of them, and the tree above the leaves stays small: an operation costs about the same
//! with a million sequences as with a few.
//!
//! Invariant: no leaf is empty, and `nonzero_words` has a bit for each word that is not 0.

use std::collections::BTreeMap;

use crate::ids::Sequence;

/// Sequences in one word.
const WORD_BITS: u64 = 64;
/// Words in one leaf.
const LEAF_WORDS: usize = 16;

#[derive(Debug, Default, PartialEq, Eq)]
struct Leaf {
    /// A bit for each word.
    nonzero_words: u16,
    words: [u64; LEAF_WORDS],
}

#[derive(Debug, Default, PartialEq, Eq)]
pub(in crate::queue) struct SequenceSet {
    /// The leaves, keyed by sequence / 1,024.
    leaves: BTreeMap<u64, Box<Leaf>>,
}

/// The leaf, the word in it and the bit in that.
fn locate(sequence: Sequence) -> (u64, usize, u64) {
    let word = sequence / WORD_BITS;
    (word / LEAF_WORDS as u64, (word % LEAF_WORDS as u64) as usize, 1 << (sequence % WORD_BITS))
}

impl SequenceSet {
    pub(in crate::queue) fn is_empty(&self) -> bool {
        self.leaves.is_empty()
    }

    pub(in crate::queue) fn insert(&mut self, sequence: Sequence) {
        let (leaf, word, bit) = locate(sequence);
        let leaf = self.leaves.entry(leaf).or_default();
        leaf.nonzero_words |= 1 << word;
        leaf.words[word] |= bit;
    }

    /// Removes a sequence. Returns `false` if it was not in the set.
    pub(in crate::queue) fn remove(&mut self, sequence: Sequence) -> bool {
        let (number, word, bit) = locate(sequence);
        let Some(leaf) = self.leaves.get_mut(&number) else { return false };
        let was_there = leaf.words[word] & bit != 0;
        leaf.words[word] &= !bit;
        if leaf.words[word] == 0 {
            leaf.nonzero_words &= !(1 << word);
        }
        if leaf.nonzero_words == 0 {
            self.leaves.remove(&number);
        }
        was_there
    }

    pub(in crate::queue) fn first(&self) -> Option<Sequence> {
        let (number, leaf) = self.leaves.first_key_value()?;
        let word = leaf.nonzero_words.trailing_zeros();
        let bit = leaf.words[word as usize].trailing_zeros();
        Some((number * LEAF_WORDS as u64 + u64::from(word)) * WORD_BITS + u64::from(bit))
    }

    /// The bits of the 64 sequences among which this one is.
    pub(in crate::queue) fn word_of(&self, sequence: Sequence) -> u64 {
        let (leaf, word, _) = locate(sequence);
        self.leaves.get(&leaf).map_or(0, |leaf| leaf.words[word])
    }

    /// All sequences, in ascending order.
    pub(in crate::queue) fn iter(&self) -> impl Iterator<Item = Sequence> {
        let words =
            self.leaves.iter().flat_map(|(number, leaf)| (number * LEAF_WORDS as u64..).zip(leaf.words));
        words.filter(|(_, bits)| *bits != 0).flat_map(|(word, bits)| {
            let rests =
                std::iter::successors(Some(bits), |bits| Some(bits & (bits - 1)).filter(|rest| *rest != 0));
            rests.map(move |rest| word * WORD_BITS + u64::from(rest.trailing_zeros()))
        })
    }

    /// Frees a leaf; `false` if there was none.
    pub(in crate::queue) fn pop(&mut self) -> bool {
        self.leaves.pop_first().is_some()
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use proptest::prelude::*;

    use super::*;
    use crate::limits::SEQUENCE_END;

    #[test]
    fn it_holds_what_a_sorted_set_holds() {
        // Close to each other and to the ends of leaves, and far away.
        let sequence = prop_oneof![0..70_u64, 1000..1100_u64, SEQUENCE_END - 3..SEQUENCE_END];
        proptest!(|(steps in prop::collection::vec((any::<bool>(), sequence), 0..400))| {
            let (mut set, mut expected) = (SequenceSet::default(), BTreeSet::new());
            for (adds, sequence) in steps {
                if adds {
                    set.insert(sequence);
                    expected.insert(sequence);
                } else {
                    prop_assert_eq!(set.remove(sequence), expected.remove(&sequence));
                }
                prop_assert_eq!(set.first(), expected.first().copied());
                prop_assert_eq!(set.is_empty(), expected.is_empty());
            }
            while let Some(first) = expected.pop_first() {
                prop_assert_eq!(set.first(), Some(first));
                set.remove(first);
            }
            prop_assert_eq!(set, SequenceSet::default());
        });
    }
}
