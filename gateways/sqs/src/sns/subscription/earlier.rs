//! Earlier subscription attributes: a message in a backlog keeps the filter policy and the delivery format
//! that applied when it was published. Pure.

use phalanx_client::limits::RECORD_VALUE_BYTES_MAX;
use serde::{Deserialize, Serialize};

use super::Subscription;
use super::attributes::FILTER_POLICY;
use crate::sns::filter::{FilterPolicy, Scope};

/// A record with earlier policies, bytes. The rest is for what is added when the subscription ends.
const RECORD_BYTES_MAX: usize = RECORD_VALUE_BYTES_MAX - 4 * 1024;

/// Stored, in the record of a subscription.
#[derive(Clone, Deserialize, Serialize)]
pub(in crate::sns) struct EarlierAttributes {
    /// The sequence of the first message after the change.
    pub(in crate::sns) before: u64,
    pub(in crate::sns) is_raw: bool,
    filter_policy: String,
    filters_body: bool,
}

impl EarlierAttributes {
    pub(in crate::sns) fn filter(&self) -> Result<Option<FilterPolicy>, String> {
        let scope = if self.filters_body { Scope::Body } else { Scope::Attributes };
        FilterPolicy::parse(&self.filter_policy, scope)
    }
}

impl Subscription {
    /// Keeps the attributes of `old` for the sequences below `before`.
    pub(in crate::sns) fn remember_attributes(&mut self, old: &Self, before: u64) {
        if self.earlier.last().is_none_or(|last| last.before < before) {
            self.earlier.push(EarlierAttributes {
                before,
                is_raw: old.is_raw(),
                filter_policy: old.attribute(FILTER_POLICY).to_owned(),
                filters_body: old.scope() == Scope::Body,
            });
        }
    }

    /// Whether the record has room for its earlier attributes.
    pub(super) fn fits_record(&self) -> bool {
        self.encode().len() <= RECORD_BYTES_MAX
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    #[test]
    fn the_stored_form_of_an_ended_subscription_stays_the_same() {
        let golden = include_str!("../../../tests/stored/sns-subscription-10.json");
        let subscription: Subscription = serde_json::from_str(golden).unwrap();
        assert_eq!(subscription.backlog(), "/sns:01234567-89ab-8def-8123-456789abcdef");
        assert_eq!(json!(subscription), serde_json::from_str::<Value>(golden).unwrap());
    }
}
