//! The bindings of one exchange, in a trie by the words of their routing keys. The cost of a lookup does not
//! grow with the bindings that do not match.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;

use super::consistent_hash::hash;
use crate::topology::arguments::Arguments;
use crate::topology::records::{Binding, Destination};

/// Bindings by the keys of their records.
type Targets = BTreeMap<Arc<str>, Arc<Target>>;

/// Where a binding leads.
pub(super) struct Target {
    pub(super) name: Arc<str>,
    pub(super) is_queue: bool,
    pub(super) arguments: Arguments,
    /// This hash and the next field are used only by a consistent-hash exchange.
    pub(super) name_hash: u64,
    pub(super) weight: u64,
}

#[derive(Default)]
pub(in crate::topology) struct BindingIndex {
    all: Targets,
    root: TrieNode,
}

#[derive(Default)]
struct TrieNode {
    targets: Targets,
    children: HashMap<Box<str>, TrieNode>,
}

impl BindingIndex {
    pub(in crate::topology) fn insert(&mut self, key: &str, binding: Binding) {
        let is_queue = matches!(binding.destination, Destination::Queue(_));
        let (Destination::Queue(name) | Destination::Exchange(name)) = binding.destination;
        let target = Arc::new(Target {
            name_hash: hash(name.as_bytes()),
            weight: binding.routing_key.parse().unwrap_or(1),
            name: name.into(),
            is_queue,
            arguments: binding.arguments,
        });
        let node = words(&binding.routing_key)
            .fold(&mut self.root, |node, word| node.children.entry(word.into()).or_default());
        let key = Arc::from(key);
        node.targets.insert(Arc::clone(&key), Arc::clone(&target));
        self.all.insert(key, target);
    }

    pub(in crate::topology) fn remove(&mut self, key: &str, routing_key: &str) {
        self.all.remove(key);
        self.root.remove(key, words(routing_key));
    }

    /// The keys of the bindings' records.
    pub(in crate::topology) fn keys(&self) -> impl Iterator<Item = &str> {
        self.all.keys().map(Arc::as_ref)
    }

    pub(super) fn all(&self) -> impl Iterator<Item = &Target> {
        self.all.values().map(Arc::as_ref)
    }

    /// The bindings with exactly this routing key.
    pub(super) fn equal_to<'a>(&'a self, routing_key: &str) -> impl Iterator<Item = &'a Target> + use<'a> {
        let node = words(routing_key).try_fold(&self.root, |node, word| node.children.get(word));
        node.into_iter().flat_map(|node| node.targets.values().map(Arc::as_ref))
    }

    /// Visits the bindings whose pattern matches: `*` stands for one word, `#` for any number.
    pub(super) fn visit_matching<'a>(&'a self, routing_key: &str, visit: &mut impl FnMut(&'a Target)) {
        self.root.visit_matching(&words(routing_key).collect::<Vec<_>>(), &mut BTreeSet::new(), visit);
    }
}

impl TrieNode {
    fn remove<'w>(&mut self, key: &str, mut words: impl Iterator<Item = &'w str>) {
        let Some(word) = words.next() else { return drop(self.targets.remove(key)) };
        let Some(child) = self.children.get_mut(word) else { return };
        child.remove(key, words);
        if child.targets.is_empty() && child.children.is_empty() {
            self.children.remove(word);
        }
    }

    /// `tried` has each `#` with the numbers of words that were left after it. Without it, a pattern with
    /// many `#` would take exponential time.
    fn visit_matching<'a>(
        &'a self,
        words: &[&str],
        tried: &mut BTreeSet<(*const Self, usize)>,
        visit: &mut impl FnMut(&'a Target),
    ) {
        if let Some(child) = self.children.get("#") {
            for skipped in 0..=words.len() {
                if !tried.insert((child, words.len() - skipped)) {
                    break;
                }
                child.visit_matching(&words[skipped..], tried, visit);
            }
        }
        let Some((word, rest)) = words.split_first() else {
            return self.targets.values().for_each(|target| visit(target));
        };
        let literal = self.children.get(*word).filter(|_| !matches!(*word, "*" | "#"));
        for child in literal.into_iter().chain(self.children.get("*")) {
            child.visit_matching(rest, tried, visit);
        }
    }
}

/// An empty key has no word.
pub(super) fn words(key: &str) -> impl Iterator<Item = &str> {
    key.split('.').skip(usize::from(key.is_empty()))
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn index_of<'a>(patterns: impl IntoIterator<Item = &'a String>) -> BindingIndex {
        let mut index = BindingIndex::default();
        for pattern in patterns {
            let (source, arguments, queue_created_ms) = Default::default();
            let (destination, routing_key) = (Destination::Queue(pattern.clone()), pattern.clone());
            index.insert(pattern, Binding { source, destination, routing_key, arguments, queue_created_ms });
        }
        index
    }

    fn matching(index: &BindingIndex, key: &str) -> Vec<String> {
        let mut found = Vec::new();
        index.visit_matching(key, &mut |target| found.push(target.name.to_string()));
        found.sort();
        found
    }

    fn fits(pattern: &[&str], key: &[&str]) -> bool {
        match (pattern, key) {
            (["#", rest @ ..], _) => (0..=key.len()).any(|skipped| fits(rest, &key[skipped..])),
            ([first, rest @ ..], [word, others @ ..]) => {
                (*first == "*" || first == word) && fits(rest, others)
            }
            _ => pattern.is_empty() && key.is_empty(),
        }
    }

    const KEY: &str = r"[ab*#]?(\.[ab*#]?){0,4}";

    proptest! {
        #[test]
        fn the_trie_finds_what_trying_each_pattern_finds(
            patterns in prop::collection::btree_set(KEY, 0..40),
            key in KEY,
        ) {
            let mut index = index_of(&patterns);
            let key_words: Vec<_> = words(&key).collect();
            let mut expected = Vec::from_iter(patterns.clone());
            expected.retain(|pattern| fits(&words(pattern).collect::<Vec<_>>(), &key_words));
            prop_assert_eq!(matching(&index, &key), expected);
            prop_assert_eq!(index.equal_to(&key).count(), usize::from(patterns.contains(&key)));
            patterns.iter().for_each(|pattern| index.remove(pattern, pattern));
            prop_assert!(index.root.children.is_empty() && index.root.targets.is_empty());
        }
    }

    #[test]
    fn an_empty_key_has_no_word() {
        assert_eq!(matching(&index_of(&["*".into(), "#".into(), String::new()]), ""), ["", "#"]);
    }

    #[test]
    fn the_longest_pattern_of_wildcards_is_matched() {
        assert_eq!(matching(&index_of(&[["#"; 128].join(".")]), &["a"; 128].join(".")).len(), 1);
    }
}
