//! `phalanx queue consumers`, and the consumers in `queue info`.

use std::time::SystemTime;

use phalanx_client::{Admin, ConsumerInfo, QueueInfo};
use phalanx_formats::escape::escape_line;
use serde::Serialize;
use serde_json::json;

use crate::args::OutputFormat;
use crate::terminal::messages::print;
use crate::terminal::output::{Outcome, duration, millis, show, table, thousands};

/// Runs `phalanx queue consumers`.
pub async fn consumers(admin: &Admin, name: &str, output: OutputFormat) -> Outcome {
    let consumers = admin.queue_info(name).await?.consumers;
    let rows: Vec<ConsumerJson> = consumers.iter().map(ConsumerJson::of).collect();
    show(output, &json!({ "queue": name, "consumers": rows }), || {
        if consumers.is_empty() { "no consumers".to_owned() } else { consumers_table(&consumers) }
    })
}

/// A consumer, as `--output json` shows it.
#[derive(Serialize)]
pub struct ConsumerJson {
    consumer_id: Option<String>,
    name: String,
    attached: bool,
    in_hand: u32,
    window_messages: u32,
    priority: u32,
    stands_by: bool,
    user: Option<String>,
    address: Option<String>,
    since_ms: Option<u64>,
    acked_total: Option<u64>,
}

impl ConsumerJson {
    /// Converts what the cluster reports.
    pub fn of(consumer: &ConsumerInfo) -> Self {
        Self {
            consumer_id: consumer.consumer_id.map(|id| id.to_string()),
            name: consumer.name.clone(),
            attached: consumer.attached,
            in_hand: consumer.in_hand,
            window_messages: consumer.window_messages,
            priority: consumer.priority,
            stands_by: consumer.stands_by,
            user: Some(consumer.user.clone()).filter(|user| !user.is_empty()),
            address: Some(consumer.address.clone()).filter(|address| !address.is_empty()),
            since_ms: consumer.since.map(print::unix_ms),
            acked_total: consumer.since.map(|_| consumer.acked_total),
        }
    }
}

/// The table of a queue's consumers.
pub fn consumers_table(consumers: &[ConsumerInfo]) -> String {
    let row = |consumer: &ConsumerInfo| {
        vec![
            consumer.name.clone(),
            consumer.consumer_id.map(|id| id.to_string()).unwrap_or_default(),
            match (consumer.attached, consumer.stands_by) {
                (true, true) => format!("standby, priority {}", consumer.priority),
                (true, false) => "attached".to_owned(),
                (false, _) => "away".to_owned(),
            },
            format!("{} / {}", consumer.in_hand, consumer.window_messages),
            consumer.user.clone(),
            consumer.address.clone(),
            consumer.since.map(ago).unwrap_or_default(),
            consumer.since.map(|_| thousands(consumer.acked_total)).unwrap_or_default(),
        ]
    };
    let head = ["consumer", "id", "state", "in flight / window", "user", "address", "since", "acked"];
    table(&head, consumers.iter().map(row).collect())
}

/// The line that names the last consumer, while the queue has none.
pub fn last_consumer_line(info: &QueueInfo) -> Option<String> {
    let last = info.last_consumer.as_ref()?;
    let left = info.last_consumer_left?;
    let known: Vec<&str> = [&last.name, &last.user, &last.address]
        .into_iter()
        .map(String::as_str)
        .filter(|part| !part.is_empty())
        .collect();
    let who = if known.is_empty() { String::new() } else { format!(": {}", known.join(", ")) };
    Some(format!("the last consumer left {}{}", ago(left), escape_line(&who)))
}

fn ago(time: SystemTime) -> String {
    format!("{} ago", duration(millis(time.elapsed().unwrap_or_default())))
}
