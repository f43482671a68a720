//! `cluster move-queue` and `cluster balance-queues`.

use std::convert::Infallible;
use std::time::Duration;

use phalanx_client::{Admin, QueueBalance};
use serde_json::{Value, json};

use super::report_progress;
use crate::args::CommonArgs;
use crate::terminal::output::{Outcome, show};

/// Interval between progress reports; the catalog is updated equally often.
const REPORT_INTERVAL: Duration = Duration::from_secs(2);

pub(super) async fn move_queue(admin: &Admin, name: &str, shard: u64, common: &CommonArgs) -> Outcome {
    tokio::select! {
        moved = admin.move_queue(name, shard) => moved?,
        never = report_move(admin) => match never {},
    }
    show(common.output, &json!({ "moved": name, "shard": shard }), || format!("{name} is on shard {shard}"))
}

/// Reports the progress of the move on standard error. Errors are left to the move itself.
async fn report_move(admin: &Admin) -> Infallible {
    let mut last_note = String::new();
    loop {
        tokio::time::sleep(REPORT_INTERVAL).await;
        let balance = admin.report().await.ok().and_then(|report| report.queue_balance);
        if let Some(moving) = balance.and_then(|balance| balance.current_move) {
            report_progress(&mut last_note, moving.to_string());
        }
    }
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

/// The balancer's part of `cluster status`.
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
            "switched": moving.switched,
        })
    });
    json!({ "enabled": balance.enabled, "loads": loads, "current_move": current_move })
}
