//! Validates the conditions (routing-key pattern and header filter) of a subscription or binding.

use phalanx_filter::{BASIC_BYTES_MAX, Filter, Options};
use phalanx_levels::Feature;

use super::{Catalog, QueueEntry, invalid};
use crate::command::{Source, TopicPosition, TopicPositionKind};
use crate::limits::ANNOTATION_BYTES_TOTAL_MAX;
use crate::queue::{NO_PAST_COPIES, parse_conditions};
use crate::reply::Rejection;

const NO_COMPACTED_COPIES: &str = "a compacted topic cannot have a filter with `copy`";

/// What a filter counts in the cluster's limit for annotations, bytes.
pub(super) fn long_filter_bytes(source: Option<&Source>) -> u64 {
    source.map_or(0, |source| source.filter.len().saturating_sub(BASIC_BYTES_MAX) as u64)
}

fn feature_of(filter: &Filter) -> Option<Feature> {
    if filter.options() != Options::default() {
        return Some(Feature::FilterOptions);
    }
    let feature = if filter.has_long_number() { Feature::LongNumbers } else { Feature::ExtendedFilters };
    filter.is_extended().then_some(feature)
}

impl Source {
    /// Checks the syntax of its pattern and filter.
    ///
    /// # Errors
    /// What is wrong with them, and where.
    pub fn check_syntax(&self) -> Result<(), String> {
        parse_conditions(self).map(drop)
    }

    /// The feature that its filter needs, unless it is a basic one.
    #[must_use]
    pub fn filter_feature(&self) -> Option<Feature> {
        feature_of(&parse_conditions(self).ok()?.1?)
    }

    fn makes_copies(&self) -> bool {
        self.filter.contains(';')
            && matches!(parse_conditions(self), Ok((_, Some(filter))) if filter.makes_copies())
    }
}

impl Catalog {
    /// Checks that a subscription or binding may have these conditions. `before` is the row that has the name
    /// now.
    pub(super) fn check_conditions(
        &self,
        source: &Source,
        before: Option<&QueueEntry>,
        start: Option<&TopicPosition>,
    ) -> Result<(), Rejection> {
        let (_, Some(filter)) = parse_conditions(source).map_err(Rejection::Invalid)? else { return Ok(()) };
        if let Some(feature) = feature_of(&filter).filter(|feature| !feature.is_in(self.level())) {
            let needed = feature.level();
            return Err(invalid(format!(
                "filter: its syntax or size needs feature level {needed}, and the cluster \
                 is at {}: when all nodes run this version, run `phalanx cluster upgrade`",
                self.level()
            )));
        }
        if filter.options().dead_letters && source.target != 0 {
            return Err(invalid("filter: only subscriptions can `use dead_letters`"));
        }
        let bytes_before = long_filter_bytes(before.and_then(|entry| entry.source.as_ref()));
        let growth = long_filter_bytes(Some(source)).saturating_sub(bytes_before);
        if growth > 0 && self.annotation_bytes + growth > ANNOTATION_BYTES_TOTAL_MAX {
            return Err(invalid(format!(
                "long filters and annotations may have {ANNOTATION_BYTES_TOTAL_MAX} bytes: remove some first"
            )));
        }
        if !filter.makes_copies() {
            return Ok(());
        }
        if self.queue(source.topic).is_some_and(|topic| topic.settings.compact) {
            return Err(invalid(NO_COMPACTED_COPIES));
        }
        match start.and_then(|start| start.kind.as_ref()) {
            None | Some(TopicPositionKind::Latest(_)) => Ok(()),
            Some(_) => Err(invalid(NO_PAST_COPIES)),
        }
    }

    /// Rejects compaction for a topic whose filters make copies: a copy would replace its original as the
    /// newest message of their key.
    pub(super) fn check_may_compact(&self, topic: &QueueEntry) -> Result<(), Rejection> {
        let mut sources = self.subscriptions(topic).filter_map(|entry| entry.source.as_ref());
        if sources.any(Source::makes_copies) { Err(invalid(NO_COMPACTED_COPIES)) } else { Ok(()) }
    }
}
