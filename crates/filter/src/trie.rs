//! A trie of the routing-key patterns of many subscriptions, keyed by word.
//!
//! A lookup follows all nodes that the key's words so far can lead to, as in an NFA. Its cost depends on the
//! number of matching nodes, not on the number of patterns.

use std::collections::{BTreeMap, BTreeSet};

use crate::pattern::Word;

#[derive(Debug)]
pub(crate) struct Trie<Id> {
    children: BTreeMap<Word, Trie<Id>>,
    ids: BTreeSet<Id>,
}

impl<Id> Default for Trie<Id> {
    fn default() -> Self {
        Self { children: BTreeMap::new(), ids: BTreeSet::new() }
    }
}

impl<Id: Copy + Ord> Trie<Id> {
    pub(crate) fn insert(&mut self, words: &[Word], id: Id) {
        let mut at = self;
        for word in words {
            at = at.children.entry(word.clone()).or_default();
        }
        at.ids.insert(id);
    }

    /// Removes an id, and nodes that are empty then.
    pub(crate) fn remove(&mut self, words: &[Word], id: Id) {
        let Some((first, rest)) = words.split_first() else {
            self.ids.remove(&id);
            return;
        };
        let Some(next) = self.children.get_mut(first) else { return };
        next.remove(rest, id);
        if next.ids.is_empty() && next.children.is_empty() {
            self.children.remove(first);
        }
    }

    /// Adds the ids of all patterns that match the key; one may come more than once.
    pub(crate) fn matching(&self, key: &str, found: &mut Vec<Id>) {
        // Keyed by address, to deduplicate nodes that several paths lead to.
        let mut nodes: BTreeMap<usize, (&Self, bool)> = BTreeMap::new();
        self.add_node(false, &mut nodes);
        for word in key.split('.') {
            let plain = Word::Plain(word.into());
            let previous = std::mem::take(&mut nodes);
            for (node, behind_any) in previous.into_values() {
                if behind_any {
                    node.add_node(true, &mut nodes);
                }
                for edge in [&plain, &Word::One] {
                    if let Some(next) = node.children.get(edge) {
                        next.add_node(false, &mut nodes);
                    }
                }
            }
            if nodes.is_empty() {
                return;
            }
        }
        for (node, _) in nodes.into_values() {
            found.extend(&node.ids);
        }
    }

    /// Adds this node, and also its `#` child, because `#` may match no word. `behind_any` says that this
    /// node itself follows a `#`, which may consume further words.
    fn add_node<'a>(&'a self, behind_any: bool, nodes: &mut BTreeMap<usize, (&'a Self, bool)>) {
        let address = std::ptr::from_ref(self).addr();
        if nodes.insert(address, (self, behind_any)).is_none()
            && let Some(any) = self.children.get(&Word::Any)
        {
            any.add_node(true, nodes);
        }
    }
}
