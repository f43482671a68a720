//! The rules that every history must keep, a file for each.
//!
//! The rules are exact: a history that a correct cluster can produce passes, whatever was lost, repeated or
//! unknown. They see only the history, and nothing of what produced it. The tests of each rule have a history
//! that it must reject.

mod applied;
mod at_most_once;
mod books;
mod copies;
mod dead_letters;
mod dedup;
mod delivery_options;
mod digests;
mod exclusive;
mod fairness;
mod fan_out;
mod fifo;
mod group_states;
mod groups;
#[cfg(test)]
mod history_builder;
mod holds;
mod incarnations;
mod index;
mod leaders;
mod lease_exclusivity;
mod ledger;
mod machine_time;
mod moves;
mod nothing_lost;
mod one_active;
mod overflow;
mod page_indexes;
mod parts;
mod reads;
mod remembered_answers;
mod schedules;
mod sends_go_on;
mod sequence_gap;
pub mod time_of_day;
mod time_within_term;
mod unplanned_stops;
mod value_log;

pub use index::Index;

use crate::history::History;

/// A rule that was broken, and what shows it.
#[derive(Clone, Debug, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub struct Violation {
    /// Name of the rule.
    pub invariant: String,
    /// What happened, in the terms of the history.
    pub evidence: String,
}

type Rule = fn(&History, &Index) -> Result<(), String>;

/// Every rule with its name.
pub const RULES: &[(&str, Rule)] = &[
    ("nothing-lost", nothing_lost::check),
    ("one-live-token", lease_exclusivity::check),
    ("fifo", fifo::check),
    ("groups-in-order", groups::check),
    ("dedup", dedup::check),
    ("remembered-answers", remembered_answers::check),
    ("reads-are-linearizable", reads::check),
    ("lives-apart", incarnations::check),
    ("fan-out-complete", fan_out::check),
    ("dead-letters", dead_letters::check),
    ("terms-kept", delivery_options::check),
    ("one-active-consumer", one_active::check),
    ("newest-kept", overflow::check),
    ("at-most-once", at_most_once::check),
    ("states-of-groups", group_states::check),
    ("tenants-take-turns", fairness::check),
    ("one-message-per-firing", schedules::check),
    ("queues-end-with-their-consumer", exclusive::check),
    ("one-holder", holds::check),
    ("groups-keep-their-part", parts::check),
    ("all-arrive", ledger::check),
    ("copies-are-whole", copies::check),
    ("sends-go-on", sends_go_on::check),
    ("books-balance", books::check),
    ("equal-digests", digests::check),
    ("one-leader-per-term", leaders::check),
    ("applied-never-back", applied::check),
    ("machine-time", machine_time::check),
    ("time-within-a-term", time_within_term::check),
    ("time-of-day", time_of_day::check),
    ("value-before-pointer", value_log::check),
    ("exact-moves", moves::check),
    ("indexes-match-pages", page_indexes::check),
    ("no-unplanned-stop", unplanned_stops::check),
];

/// Checks all rules, and returns the first violation of each.
pub fn check(history: &History) -> Vec<Violation> {
    let index = Index::new(history);
    let broken = RULES.iter().filter_map(|(name, rule)| {
        let evidence = rule(history, &index).err()?;
        Some(Violation { invariant: (*name).to_owned(), evidence })
    });
    broken.collect()
}
