//! A queue's share of its namespace's byte quota, which counts `bytes_max`.
//!
//! The share starts at `x-max-length-bytes`. But it must also hold properties and unacknowledged messages,
//! which RabbitMQ does not count. So it never evicts messages, and grows on demand.

use phalanx_client::{Client, Error, Extended, QueueSettings};
use phalanx_gateway::LogLimit;

use super::declared::{BODY_BYTES_MAX, BYTES_MAX};
use super::{DeclaredQueue, LengthLimits};

/// A message may be larger in its queue than its sender knows.
const SPARE_BYTES: u64 = 4_096;
/// A share grows by this fraction more than is needed, so that it seldom does.
const GROWTH_DIVISOR: u64 = 8;

/// Stores settings, with the first share of the quota if there is one.
pub(in crate::topology) async fn within_quota<T, F: Future<Output = Result<T, Error>>>(
    limits: &LengthLimits,
    queue: &str,
    mut settings: Extended<QueueSettings>,
    store: impl Fn(Extended<QueueSettings>) -> F,
) -> Result<T, Error> {
    static LOG_LIMIT: LogLimit = LogLimit::new();
    let outcome = store(settings.clone()).await;
    let is_over = outcome.as_ref().is_err_and(is_over_quota);
    let Some(bytes) = settings.extra.ready_bytes_max.filter(|_| is_over) else { return outcome };
    set_share(&mut settings, bytes);
    let can_grow = limits.evict_only_ready(&mut settings);
    let stored = store(settings).await?;
    if !can_grow && let Some(silent) = LOG_LIMIT.admit() {
        tracing::warn!(
            queue,
            silent,
            "under a byte quota, max-length-bytes also counts properties and unacknowledged messages"
        );
    }
    Ok(stored)
}

/// Makes room for this many more bytes, if the quota has it. `None`: for any message within the limit of a
/// queue that is in use. Returns whether the settings have changed.
pub(in crate::topology) async fn grow_share(
    client: &Client,
    name: &str,
    wanted_bytes: Option<u64>,
) -> Result<bool, Error> {
    let admin = client.admin();
    let admin = admin.extended();
    let info = admin.queue_info(name).await?;
    let queue = info.queue();
    let mut settings = queue.settings();
    let (Some(share), Some(limit)) = (settings.bytes_max, settings.extra.ready_bytes_max) else {
        return Ok(false);
    };
    let mut may_grow = settings.extra.evicts_only_ready && DeclaredQueue::of(&queue).is_some();
    for policy in queue.policies() {
        may_grow &= policy.settings().bytes_max.is_none();
    }
    let wanted_bytes = wanted_bytes.or((info.bytes > 0).then_some(limit.min(BODY_BYTES_MAX)));
    let Some(wanted_bytes) = wanted_bytes.filter(|_| may_grow) else { return Ok(false) };
    let needed = info.bytes + wanted_bytes;
    if share >= (needed + SPARE_BYTES).min(BYTES_MAX) {
        return Ok(false);
    }
    let ample = needed + needed / GROWTH_DIVISOR + SPARE_BYTES;
    let scant = needed.max(share + wanted_bytes / GROWTH_DIVISOR + 1);
    for bytes in [ample, scant] {
        set_share(&mut settings, bytes.min(BYTES_MAX));
        let annotations = Some(queue.annotations.clone());
        match admin.update_queue(name, settings.clone(), annotations, Some(queue.version)).await {
            Ok(_) | Err(Error::VersionMismatch { .. }) => return Ok(true),
            Err(error) if is_over_quota(&error) => {}
            Err(error) => return Err(error),
        }
    }
    Ok(false)
}

/// Gives the share up, so that [`within_quota`] takes a new one. A size that is an operator's stays.
pub(in crate::topology) fn release_share(settings: &mut Extended<QueueSettings>) {
    let is_first_share =
        settings.extra.ready_bytes_max.is_some_and(|limit| settings.bytes_max == Some(limit));
    if std::mem::take(&mut settings.extra.evicts_only_ready) || is_first_share {
        set_share(settings, BYTES_MAX);
    }
}

/// The largest body follows the share, unless an operator has set a lower limit.
fn set_share(settings: &mut Extended<QueueSettings>, bytes: u64) {
    let derived = settings.bytes_max.replace(bytes).map(|before| before.min(BODY_BYTES_MAX));
    let own = settings.body_bytes_max.filter(|body| Some(*body) != derived);
    settings.body_bytes_max = Some(own.unwrap_or(BODY_BYTES_MAX).min(bytes));
}

pub(super) fn is_over_quota(error: &Error) -> bool {
    matches!(error, Error::Other { reason, .. } if reason == "QUOTA_EXCEEDED")
}
