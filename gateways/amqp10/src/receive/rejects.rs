//! Handles rejected messages in a queue without a dead-letter target. Artemis keeps them, but the queue would
//! drop them, so they are parked. But parked messages use capacity that senders need, which rejected ones
//! never do in Artemis. Beyond a share of that capacity they are moved to the queue's own dead-letter queue,
//! which has the queue's access rules.

use std::time::Duration;

use parking_lot::Mutex;
use phalanx_client::{
    Admin, Annotations, DeadLetterReason, Error, Extended, QueueInfo, QueueSettings, Selection,
    SelectionAction,
};
use phalanx_gateway::LogLimit;
use phalanx_gateway::deliver::outlast_outage;
use phalanx_gateway_amqp10_kit::connection::Link;
use phalanx_gateway_amqp10_kit::stored_names::DEAD_LETTER_SUFFIX;
use tokio::time::Instant;

use crate::Scope;
use crate::terminus::SourceQueue;

/// How long a link remembers whether its queue has a dead-letter queue.
const ANSWER_AGE_MAX: Duration = Duration::from_secs(1);
/// Parked messages may fill their queue's capacity divided by this.
const PARKED_SHARE_DIVISOR: u64 = 10;
/// The limits of a queue that names none.
const LENGTH_DEFAULT: u64 = 10_000_000;
const BYTES_DEFAULT: u64 = 8 * 1024 * 1024 * 1024;
/// The sequences that one move may name.
const MOVED_COUNT_MAX: usize = 1_000;

#[derive(Default)]
pub(super) struct Rejects {
    last_answer: Mutex<Option<(Instant, bool)>>,
}

impl Rejects {
    /// Whether a rejected message is parked instead. If the settings cannot be read, it is.
    pub(super) async fn are_parked(&self, scope: &Scope, link: &Link, queue: &SourceQueue) -> bool {
        if queue.follows_rabbitmq() {
            return false;
        }
        let last_answer = *self.last_answer.lock();
        if let Some((_, answer)) = last_answer.filter(|(at, _)| at.elapsed() < ANSWER_AGE_MAX) {
            return answer;
        }
        let admin = scope.own_client().admin();
        let info = outlast_outage(|| !link.has_ended(), |_| admin.queue_info(&queue.name)).await;
        let has_target = info.is_ok_and(|info| dead_letters_rejected(&info));
        *self.last_answer.lock() = Some((Instant::now(), !has_target));
        !has_target
    }
}

/// Call it with the sequences that a link has just parked. If it fails, they stay parked.
pub(super) async fn make_room(scope: &Scope, queue: &str, sequences: &[u64]) {
    static WARNINGS: LogLimit = LogLimit::new();
    let admin = scope.own_client().admin();
    if !admin.queue_info(queue).await.is_ok_and(|info| info.parked > parked_max(&info)) {
        return;
    }
    let moved_to = move_parked(&admin, queue, sequences).await;
    if let Some(silent) = WARNINGS.admit() {
        tracing::warn!(queue, ?moved_to, silent, "rejected messages pile up: set a dead-letter queue");
    }
}

/// Returns the name of the queue that gets them.
async fn move_parked(admin: &Admin, queue: &str, sequences: &[u64]) -> Result<String, Error> {
    let name = format!("{queue}{DEAD_LETTER_SUFFIX}");
    let target = match admin.extended().queue_info(&name).await {
        Err(error) if error.is_queue_missing() => {
            let mut settings: Extended<QueueSettings> = QueueSettings::default().into();
            settings.extra.ignore_groups = true;
            admin.extended().create_queue(&name, "", settings, Annotations::new()).await?
        }
        found => found?.queue(),
    };
    if !target.extra.ignore_groups {
        return Err(Error::Invalid { message: format!("'{name}' is an ordinary queue, with other readers") });
    }
    for page in sequences.chunks(MOVED_COUNT_MAX) {
        let parked = Selection { sequences: page.to_vec(), parked: true, ..Selection::default() };
        admin.run_on_selection(queue, parked, SelectionAction::Move(name.clone())).await?.finish().await?;
    }
    Ok(name)
}

/// The settings of a queue, and then those of its policies.
fn layers(info: &QueueInfo) -> impl Iterator<Item = &QueueSettings> {
    std::iter::once(&info.queue.settings).chain(info.queue.policies.iter().map(|policy| &policy.settings))
}

fn dead_letters_rejected(info: &QueueInfo) -> bool {
    let is_listed = |settings: &QueueSettings| settings.dead_letter_on.contains(&DeadLetterReason::Rejected);
    layers(info).any(|settings| settings.dead_letter.is_some())
        && (is_listed(&info.queue.settings)
            || layers(info).all(|settings| settings.dead_letter_on.is_empty() || is_listed(settings)))
}

fn parked_max(info: &QueueInfo) -> u64 {
    let length_max = layers(info).filter_map(|settings| settings.length_max).min().unwrap_or(LENGTH_DEFAULT);
    let bytes_max = layers(info).filter_map(|settings| settings.bytes_max).min().unwrap_or(BYTES_DEFAULT);
    let mean_bytes = info.bytes / (info.ready + info.leased + info.parked).max(1);
    length_max.min(bytes_max / mean_bytes.max(1)) / PARKED_SHARE_DIVISOR
}
