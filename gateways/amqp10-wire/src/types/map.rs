//! Maps. They are ordered, and any value can be a key.

use crate::Value;

/// Entries in wire order. Look-ups are linear, and decoding does not check for duplicate keys.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Map(pub Vec<(Value, Value)>);

impl Map {
    pub const fn new() -> Self {
        Self(Vec::new())
    }

    /// The first value whose key is this string or symbol. Clients mix up the two.
    pub fn get(&self, key: &str) -> Option<&Value> {
        self.position(key).map(|index| &self.0[index].1)
    }

    /// Removes every entry with this key, and returns the value of the first.
    pub fn remove(&mut self, key: &str) -> Option<Value> {
        let (_, value) = self.0.remove(self.position(key)?);
        self.0.retain(|(other, _)| other.as_str() != Some(key));
        Some(value)
    }

    /// Replaces the entry that [`get`](Self::get) finds, or appends one.
    pub fn insert(&mut self, key: impl Into<Value>, value: impl Into<Value>) {
        self.replace(key.into(), value.into());
    }

    /// Appends an entry whose key is known to be new.
    pub fn push(&mut self, key: impl Into<Value>, value: impl Into<Value>) {
        self.0.push((key.into(), value.into()));
    }

    #[must_use]
    pub fn with(mut self, key: impl Into<Value>, value: impl Into<Value>) -> Self {
        self.insert(key, value);
        self
    }

    pub fn iter(&self) -> std::slice::Iter<'_, (Value, Value)> {
        self.0.iter()
    }

    pub fn len(&self) -> usize {
        self.0.len()
    }

    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    fn position(&self, key: &str) -> Option<usize> {
        self.iter().position(|(other, _)| other.as_str() == Some(key))
    }

    fn replace(&mut self, key: Value, value: Value) {
        let position = match key.as_str() {
            Some(text) => self.position(text),
            None => self.iter().position(|(other, _)| *other == key),
        };
        match position {
            Some(index) => self.0[index] = (key, value),
            None => self.0.push((key, value)),
        }
    }
}

impl<K: Into<Value>, V: Into<Value>> FromIterator<(K, V)> for Map {
    fn from_iter<I: IntoIterator<Item = (K, V)>>(entries: I) -> Self {
        Self(entries.into_iter().map(|(key, value)| (key.into(), value.into())).collect())
    }
}

impl IntoIterator for Map {
    type Item = (Value, Value);
    type IntoIter = std::vec::IntoIter<(Value, Value)>;

    fn into_iter(self) -> Self::IntoIter {
        self.0.into_iter()
    }
}

impl<'a> IntoIterator for &'a Map {
    type Item = &'a (Value, Value);
    type IntoIter = std::slice::Iter<'a, (Value, Value)>;

    fn into_iter(self) -> Self::IntoIter {
        self.iter()
    }
}
