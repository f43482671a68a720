//! Sends in the first region, beside those in a cluster without standbys.
//!
//! Real standbys have machines of their own. Here they take cores and disk from both clusters alike, because
//! these are measured at the same time. What differs is the work that the first region does for them.

use std::collections::VecDeque;
use std::time::{Duration, Instant};

use futures::future::{try_join, try_join_all};
use phalanx_client::{Producer, QueueSettings};

use super::{BODY_BYTES, FIRST, Outcome, Region, STANDBY, Settings, WITHOUT_STANDBYS, link};

const QUEUE: &str = "speed";
const WINDOW: usize = 1_024;
/// Time for new nodes to write the segments of their logs.
const WARM_UP: Duration = Duration::from_secs(6);
/// The unit of the times in `/proc`.
const TICK_US: f64 = 10_000.0;

struct Throughput {
    per_second: f64,
    processor_us_per_message: f64,
}

/// Returns figures, each named `row; column`.
///
/// # Errors
/// The run did not come to its end.
pub async fn run(settings: &Settings) -> Outcome<Vec<(&'static str, f64)>> {
    let _link = link(settings).await?;
    let first = Region::start(settings, FIRST)?;
    let standby = Region::start(settings, STANDBY)?;
    let plain = Region::start(settings, WITHOUT_STANDBYS)?;
    for region in [&first, &plain] {
        region.client.admin().create_queue(QUEUE, QueueSettings::default()).await?;
    }
    tokio::time::sleep(WARM_UP).await;
    first.wait_for_standbys().await?;
    let [times_with, times_without] = single_sends([&first, &plain], settings).await?;
    let (with, without) = try_join(full_window(&first, settings), full_window(&plain, settings)).await?;
    let catching_up = first.wait_for_standbys().await?;
    for region in [standby, first, plain] {
        region.destroy().await?;
    }
    let percentile_ms =
        |times: &[Duration], percent: usize| times[times.len() * percent / 100].as_secs_f64() * 1e3;
    Ok(vec![
        ("without standbys; Single sends, p50 µs", 1e3 * percentile_ms(&times_without, 50)),
        ("without standbys; p99 ms", percentile_ms(&times_without, 99)),
        ("without standbys; Full window, sent/s", without.per_second),
        ("without standbys; CPU µs a message", without.processor_us_per_message),
        ("with standbys; Single sends, p50 µs", 1e3 * percentile_ms(&times_with, 50)),
        ("with standbys; p99 ms", percentile_ms(&times_with, 99)),
        ("with standbys; Full window, sent/s", with.per_second),
        ("with standbys; CPU µs a message", with.processor_us_per_message),
        ("with standbys; Caught up after, s", catching_up.as_secs_f64()),
    ])
}

/// Sends to the regions in turn. Returns the sorted times of each.
async fn single_sends(regions: [&Region; 2], settings: &Settings) -> Outcome<[Vec<Duration>; 2]> {
    let producers = try_join_all(regions.map(|region| region.client.producer(QUEUE).open())).await?;
    let mut ticks = tokio::time::interval(Duration::from_secs(1) / settings.rate);
    let mut times = [Vec::new(), Vec::new()];
    for _ in 0..u64::from(settings.rate) * settings.length.as_secs() {
        for (producer, times) in producers.iter().zip(&mut times) {
            ticks.tick().await;
            let began = Instant::now();
            producer.send(vec![0_u8; BODY_BYTES]).await?;
            times.push(began.elapsed());
        }
    }
    times.iter_mut().for_each(|times| times.sort_unstable());
    Ok(times)
}

async fn full_window(region: &Region, settings: &Settings) -> Outcome<Throughput> {
    let producer = region.client.producer(QUEUE).window(WINDOW).open().await?;
    let before_us = processor_us(region)?;
    let began = Instant::now();
    // In one task, the first of two loads would use up the budget of each turn.
    let count = tokio::spawn(keep_sending(producer, began + settings.length)).await??;
    Ok(Throughput {
        per_second: count / began.elapsed().as_secs_f64(),
        processor_us_per_message: (processor_us(region)? - before_us) / count,
    })
}

/// Returns the number of messages, when all are confirmed.
async fn keep_sending(producer: Producer, until: Instant) -> Outcome<f64> {
    let mut in_flight = VecDeque::new();
    let mut count = 0.0;
    while Instant::now() < until {
        in_flight.push_back(producer.enqueue(vec![0_u8; BODY_BYTES]).await?);
        count += 1.0;
        if in_flight.len() > WINDOW {
            in_flight.pop_front().expect("it is not empty").await?;
        }
    }
    try_join_all(in_flight).await?;
    Ok(count)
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
