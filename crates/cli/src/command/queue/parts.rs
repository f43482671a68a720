//! How the parts of a partitioned queue are shown.

use phalanx_client::PartInfo;
use serde_json::{Value, json};

use crate::terminal::output::{table, thousands};

pub(super) fn counted(count: u32) -> String {
    if count == 1 { "1 part".to_owned() } else { format!("{count} parts") }
}

pub(super) fn text(parts: &[PartInfo]) -> String {
    let row = |part: &PartInfo| {
        vec![
            part.name.clone(),
            part.shard.to_string(),
            part.leader_node.to_string(),
            thousands(part.ready),
            thousands(part.leased),
            thousands(part.sent_total),
        ]
    };
    table(&["part", "shard", "leader", "ready", "leased", "sent"], parts.iter().map(row).collect())
}

pub(super) fn json(part: &PartInfo) -> Value {
    json!({
        "name": part.name,
        "shard": part.shard,
        "leader_node": part.leader_node,
        "ready": part.ready,
        "leased": part.leased,
        "sent_total": part.sent_total,
    })
}
