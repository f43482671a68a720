//! An index of many subscriptions: finds those that a message matches.

use std::collections::{BTreeMap, BTreeSet};

use crate::filter::RequiredValues;
use crate::operand::Variable;
use crate::trie::Trie;
use crate::{Attributes, Filter, Outcome, Pattern};

/// An index of subscriptions by their conditions.
///
/// Each subscription is found in the cheapest possible way. The first choice is a string that its filter
/// requires (`=` and `in`, alone, under `and`s, or in every branch of an `or`). The second is its pattern.
/// Otherwise it is checked against every message.
#[derive(Debug)]
pub struct Index<Id> {
    all: BTreeMap<Id, Conditions>,
    /// Header or field → required string → subscriptions.
    by_value: BTreeMap<Variable, BTreeMap<Vec<u8>, BTreeSet<Id>>>,
    by_pattern: Trie<Id>,
    /// Subscriptions that are checked for every message.
    unindexed: BTreeSet<Id>,
    /// How many filters have `use dead_letters`.
    fallible_count: usize,
}

#[derive(Debug)]
struct Conditions {
    pattern: Option<Pattern>,
    filter: Option<Filter>,
}

/// How a subscription is found.
enum IndexKey<'a> {
    Values(RequiredValues<'a>),
    Pattern(&'a Pattern),
    Unindexed,
}

impl Conditions {
    fn index_key(&self) -> IndexKey<'_> {
        if let Some(keys) = self.filter.as_ref().and_then(Filter::required_values) {
            return IndexKey::Values(keys);
        }
        self.pattern.as_ref().map_or(IndexKey::Unindexed, IndexKey::Pattern)
    }

    fn evaluate(&self, attributes: &Attributes<'_>) -> Outcome {
        let matches = self.pattern.as_ref().is_none_or(|pattern| pattern.matches(attributes.key));
        match &self.filter {
            Some(filter) if matches => filter.evaluate(attributes),
            _ => Outcome { matches, has_failed: false },
        }
    }

    fn can_fail(&self) -> bool {
        self.filter.as_ref().is_some_and(|filter| filter.options.dead_letters)
    }
}

impl<Id> Default for Index<Id> {
    fn default() -> Self {
        Self {
            all: BTreeMap::new(),
            by_value: BTreeMap::new(),
            by_pattern: Trie::default(),
            unindexed: BTreeSet::new(),
            fallible_count: 0,
        }
    }
}

impl<Id: Copy + Ord> Index<Id> {
    /// Whether there are no subscriptions.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.all.is_empty()
    }

    /// Adds a subscription, or replaces its conditions. A message must match both the pattern and the filter;
    /// `None` matches everything.
    pub fn insert(&mut self, id: Id, pattern: Option<Pattern>, filter: Option<Filter>) {
        self.remove(id);
        let conditions = Conditions { pattern, filter };
        match conditions.index_key() {
            IndexKey::Values(keys) => {
                for (variable, texts) in keys {
                    let values = self.by_value.entry(variable).or_default();
                    for text in texts {
                        values.entry(text.into()).or_default().insert(id);
                    }
                }
            }
            IndexKey::Pattern(pattern) => self.by_pattern.insert(pattern.words(), id),
            IndexKey::Unindexed => {
                self.unindexed.insert(id);
            }
        }
        self.fallible_count += usize::from(conditions.can_fail());
        self.all.insert(id, conditions);
    }

    /// Removes a subscription.
    pub fn remove(&mut self, id: Id) {
        let Some(conditions) = self.all.remove(&id) else { return };
        self.fallible_count -= usize::from(conditions.can_fail());
        match conditions.index_key() {
            IndexKey::Values(keys) => {
                keys.iter().for_each(|(variable, texts)| self.remove_values(id, variable, texts))
            }
            IndexKey::Pattern(pattern) => self.by_pattern.remove(pattern.words(), id),
            IndexKey::Unindexed => {
                self.unindexed.remove(&id);
            }
        }
    }

    /// The filter of a subscription.
    pub fn filter(&self, id: Id) -> Option<&Filter> {
        self.all.get(&id)?.filter.as_ref()
    }

    fn remove_values(&mut self, id: Id, variable: &Variable, texts: &[&str]) {
        let Some(values) = self.by_value.get_mut(variable) else { return };
        for text in texts {
            let Some(ids) = values.get_mut(text.as_bytes()) else { continue };
            ids.remove(&id);
            if ids.is_empty() {
                values.remove(text.as_bytes());
            }
        }
        if values.is_empty() {
            self.by_value.remove(variable);
        }
    }

    /// Fills `found` with the subscriptions that a message matches: in rising order, each once.
    pub fn matching(&self, attributes: &Attributes<'_>, found: &mut Vec<Id>) {
        self.evaluate(attributes, found, &mut Vec::new());
    }

    /// Like [`Self::matching`], but also fills `failed` with the subscriptions whose filter
    /// [fails](Outcome::has_failed).
    pub fn evaluate(&self, attributes: &Attributes<'_>, found: &mut Vec<Id>, failed: &mut Vec<Id>) {
        found.clear();
        failed.clear();
        for (variable, values) in &self.by_value {
            let Some(value) = variable.value(attributes) else { continue };
            match value.as_text() {
                Some(text) => found.extend(values.get(text).into_iter().flatten()),
                // Every comparison of this value with a string fails.
                None if self.fallible_count > 0 => found.extend(values.values().flatten()),
                None => {}
            }
        }
        self.by_pattern.matching(attributes.key, found);
        found.extend(&self.unindexed);
        found.sort_unstable();
        found.dedup();
        found.retain(|id| {
            let outcome = self.all.get(id).map(|one| one.evaluate(attributes)).unwrap_or_default();
            failed.extend(outcome.has_failed.then_some(*id));
            outcome.matches
        });
    }
}
