//! The exchange that a federation link of RabbitMQ declares at its upstream: a fanout that stops cycles. Pure.

use crate::codec::{FieldTable, FieldValue};
use crate::topology::arguments::{self, Arguments};

pub(super) const KIND: &str = "x-federation-upstream";
/// The argument that says through how many links a message may pass.
pub(super) const MAX_HOPS: &str = "x-max-hops";

/// Whether a message has hops left, and has not been at the link's downstream before.
pub(super) fn passes(arguments: &Arguments, headers: &FieldTable) -> bool {
    let Some(hops) = headers.get("x-received-from").and_then(FieldValue::as_array) else { return true };
    let is_downstream = |hop: &FieldTable| {
        [("cluster-name", "x-downstream-name"), ("vhost", "x-downstream-vhost")].iter().all(
            |(field, argument)| {
                let seen = hop.get(field).and_then(FieldValue::as_str);
                seen.is_some() && seen == arguments::text(arguments, argument)
            },
        )
    };
    hops_max(arguments).is_some_and(|count| (hops.len() as u64) < count)
        && !hops.iter().filter_map(FieldValue::as_table).any(is_downstream)
}

pub(super) fn hops_max(arguments: &Arguments) -> Option<u64> {
    arguments.get(MAX_HOPS)?.as_u64()
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_message_passes_unless_its_hops_are_used_up_or_it_has_been_downstream() {
        let of_link = json!({"x-max-hops": 2, "x-downstream-name": "east", "x-downstream-vhost": "/"});
        let of_link: Arguments = serde_json::from_value(of_link).unwrap();
        let hop = |cluster: &str, vhost: &str| json!({"cluster-name": cluster, "vhost": vhost});
        for (hops, expected) in [
            (json!(null), true),
            (json!([hop("west", "/")]), true),
            (json!([hop("east", "other")]), true),
            (json!([hop("east", "/")]), false),
            (json!([hop("west", "/"), hop("north", "/")]), false),
        ] {
            let headers = arguments::to_table(&Arguments::from_iter([("x-received-from".to_owned(), hops)]));
            assert_eq!(passes(&of_link, &headers), expected, "{headers:?}");
        }
    }
}
