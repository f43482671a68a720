//! Examples of the messages that a topic could not route. They lead an operator from a count to its cause.

use phalanx_levels::Feature;

use super::attributes::Attributes;
use crate::books::{UnroutedExampleRow, UnroutedSourceRow};
use crate::command::Send;
use crate::ids::Sequence;
use crate::queue::Queue;
use crate::wall_clock::ApplyTime;

/// The sources that a topic remembers. A further one replaces that which has been quiet for longest.
const SOURCES_MAX: usize = 20;
/// The examples of one source.
const EXAMPLES_MAX: usize = 4;
/// What is kept of a name, a key or a sender, bytes.
const TEXT_BYTES_MAX: usize = 255;
/// The headers of `phalanx_client::headers::unrouted`.
const SOURCE_HEADER: &str = "phalanx-unrouted-source";
const SENDER_HEADER: &str = "phalanx-unrouted-sender";

impl Queue {
    /// Remembers the messages of the send that was just published which have no route.
    pub(in crate::queue) fn note_unrouted_examples(
        &mut self,
        send: &Send,
        duplicates: &[(u32, Sequence)],
        now: ApplyTime,
    ) {
        let Some(routes) = self.routes_that_may_miss() else { return };
        if !Feature::UnroutedExamples.is_in(now.level) {
            return;
        }
        let is_appended = |position: &u32| duplicates.binary_search_by_key(position, |(at, _)| *at).is_err();
        let appended = (0_u32..).zip(&send.messages).filter(|(position, _)| is_appended(position));
        for ((_, message), sequence) in appended.zip(routes.sequences.clone()) {
            if self.is_unrouted(sequence)
                // A scheduled message has no records yet. It is routed when it is due.
                && let count @ 1.. = self.records_in(sequence)
                && let Ok(attributes) = Attributes::of(&message.payload)
            {
                let claimed = |header| attributes.header(header).filter(|_| send.states_origin);
                let source = claimed(SOURCE_HEADER).map(|name| bounded(name)).unwrap_or_default();
                let example = UnroutedExampleRow {
                    routing_key: bounded(attributes.routing_key().as_bytes()),
                    sender: bounded(claimed(SENDER_HEADER).map_or(send.sender.as_bytes(), |name| &name[..])),
                    sent_ms: now.wall_ms(),
                };
                add(&mut self.books.counts.row.unrouted, source, count, example);
            }
        }
    }

    /// Where the messages without a route came from, the most recent source first.
    pub(crate) fn unrouted_sources(&self) -> &[UnroutedSourceRow] {
        &self.books.counts.row.unrouted
    }
}

fn add(sources: &mut Vec<UnroutedSourceRow>, name: String, count: u64, example: UnroutedExampleRow) {
    let mut source = match sources.iter().position(|source| source.name == name) {
        Some(position) => sources.remove(position),
        None => UnroutedSourceRow { name, ..UnroutedSourceRow::default() },
    };
    source.count = source.count.saturating_add(count);
    source.examples.retain(|old| old.routing_key != example.routing_key || old.sender != example.sender);
    source.examples.truncate(EXAMPLES_MAX - 1);
    source.examples.insert(0, example);
    sources.truncate(SOURCES_MAX - 1);
    sources.insert(0, source);
}

fn bounded(bytes: &[u8]) -> String {
    let text = str::from_utf8(bytes).unwrap_or_default();
    text[..text.floor_char_boundary(TEXT_BYTES_MAX)].to_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_busy_source_keeps_its_last_keys_and_displaces_no_other() {
        let mut sources = Vec::new();
        let example = |key: usize| UnroutedExampleRow { routing_key: key.to_string(), ..Default::default() };
        for name in 0..SOURCES_MAX {
            add(&mut sources, name.to_string(), 1, example(0));
        }
        for key in (0..1_000).chain([998, 998]) {
            add(&mut sources, "busy".to_owned(), 1, example(key));
        }
        let keys: Vec<_> = sources[0].examples.iter().map(|example| example.routing_key.as_str()).collect();
        assert_eq!((sources[0].count, keys), (1_002, vec!["998", "999", "997", "996"]));
        assert_eq!((sources.len(), sources[SOURCES_MAX - 1].name.as_str()), (SOURCES_MAX, "1"));
    }
}
