//! The result of a search: what it found, and what it did not search.

use std::time::SystemTime;

use phalanx_formats::format::{messages, thousands};
use phalanx_objects::Stored;

use super::GlobalSearch;

/// The result of a [`GlobalSearch`].
#[derive(Debug, Default)]
#[non_exhaustive]
pub struct SearchReport {
    /// The messages that were found, newest first.
    pub hits: Vec<SearchHit>,
    /// Messages that were compared.
    pub looked_at: u64,
    /// What was not searched. If there are gaps, a message that was not found may still exist.
    pub gaps: Vec<SearchGap>,
}

/// A message that was found.
#[derive(Debug)]
#[non_exhaustive]
pub struct SearchHit {
    /// The namespace of `stored`.
    pub namespace: String,
    /// The queue, subscription or topic that holds the message.
    pub stored: Stored,
    /// What the clients of `stored` call it.
    pub shown_name: String,
    /// The message's sequence, or its offset in a partition.
    pub position: u64,
    /// State of the message, such as `waiting`, `in flight` or `in the log`.
    pub state: &'static str,
    /// When the message was sent.
    pub time: SystemTime,
    /// Where the text is: `body`, or the name of a property or header.
    pub field: String,
    /// The matching text with its context.
    pub excerpt: String,
}

/// Something that was not searched, or only in part.
#[derive(Debug)]
#[non_exhaustive]
pub struct SearchGap {
    /// Namespace of the gap; empty if it is not about one namespace.
    pub namespace: String,
    /// `None` if it is not about one queue, subscription or topic.
    pub stored: Option<Stored>,
    /// What the clients of `stored` call it.
    pub shown_name: String,
    /// The first sequence or offset that was not read; 0: the beginning.
    pub from: u64,
    /// Why it was not searched, as a lower-case clause.
    pub reason: String,
}

impl SearchReport {
    /// Two sentences that claim no more than was read.
    #[must_use]
    pub fn summary(&self, search: &GlobalSearch) -> String {
        let found = if self.hits.is_empty() { "None".to_owned() } else { thousands(self.hits.len() as u64) };
        let extent = if !self.gaps.is_empty() {
            "Not everything was searched."
        } else if search.namespace.is_some() || !search.name_part.is_empty() {
            "The chosen queues and topics were read to their end."
        } else {
            "All queues and topics that you may see were read to their end."
        };
        format!("{found} found among {}. {extent}", messages(self.looked_at))
    }

    pub(super) fn add(&mut self, other: Self) {
        self.hits.extend(other.hits);
        self.looked_at += other.looked_at;
        self.gaps.extend(other.gaps);
    }
}

impl SearchGap {
    pub(super) fn of_namespace(namespace: &str, reason: String) -> Self {
        Self { namespace: namespace.to_owned(), stored: None, shown_name: String::new(), from: 0, reason }
    }
}
