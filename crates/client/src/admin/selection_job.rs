//! Counts, deletes, moves or redrives selected messages of a queue, page by page.

use std::time::{Duration, SystemTime};

use bytes::Bytes;
use phalanx_levels::Feature;
use phalanx_proto::v1;
use tokio::time::Instant;

use super::{Admin, MessageState, Peek, QueueInfo};
use crate::call::Idempotency;
use crate::client::queues_client;
use crate::error::Error;
use crate::message::nonzero_unix_ms;
use crate::parts::PartInfo;
use crate::router::QueueKey;

/// The suffix of the dead-letter queue of a Service Bus entity.
const OWN_DEAD_LETTER_SUFFIX: &str = "/$deadletterqueue";
/// Maximum number of messages that one call may scan.
const PAGE_MESSAGES_MAX: u32 = 1_000;
/// With a rate limit, a page has no more messages than the rate allows in this time.
const PAGE_TIME: Duration = Duration::from_millis(250);

/// A filter that selects the messages that meet all its conditions. The default selects every message.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Selection {
    /// Selects messages with these sequences, at most 1,000. Empty matches all.
    pub sequences: Vec<u64>,
    /// Selects messages with this ordering key. Empty matches all.
    pub group: Bytes,
    /// Selects messages whose headers match this expression, such as `region = 'eu' and amount >= 10.5`.
    /// Empty matches all.
    pub filter: String,
    /// Selects messages whose bodies have this prefix.
    pub body_prefix: Bytes,
    /// Selects messages that were sent at or after this time, by the cluster's clock.
    pub sent_from: Option<SystemTime>,
    /// Selects messages that were sent before this time.
    pub sent_until: Option<SystemTime>,
    /// Selects only parked messages. In a subscription, only parked messages can be deleted, and below
    /// feature level 9 only they can be moved.
    pub parked: bool,
    /// Selects messages whose bodies contain these bytes. In a job, this requires feature level 6.
    pub body_contains: Bytes,
    /// Selects messages in this state. In a job, any state other than parked requires feature level 6.
    pub state: Option<MessageState>,
}

impl Selection {
    /// Expresses the parked state with the `parked` flag, which all nodes support.
    pub(super) fn normalized(self) -> Self {
        match self.state {
            Some(MessageState::Parked) => Self { parked: true, state: None, ..self },
            _ => self,
        }
    }

    /// The conditions that have no field of their own in requests: all but `group` and `parked`. `None` if
    /// there are none.
    pub(super) fn to_wire(&self) -> Option<v1::Selection> {
        let selection = v1::Selection {
            sequences: self.sequences.clone(),
            filter: self.filter.clone(),
            body_prefix: self.body_prefix.clone(),
            sent_from_ms: self.sent_from.map_or(0, nonzero_unix_ms),
            sent_until_ms: self.sent_until.map_or(0, nonzero_unix_ms),
            body_contains: self.body_contains.clone(),
            state: self.state.map_or(0, |state| state.to_wire().into()),
        };
        (selection != v1::Selection::default()).then_some(selection)
    }
}

/// The action that a [`SelectionJob`] applies to the selected messages.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum SelectionAction {
    /// Counts the messages without changing them.
    Count,
    /// Deletes the messages.
    Delete,
    /// Moves the messages to this queue, topic or subscription, in order and exactly once.
    Move(String),
    /// Moves each dead letter back to the queue that it came from.
    MoveBack,
    /// Makes parked messages available again, as if they had never been delivered. From feature level 10,
    /// deferred Service Bus messages stay parked unless [`Selection::sequences`] names them.
    Redrive,
    /// Ends the leases of messages in flight, as if they had expired. A hold that covers such a message is
    /// released.
    EndLease,
}

/// Progress of a [`SelectionJob`].
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct SelectionProgress {
    /// The number of messages that were scanned.
    pub looked_at: u64,
    /// The number of messages that matched the selection.
    pub chosen: u64,
    /// The number of messages to which the action was applied. It misses those of a call whose response was
    /// lost.
    pub done: u64,
    /// The number of selected messages that were skipped because they are in flight.
    pub leased: u64,
    /// The number of selected messages that cannot be moved back, because their original queue is unknown or
    /// does not exist.
    pub homeless: u64,
}

/// A job that applies an action to selected messages of a queue, page by page. See
/// [`Admin::run_on_selection`].
///
/// The job stops after the current page if it is dropped or its process ends. Starting it again continues
/// with the messages that are left.
#[derive(Debug)]
#[must_use = "nothing happens until `finish` or `next`"]
pub struct SelectionJob {
    admin: Admin,
    key: QueueKey,
    request: v1::SiftRequest,
    so_far: SelectionProgress,
    rate: Option<u32>,
    /// When the rate limit allows the next page.
    next_due: Option<Instant>,
    is_finished: bool,
    /// The remaining parts of a partitioned queue, with the next one last.
    parts: Vec<PartInfo>,
}

impl Admin {
    /// Creates a job that applies `action` to the messages of a queue that match `which`. Messages that
    /// arrive later are not affected, and neither are messages in flight, except by
    /// [`SelectionAction::EndLease`].
    ///
    /// ```
    /// # phalanx_memory::example(async |client| {
    /// use phalanx_client::{QueueSettings, Selection, SelectionAction};
    ///
    /// let admin = client.admin();
    /// for queue in ["jobs", "later"] {
    ///     admin.create_queue(queue, QueueSettings::default()).await?;
    /// }
    /// client.send("jobs", ["resize 1", "print 2", "resize 3"]).await?;
    /// let resize = Selection { body_prefix: "resize".into(), ..Selection::default() };
    /// let job = admin.run_on_selection("jobs", resize, SelectionAction::Move("later".into())).await?;
    /// let moved = job.finish().await?;
    /// assert_eq!(moved.done, 2);
    /// # Ok(())
    /// # });
    /// ```
    ///
    /// # Errors
    /// Returns [`Error::QueueNotFound`] if the queue does not exist. Returns an
    /// [unsupported](Error::is_unsupported) error if some node may not support a condition, because that node
    /// would ignore it and select too many messages.
    pub async fn run_on_selection(
        &self,
        queue: &str,
        which: Selection,
        action: SelectionAction,
    ) -> Result<SelectionJob, Error> {
        let which = which.normalized();
        if !which.body_contains.is_empty() || which.state.is_some() {
            self.lookup_at_take_level(queue, "a selection by state or by a part of the body").await?;
        }
        let info = self.extended().queue_info(queue).await?;
        self.check_uid(queue, info.queue.uid)?;
        let (action, target) = match action {
            SelectionAction::Count => (v1::SiftAction::Count, String::new()),
            SelectionAction::Delete => (v1::SiftAction::Delete, String::new()),
            SelectionAction::Move(target) => (v1::SiftAction::Move, target),
            SelectionAction::MoveBack => (v1::SiftAction::Move, String::new()),
            SelectionAction::EndLease => (v1::SiftAction::EndLease, String::new()),
            SelectionAction::Redrive => (v1::SiftAction::Redrive, String::new()),
        };
        let request = v1::SiftRequest {
            namespace: self.namespace(),
            name: queue.to_owned(),
            uid: info.queue.uid,
            action: action.into(),
            target,
            from_sequence: 0,
            // Excludes messages that arrive later, also for a delayed copy of a call.
            end_sequence: if which.parked { info.next_sequence } else { self.end_sequence(&info).await? },
            group: which.group.clone(),
            parked: which.parked,
            selection: which.to_wire(),
            max_messages: PAGE_MESSAGES_MAX,
            end_token: 0,
        };
        let admin = self.clone();
        let key = self.client.key(queue);
        let parts = info.parts().iter().rev().cloned().collect();
        let mut job = SelectionJob {
            admin,
            key,
            request,
            so_far: SelectionProgress::default(),
            rate: None,
            next_due: None,
            is_finished: false,
            parts,
        };
        job.begin_next_part();
        Ok(job)
    }

    /// Returns a sequence that is above those of all current messages, and at most that of the next message.
    ///
    /// A subscription's `next_sequence` can be lower than this while messages wait in its topic. Taking those
    /// into account needs permission to browse.
    ///
    /// # Errors
    /// Returns [`Error::QueueNotFound`] if the queue does not exist.
    pub async fn end_sequence(&self, info: &QueueInfo) -> Result<u64, Error> {
        if !info.queue.name.contains('/') || info.ready == 0 {
            return Ok(info.next_sequence);
        }
        let newest = Peek { max_messages: 1, newest_first: true, body_bytes_max: Some(0), ..Peek::default() };
        match self.peek(&info.queue.name, newest).await {
            Ok(page) => Ok(page.messages.first().map_or(0, |last| last.sequence + 1).max(info.next_sequence)),
            Err(error) if error.is_unsupported() || matches!(error, Error::Denied { .. }) => {
                Ok(info.next_sequence)
            }
            Err(error) => Err(error),
        }
    }

    /// Checks whether messages of `queue` may be moved to `target`, without moving any.
    ///
    /// # Errors
    /// Returns the error that the move would return. An older node checks only that the target exists.
    pub async fn check_move(&self, queue: &str, target: &str) -> Result<(), Error> {
        let key = self.client.key(queue);
        self.client
            .shared
            .with_parts(&key, |count| self.check_move_from(key.all_parts(count).remove(0), target))
            .await
    }

    async fn check_move_from(&self, key: QueueKey, target: &str) -> Result<(), Error> {
        let request = v1::SiftRequest {
            namespace: self.namespace(),
            name: key.name.to_string(),
            action: v1::SiftAction::CheckMove.into(),
            target: target.to_owned(),
            ..v1::SiftRequest::default()
        };
        let shared = &self.client.shared;
        let call = shared.call(shared.to_queue(&key, Idempotency::ReadOnly), |target, _| {
            let request = request.clone();
            async move { queues_client(&target).sift(request).await }
        });
        match call.await {
            Err(Error::Invalid { message }) if message.starts_with("action") => {
                self.lookup(target).await.map(drop)
            }
            checked => checked.map(drop),
        }
    }

    /// Returns whether the cluster can move messages that are not parked out of this subscription.
    ///
    /// # Errors
    /// Returns [`Error::QueueNotFound`] if the subscription does not exist.
    pub async fn can_move_from_subscription(&self, name: &str) -> Result<bool, Error> {
        Ok(Feature::SubscriptionMoves.is_in(self.lookup(name).await?.feature_level))
    }

    /// Returns whether [`SelectionAction::Redrive`] skips the deferred messages of this queue.
    ///
    /// # Errors
    /// Returns [`Error::QueueNotFound`] if the queue does not exist.
    pub async fn redrive_leaves_deferred(&self, name: &str) -> Result<bool, Error> {
        let target = self.queue_info(name).await?.queue.settings.dead_letter.unwrap_or_default();
        let is_of_service_bus =
            [name, target.as_str()].iter().any(|one| one.ends_with(OWN_DEAD_LETTER_SUFFIX));
        Ok(is_of_service_bus && Feature::FailedParks.is_in(self.lookup(name).await?.feature_level))
    }

    /// An alias of [`run_on_selection`](Self::run_on_selection), kept for compatibility.
    ///
    /// # Errors
    /// Returns the same errors as [`Self::run_on_selection`].
    pub async fn sift(
        &self,
        queue: &str,
        which: Selection,
        action: SelectionAction,
    ) -> Result<SelectionJob, Error> {
        self.run_on_selection(queue, which, action).await
    }
}

impl SelectionJob {
    /// Limits the job to `per_second` messages per second.
    pub fn rate(mut self, per_second: u32) -> Self {
        let page = f64::from(per_second) * PAGE_TIME.as_secs_f64();
        self.request.max_messages = (page as u32).clamp(1, PAGE_MESSAGES_MAX);
        self.rate = Some(per_second.max(1));
        self
    }

    /// Excludes the messages from `end_sequence` on.
    ///
    /// To resume an earlier job, pass the `next_sequence` that the queue had when that job started, so that
    /// messages which have arrived since are not affected.
    pub fn before_sequence(mut self, end_sequence: u64) -> Self {
        self.request.end_sequence = self.request.end_sequence.min(end_sequence.max(1));
        for part in &mut self.parts {
            part.next_sequence = part.next_sequence.min(end_sequence.max(1));
        }
        self
    }

    /// Processes the next page. Returns the progress so far, or `None` if the job is finished. After an
    /// error, call it again to continue.
    ///
    /// # Errors
    /// Returns [`Error::Invalid`] if the filter is invalid, and [`Error::QueueNotFound`] if the target does
    /// not exist. Returns [`Error::QueueNotFound`] or [`Error::QueueGone`] if the queue has been deleted.
    pub async fn next(&mut self) -> Result<Option<SelectionProgress>, Error> {
        if self.is_finished {
            return Ok(None);
        }
        if let Some(due) = self.next_due {
            tokio::time::sleep_until(due).await;
        }
        let began_at = self.next_due.unwrap_or_else(Instant::now);
        let shared = &self.admin.client.shared;
        let request = &self.request;
        // A retry would end the lease of the message's next consumer.
        let ends_leases = request.action() == v1::SiftAction::EndLease;
        let idempotency = if ends_leases { Idempotency::NotIdempotent } else { Idempotency::Idempotent };
        let response = shared
            .call(shared.to_queue(&self.key, idempotency), |target, _| {
                let request = request.clone();
                async move { queues_client(&target).sift(request).await }
            })
            .await?;
        // Do not catch up on time lost in an outage, because consumers would get a burst.
        let page_time = |rate| Duration::from_secs_f64(response.done as f64 / f64::from(rate));
        self.next_due = self.rate.map(|rate| (began_at + page_time(rate)).max(Instant::now()));
        self.so_far.looked_at += response.looked_at;
        self.so_far.chosen += response.chosen;
        self.so_far.done += response.done;
        self.so_far.leased += response.leased;
        self.so_far.homeless += response.homeless;
        self.request.end_token = response.end_token;
        self.is_finished = response.next_sequence == 0 && !self.begin_next_part();
        self.request.from_sequence = response.next_sequence;
        Ok(Some(self.so_far))
    }

    /// Switches to the next part of a partitioned queue. Returns `false` if none is left.
    fn begin_next_part(&mut self) -> bool {
        let Some(part) = self.parts.pop() else { return false };
        self.key = self.admin.client.key(&part.name);
        self.request.name = part.name;
        self.request.uid = part.uid;
        self.request.end_token = 0;
        self.request.end_sequence = part.next_sequence;
        true
    }

    /// Processes all remaining pages, and returns the final progress.
    ///
    /// # Errors
    /// Returns the same errors as [`Self::next`]. Pages that were already processed are not rolled back.
    pub async fn finish(mut self) -> Result<SelectionProgress, Error> {
        while self.next().await?.is_some() {}
        Ok(self.so_far)
    }
}
