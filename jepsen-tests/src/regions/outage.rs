//! Under load, the standbys are cut off and catch up. Then the first region is killed, and they are promoted.

use std::sync::Arc;
use std::time::{Duration, Instant, SystemTime};

use parking_lot::Mutex;
use phalanx_client::{Client, PromoteMode, Promotion, QueueSettings};
use tokio::task::JoinSet;

use super::{BODY_BYTES, FIRST, Outcome, POLL_PAUSE, Region, STANDBY, Settings, WAIT_MAX, link};

const QUEUES: [&str; 2] = ["one", "two"];
/// Load with a sound link, before and after the outage.
const CALM: Duration = Duration::from_secs(4);
/// Later, a restarted standby would try the members' own addresses, which lead past the link.
const CUT_AFTER_RESTART_MAX: Duration = Duration::from_secs(15);

/// When each message of a queue was confirmed, by its number.
type Confirmed = Arc<Mutex<Vec<SystemTime>>>;

/// Returns figures with their names, and the promises that were broken.
///
/// # Errors
/// The run did not come to its end.
pub async fn run(settings: &Settings) -> Outcome<(Vec<(&'static str, f64)>, Vec<String>)> {
    let link = link(settings).await?;
    let first = Region::start(settings, FIRST)?;
    let mut standby = Region::start(settings, STANDBY)?;
    let (confirmed, mut senders) = (QUEUES.map(|_| Confirmed::default()), JoinSet::new());
    for (queue, confirmed) in QUEUES.into_iter().zip(&confirmed) {
        first.client.admin().create_queue(queue, QueueSettings::default()).await?;
        let pause = Duration::from_secs(QUEUES.len() as u64) / settings.rate;
        senders.spawn(send(first.client.clone(), queue, pause, Arc::clone(confirmed)));
    }
    first.wait_for_standbys().await?;
    tokio::time::sleep(CALM).await;
    let calm_lag = standby.lags().await?.into_iter().max().unwrap_or_default();
    let mut violations = Vec::new();
    if standby.client.admin().promote(PromoteMode::Checked).await.is_ok() {
        return Ok((Vec::new(), vec!["it was promoted while the first region served".to_owned()]));
    }

    link.set_cut(true);
    let after_restart = (settings.length / 2).min(CUT_AFTER_RESTART_MAX);
    tokio::time::sleep(settings.length - after_restart).await;
    restart(&mut standby).await?;
    tokio::time::sleep(after_restart).await;
    let lags = [first.lags().await?, standby.lags().await?].concat();
    if lags.iter().any(|lag| *lag < settings.length) {
        violations.push(format!("after a cut of {:?}, the lags are {lags:?}", settings.length));
    }
    link.set_cut(false);
    let catching_up = first.wait_for_standbys().await?;
    tokio::time::sleep(CALM).await;
    if let Some(ended) = senders.try_join_next() {
        violations.push(format!("the first region has failed a send: {ended:?}"));
    }

    let (lost_at, began) = (SystemTime::now(), Instant::now());
    first.destroy().await?;
    senders.shutdown().await;
    let report = promote(&mut standby).await?;
    let promoting = began.elapsed();
    let (mut sent_count, mut lost_count, mut reported_lag) = (0, 0, Duration::ZERO);
    for (queue, confirmed) in QUEUES.into_iter().zip(confirmed) {
        let shard = standby.client.admin().queue_info(queue).await?.queue.shard;
        let complete_until =
            report.groups[shard as usize].complete_until.ok_or("a shard was never copied")?;
        let kept = read_all(&standby.client, queue).await?;
        let confirmed = confirmed.lock();
        violations.extend(judge(&confirmed, &kept, complete_until).map(|why| format!("{queue}: {why}")));
        sent_count += confirmed.len();
        lost_count += confirmed.len().saturating_sub(kept.len());
        reported_lag = reported_lag.max(lost_at.duration_since(complete_until).unwrap_or_default());
    }
    standby.destroy().await?;
    let figures = vec![
        ("Lag under load, s", calm_lag.as_secs_f64()),
        ("Cut off, s", settings.length.as_secs_f64()),
        ("Caught up after, s", catching_up.as_secs_f64()),
        ("Promoted after, s", promoting.as_secs_f64()),
        ("Reported as maybe lost, s", reported_lag.as_secs_f64()),
        ("Confirmed", sent_count as f64),
        ("Lost", lost_count as f64),
    ];
    Ok((figures, violations))
}

/// What is kept must be a prefix of what was sent, with all that was confirmed before the reported time.
fn judge(confirmed: &[SystemTime], kept: &[usize], complete_until: SystemTime) -> Option<String> {
    if let Some((expected, found)) = kept.iter().enumerate().find(|(expected, found)| expected != *found) {
        return Some(format!("message {found} came where {expected} was due"));
    }
    let early = complete_until.duration_since(*confirmed.get(kept.len())?).ok()?;
    Some(format!("message {} is lost, though confirmed {early:?} before the reported time", kept.len()))
}

async fn send(client: Client, queue: &str, pause: Duration, confirmed: Confirmed) -> Outcome {
    let mut ticks = tokio::time::interval(pause);
    loop {
        ticks.tick().await;
        let number = confirmed.lock().len();
        client.send(queue, [format!("{number:0BODY_BYTES$}")]).await?;
        confirmed.lock().push(SystemTime::now());
    }
}

async fn restart(standby: &mut Region) -> Outcome {
    standby.nodes[0].kill().await?;
    standby.nodes[0].spawn()?;
    Ok(())
}

/// Promotes without force, as soon as that is allowed, and kills the deciding node in the middle.
async fn promote(standby: &mut Region) -> Outcome<Promotion> {
    let (began, mut has_killed) = (Instant::now(), false);
    loop {
        match standby.client.admin().promote(PromoteMode::Checked).await {
            Ok(report) if report.waits_for.is_none() => return Ok(report),
            other if began.elapsed() > WAIT_MAX => return Err(format!("not promoted: {other:?}").into()),
            Ok(_) if !has_killed => {
                tokio::time::sleep(POLL_PAUSE * rand::random_range(0..5)).await;
                restart(standby).await?;
                has_killed = true;
            }
            _ => tokio::time::sleep(POLL_PAUSE).await,
        }
    }
}

/// The numbers of all messages before one that is sent now.
async fn read_all(client: &Client, queue: &str) -> Outcome<Vec<usize>> {
    client.send(queue, ["end"]).await?;
    let (receiver, mut numbers) = (client.receiver(queue), Vec::new());
    loop {
        let deliveries = receiver.receive(1_000, CALM).await?;
        if deliveries.is_empty() {
            return Err("a message that was sent after the promotion is not delivered".into());
        }
        for delivery in &deliveries {
            match std::str::from_utf8(delivery.body())? {
                "end" => return Ok(numbers),
                number => numbers.push(number.parse()?),
            }
        }
        futures::future::try_join_all(deliveries.into_iter().map(async |one| one.ack().await)).await?;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_an_end_that_was_confirmed_after_the_reported_time_may_be_missing() {
        let at = |seconds| SystemTime::UNIX_EPOCH + Duration::from_secs(seconds);
        let is_valid = |kept: &[usize]| judge(&[10, 20, 30].map(at), kept, at(25)).is_none();
        assert!(is_valid(&[0, 1]) && is_valid(&[0, 1, 2, 3]));
        assert!(!is_valid(&[0]) && !is_valid(&[0, 2]) && !is_valid(&[0, 1, 1]));
    }
}
