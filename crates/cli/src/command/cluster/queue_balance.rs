//! `cluster move-queue` and `cluster balance-queues`.

use phalanx_client::{Admin, QueueBalance};
use phalanx_terminal::output::{Outcome, show};
use serde_json::{Value, json};

use crate::args::CommonArgs;

pub(super) async fn move_queue(admin: &Admin, name: &str, shard: u64, common: &CommonArgs) -> Outcome {
    admin.move_queue(name, shard).await?;
    show(common.output, &json!({ "moved": name, "shard": shard }), || format!("{name} is on shard {shard}"))
}

pub(super) async fn switch(
    admin: &Admin,
    queue: Option<&str>,
    enabled: bool,
    common: &CommonArgs,
) -> Outcome {
    admin.balance_queues(queue, enabled).await?;
    show(common.output, &json!({ "queue": queue, "enabled": enabled }), || {
        let verb = if enabled { "may move" } else { "does not move" };
        format!("the balancer {verb} {}", queue.unwrap_or("queues"))
    })
}

/// Its part of `cluster status`.
pub(super) fn to_json(balance: &QueueBalance) -> Value {
    let loads: Vec<_> =
        balance.loads.iter().map(|(shard, load)| json!({ "shard": shard, "load": load })).collect();
    let current_move = balance.current_move.as_ref().map(|moving| {
        json!({
            "namespace": moving.namespace,
            "name": moving.name,
            "from_shard": moving.from_shard,
            "to_shard": moving.to_shard,
            "copied_bytes": moving.copied_bytes,
            "automatic": moving.automatic,
        })
    });
    json!({ "enabled": balance.enabled, "loads": loads, "current_move": current_move })
}
