//! The table of all features against each other: in how many seeds of a sweep both have come up.

use std::collections::BTreeMap;

use serde::Serialize;

use crate::mix;
use crate::report::Report;

/// Most pairs that are named as never met.
const NAMED_MAX: usize = 12;

/// By the names of both features, in either order. A feature with itself counts all its seeds.
#[derive(Debug, Default, Serialize)]
pub(super) struct Pairs(BTreeMap<String, BTreeMap<String, u64>>);

impl Pairs {
    pub(super) fn add(&mut self, report: &Report) {
        for one in &report.features {
            let row = self.0.entry(one.clone()).or_default();
            report.features.iter().for_each(|other| *row.entry(other.clone()).or_default() += 1);
        }
    }

    fn count(&self, one: &str, other: &str) -> u64 {
        self.0.get(one).and_then(|row| row.get(other)).copied().unwrap_or(0)
    }

    /// How many of the possible pairs were never met, and the first of them.
    pub(super) fn never_met(&self) -> String {
        let names = mix::names();
        let all =
            names.iter().enumerate().flat_map(|(at, one)| names[..at].iter().map(move |other| (one, other)));
        let possible: Vec<_> = all.filter(|(one, other)| mix::may_meet(one, other)).collect();
        let unmet = possible.iter().filter(|(one, other)| self.count(one, other) == 0);
        let unmet: Vec<String> = unmet.map(|(one, other)| format!("{one} + {other}")).collect();
        format!("{} of {} {:?}", unmet.len(), possible.len(), &unmet[..unmet.len().min(NAMED_MAX)])
    }

    /// A row for each feature. The columns are in the order of the rows.
    pub(super) fn table(&self) -> String {
        let names = mix::names();
        let row = |(at, one): (usize, &&str)| {
            let cell = |other: &&str| match mix::may_meet(one, other) {
                true => format!("{:>6}", self.count(one, other)),
                false => format!("{:>6}", "-"),
            };
            format!("{one:<18}{}", names[..=at].iter().map(cell).collect::<String>())
        };
        names.iter().enumerate().map(row).collect::<Vec<_>>().join("\n")
    }
}
