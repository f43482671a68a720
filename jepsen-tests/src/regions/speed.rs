//! Sends in the first region, with or without standbys.
//!
//! Real standbys have machines of their own. Here they run at the lowest priority, but share the disk.

use std::collections::VecDeque;
use std::time::{Duration, Instant};

use phalanx_client::{Client, QueueSettings};

use super::{BODY_BYTES, FIRST, Outcome, Region, STANDBY, Settings, link};

const QUEUE: &str = "speed";
const WINDOW: usize = 1_024;
/// Messages at full speed, for each second of [`Settings::length`].
const BURST_PER_SECOND: u64 = 100_000;
/// The unit of the times in `/proc`.
const TICK_US: f64 = 10_000.0;

/// Returns figures with their names. Processor times include sending everything to the standbys.
///
/// # Errors
/// The run did not come to its end.
pub async fn run(settings: &Settings, has_standbys: bool) -> Outcome<Vec<(&'static str, f64)>> {
    let _link = link(settings).await?;
    let first = Region::start(settings, FIRST, &[])?;
    let standby =
        has_standbys.then(|| Region::start(settings, STANDBY, &["nice", "-n", "19"])).transpose()?;
    first.client.admin().create_queue(QUEUE, QueueSettings::default()).await?;
    // Both kinds of runs get this time for checkpoints and new segments of the log.
    let rest = async || {
        tokio::time::sleep(Duration::from_secs(2)).await;
        if has_standbys {
            first.wait_for_standbys().await?;
        }
        processor_us(&first)
    };
    let before_us = rest().await?;
    let latencies = paced(&first.client, settings).await?;
    let paced_us = processor_us(&first)?;
    let count = BURST_PER_SECOND * settings.length.as_secs();
    let took = burst(&first.client, count).await?;
    let burst_us = rest().await?;
    let percentile_ms = |percent: usize| latencies[latencies.len() * percent / 100].as_secs_f64() * 1e3;
    for region in standby.into_iter().chain([first]) {
        region.destroy().await?;
    }
    Ok(vec![
        ("Fixed rate, p50 ms", percentile_ms(50)),
        ("Fixed rate, p99 ms", percentile_ms(99)),
        ("Fixed rate, CPU µs per message", (paced_us - before_us) / latencies.len() as f64),
        ("Full speed, sent/s", count as f64 / took.as_secs_f64()),
        ("Full speed, CPU µs per message", (burst_us - paced_us) / count as f64),
    ])
}

/// The sorted times of single sends.
async fn paced(client: &Client, settings: &Settings) -> Outcome<Vec<Duration>> {
    let producer = client.producer(QUEUE).open().await?;
    let mut ticks = tokio::time::interval(Duration::from_secs(1) / settings.rate);
    let mut latencies = Vec::new();
    for _ in 0..u64::from(settings.rate) * settings.length.as_secs() {
        ticks.tick().await;
        let began = Instant::now();
        producer.send(vec![0_u8; BODY_BYTES]).await?;
        latencies.push(began.elapsed());
    }
    latencies.sort_unstable();
    Ok(latencies)
}

async fn burst(client: &Client, count: u64) -> Outcome<Duration> {
    let producer = client.producer(QUEUE).window(WINDOW).open().await?;
    let (began, mut in_flight) = (Instant::now(), VecDeque::new());
    for _ in 0..count {
        in_flight.push_back(producer.enqueue(vec![0_u8; BODY_BYTES]).await?);
        if in_flight.len() > WINDOW {
            in_flight.pop_front().expect("it is not empty").await?;
        }
    }
    futures::future::try_join_all(in_flight).await?;
    Ok(began.elapsed())
}

fn processor_us(region: &Region) -> Outcome<f64> {
    let mut ticks = 0.0;
    for pid in &region.pids {
        let stat = std::fs::read_to_string(format!("/proc/{pid}/stat"))?;
        // `utime` and `stime`, counted from the end of the program's name.
        for field in stat.rsplit(") ").next().unwrap_or_default().split(' ').skip(11).take(2) {
            ticks += field.parse::<f64>()?;
        }
    }
    Ok(ticks * TICK_US)
}
