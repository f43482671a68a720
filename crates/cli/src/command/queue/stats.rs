//! `phalanx queue stats` and `queue history`.

use std::time::{Duration, SystemTime};

use phalanx_client::{
    Admin, Client, Error, HistorySample, QueueFilter, QueueStats, QueueStatsPage, QueueStatsQuery,
    QueueStatsReader,
};
use phalanx_host::PROTOCOLS;
use phalanx_operator::messages::dead_letter_queues;
use serde_json::{Value, json};

use crate::args::{OutputFormat, QueueStatsArgs};
use crate::terminal::messages::print::unix_ms;
use crate::terminal::output::{self, Failure, Outcome, duration, millis, show, table, thousands};

/// Time between the two reads that an estimate needs for its rates.
const ESTIMATE_PAUSE: Duration = Duration::from_secs(1);

/// Rows of one page.
const PAGE_ROWS_MAX: u32 = 1_000;

/// Runs `phalanx queue stats`.
pub async fn stats(client: &Client, args: &QueueStatsArgs, output: OutputFormat) -> Outcome {
    let page = read_with_dead_letter_queues(client, &args.query()).await?;
    if page.is_estimate {
        output::note(
            "nodes of an older version responded: at most 500 queues are shown, with rates measured over 1 s",
        );
    }
    show(output, &page_json(&page), || format!("{}\n{}", page_table(&page), summary(&page, args.skip)))?;
    fail_if_missing(&page.missing_shards)
}

/// Runs `phalanx queue history`.
pub async fn history(admin: &Admin, name: Option<&str>, output: OutputFormat) -> Outcome {
    let history = match name {
        Some(name) => admin.queue_history(name).await,
        None => admin.cluster_history().await,
    };
    let history = history.map_err(with_upgrade_hint)?;
    let samples: Vec<Value> = history.samples.iter().map(sample_json).collect();
    show(output, &json!({ "samples": samples, "missing_shards": history.missing_shards }), || {
        let now = history.samples.last().map_or(SystemTime::UNIX_EPOCH, |sample| sample.at);
        let head = ["when", "waiting", "in flight", "sent/s", "delivered/s", "acked/s", "consumers"];
        table(&head, history.samples.iter().map(|sample| sample_row(sample, now)).collect())
    })?;
    fail_if_missing(&history.missing_shards)
}

/// Converts client errors. If nodes are too old for the call, the message says so.
pub fn with_upgrade_hint(error: Error) -> Failure {
    if error.is_unsupported() {
        return Failure::new(
            "a node of an older version does not know this command (it works when all nodes run this one)",
        );
    }
    error.into()
}

/// Reads statistics, and marks the dead-letter queues of gateways. Nodes do not know those, so the two
/// filters that depend on them are applied here.
async fn read_with_dead_letter_queues(
    client: &Client,
    query: &QueueStatsQuery,
) -> Result<QueueStatsPage, Error> {
    let admin = client.admin();
    let mut page = read_with_rates(&admin, query).await?;
    // Do not ask the gateways, which would wait for those shards.
    if !page.missing_shards.is_empty() {
        return Ok(page);
    }
    let dead = dead_letter_queues(client, PROTOCOLS).await;
    if dead.names.is_empty() || !matches!(query.filter, QueueFilter::DeadLetters | QueueFilter::NoConsumer) {
        page.queues.iter_mut().for_each(|queue| dead.mark(queue));
        return Ok(page);
    }
    let wants_dead = query.filter == QueueFilter::DeadLetters;
    let mut wider = query.clone();
    wider.filter = if wants_dead { QueueFilter::All } else { query.filter };
    wider.offset = 0;
    wider.limit = PAGE_ROWS_MAX;
    let mut rows = Vec::new();
    loop {
        let mut page = read_with_rates(&admin, &wider).await?;
        page.queues.iter_mut().for_each(|queue| dead.mark(queue));
        rows.extend(page.queues.drain(..).filter(|queue| queue.is_dead_letter_target == wants_dead));
        wider.offset += PAGE_ROWS_MAX;
        if u64::from(wider.offset) >= page.matching || !page.missing_shards.is_empty() {
            page.matching = rows.len() as u64;
            page.queues.extend(rows.into_iter().skip(query.offset as usize).take(query.limit as usize));
            return Ok(page);
        }
    }
}

async fn read_with_rates(admin: &Admin, query: &QueueStatsQuery) -> Result<QueueStatsPage, Error> {
    let reader = QueueStatsReader::default();
    let page = reader.read(admin, query).await?;
    if !page.is_estimate {
        return Ok(page);
    }
    tokio::time::sleep(ESTIMATE_PAUSE).await;
    reader.read(admin, query).await
}

/// Fails if shards are missing, so that a script cannot mistake the result for complete.
fn fail_if_missing(shards: &[u64]) -> Outcome {
    let shards: Vec<String> = shards.iter().map(|shard| format!("shard {shard}")).collect();
    if shards.is_empty() {
        return Ok(());
    }
    let shards = shards.join(", ");
    Err(Failure::new(format!(
        "no answer for the queues of {shards} (`phalanx cluster status` shows the leaders)"
    )))
}

fn page_table(page: &QueueStatsPage) -> String {
    let head = [
        "queue",
        "condition",
        "waiting",
        "oldest",
        "in flight",
        "delayed",
        "parked",
        "sent/s",
        "acked/s",
        "consumers",
        "full",
    ];
    let row = |queue: &QueueStats| {
        vec![
            queue.name.clone(),
            queue.condition.to_string(),
            thousands(queue.waiting),
            queue.oldest_age.map(millis).map_or(String::new(), duration),
            thousands(queue.in_flight),
            thousands(queue.delayed),
            thousands(queue.parked),
            rate(queue.sent_per_second),
            rate(queue.acked_per_second),
            queue.consumers.to_string(),
            format!("{:.0} %", queue.fullness * 100.0),
        ]
    };
    table(&head, page.queues.iter().map(row).collect())
}

fn summary(page: &QueueStatsPage, skipped: u32) -> String {
    let shown = page.queues.len() as u64;
    let skipped = u64::from(skipped);
    let totals = &page.totals;
    let rows = match shown {
        0 => "none".to_owned(),
        _ => format!("{} to {}", thousands(skipped + 1), thousands(skipped + shown)),
    };
    format!(
        "{rows} of {}. In the namespace: {} of {} in trouble, {} waiting, {}/s sent, {}/s acked",
        thousands(page.matching),
        thousands(totals.in_trouble),
        thousands(totals.queues),
        thousands(totals.waiting),
        rate(totals.sent_per_second),
        rate(totals.acked_per_second),
    )
}

fn sample_row(sample: &HistorySample, now: SystemTime) -> Vec<String> {
    let ago_ms = now.duration_since(sample.at).map_or(0, millis);
    vec![
        if ago_ms == 0 { "now".to_owned() } else { format!("{} ago", duration(ago_ms)) },
        thousands(sample.waiting),
        thousands(sample.in_flight),
        rate(sample.sent_per_second),
        rate(sample.delivered_per_second),
        rate(sample.acked_per_second),
        thousands(sample.consumers),
    ]
}

/// Formats a rate. Small rates get decimals, so that one message a minute does not look like none.
pub fn rate(per_second: f64) -> String {
    if per_second == 0.0 || per_second >= 10.0 {
        thousands(per_second.round() as u64)
    } else {
        format!("{per_second:.2}")
    }
}

fn page_json(page: &QueueStatsPage) -> Value {
    let totals = &page.totals;
    json!({
        "queues": page.queues.iter().map(queue_json).collect::<Vec<_>>(),
        "matching": page.matching,
        "totals": {
            "queues": totals.queues,
            "in_trouble": totals.in_trouble,
            "waiting": totals.waiting,
            "in_flight": totals.in_flight,
            "parked": totals.parked,
            "dead_letters": totals.dead_letters,
            "sent_per_s": totals.sent_per_second,
            "acked_per_s": totals.acked_per_second,
        },
        "missing_shards": page.missing_shards,
        "is_estimate": page.is_estimate,
    })
}

fn queue_json(queue: &QueueStats) -> Value {
    json!({
        "name": queue.name,
        "uid": queue.uid,
        "shard": queue.shard,
        "is_subscription": queue.is_subscription,
        "condition": queue.condition.to_string().replace(' ', "-"),
        "waiting": queue.waiting,
        "delayed": queue.delayed,
        "in_flight": queue.in_flight,
        "parked": queue.parked,
        "deferred": queue.deferred,
        "bytes": queue.bytes,
        "groups": queue.groups,
        "oldest_age_ms": queue.oldest_age.map(millis),
        "consumers": queue.consumers,
        "sent_per_s": queue.sent_per_second,
        "delivered_per_s": queue.delivered_per_second,
        "acked_per_s": queue.acked_per_second,
        "fullness": queue.fullness,
        "schedules": queue.schedules,
        "dead_letter": Some(&queue.dead_letter).filter(|name| !name.is_empty()),
        "is_dead_letter_target": queue.is_dead_letter_target,
        "trend": queue.trend,
        "no_consumer_since_ms": queue.no_consumer_since.map(unix_ms),
        "growing_since_ms": queue.growing_since.map(unix_ms),
    })
}

fn sample_json(sample: &HistorySample) -> Value {
    json!({
        "at_ms": unix_ms(sample.at),
        "waiting": sample.waiting,
        "in_flight": sample.in_flight,
        "consumers": sample.consumers,
        "sent_per_s": sample.sent_per_second,
        "delivered_per_s": sample.delivered_per_second,
        "acked_per_s": sample.acked_per_second,
    })
}
