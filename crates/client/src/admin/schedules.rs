//! Cron schedules, with which a queue sends a message to itself at recurring times.

use std::time::SystemTime;

use phalanx_proto::v1;

use super::{Admin, system_time};
use crate::call::Idempotency;
use crate::client::queues_client;
use crate::error::Error;
use crate::message::Message;

/// A message that a queue sends to itself at recurring times.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Schedule {
    /// Name of the schedule, unique within the queue.
    pub name: String,
    /// The cron expression: minute, hour, day, month and weekday, such as `30 9 * * MON-FRI`. With six
    /// fields, the first one gives the seconds.
    pub cron: String,
    /// The time zone of the expression, such as `Europe/Berlin`. Empty means UTC.
    pub time_zone: String,
    /// The message to send, at most 64 KiB. Its deduplication id is ignored.
    pub message: Message,
}

/// A schedule and its progress.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ScheduleInfo {
    /// The definition of the schedule.
    pub schedule: Schedule,
    /// Whether the schedule is paused.
    pub paused: bool,
    /// When the schedule fires next. `None` if it is paused, will never fire again, or the time is still
    /// being computed.
    pub next: Option<SystemTime>,
    /// When the schedule last fired.
    pub last: Option<SystemTime>,
    /// The number of messages that the schedule has sent since it was created.
    pub fired_total: u64,
    /// The number of messages that were skipped because the queue was full.
    pub skipped_total: u64,
}

impl ScheduleInfo {
    fn from_wire(schedule: v1::Schedule) -> Self {
        let at = |ms: u64| (ms != 0).then(|| system_time(ms));
        Self {
            paused: schedule.paused,
            next: at(schedule.next_ms).filter(|_| !schedule.paused),
            last: at(schedule.last_ms),
            fired_total: schedule.fired_total,
            skipped_total: schedule.skipped_total,
            schedule: Schedule {
                name: schedule.name,
                cron: schedule.cron,
                time_zone: schedule.time_zone,
                message: Message::from_wire(schedule.message.unwrap_or_default()),
            },
        }
    }
}

impl Admin {
    /// Creates or replaces a schedule. Each firing sends exactly one message, even across leader changes.
    ///
    /// ```
    /// # phalanx_memory::example(async |client| {
    /// use phalanx_client::{QueueSettings, Schedule};
    ///
    /// client.admin().create_queue("reports", QueueSettings::default()).await?;
    /// let weekdays = Schedule {
    ///     name: "daily".into(),
    ///     cron: "30 9 * * MON-FRI".into(),
    ///     time_zone: "Europe/Berlin".into(),
    ///     message: "make the report".into(),
    /// };
    /// client.admin().put_schedule("reports", weekdays).await?;
    /// assert_eq!(client.admin().schedules("reports").await?[0].fired_total, 0);
    /// # Ok(())
    /// # });
    /// ```
    ///
    /// # Errors
    /// Returns [`Error::QueueNotFound`] if the queue does not exist, and [`Error::Invalid`] if the expression
    /// or time zone is invalid or `queue` is a subscription.
    pub async fn put_schedule(&self, queue: &str, schedule: Schedule) -> Result<(), Error> {
        let key = self.client.key(queue);
        let Schedule { name, cron, time_zone, message } = schedule;
        let message = Some(message.into_wire());
        let schedule = v1::Schedule { name, cron, time_zone, message, ..v1::Schedule::default() };
        let request = v1::PutScheduleRequest {
            namespace: self.namespace(),
            queue: queue.to_owned(),
            schedule: Some(schedule),
        };
        let call = self.client.shared.to_queue(&key, Idempotency::Idempotent);
        let answer = self.client.shared.call(call, |target, _| {
            let request = request.clone();
            async move { queues_client(&target).put_schedule(request).await }
        });
        answer.await.map(drop)
    }

    /// Pauses or resumes a schedule. Firings that fall into the pause are skipped.
    ///
    /// # Errors
    /// Returns [`Error::QueueNotFound`] if the queue does not exist, and [`Error::Invalid`] if the schedule
    /// does not exist.
    pub async fn pause_schedule(&self, queue: &str, name: &str, paused: bool) -> Result<(), Error> {
        let key = self.client.key(queue);
        let request = v1::PauseScheduleRequest {
            namespace: self.namespace(),
            queue: queue.to_owned(),
            name: name.to_owned(),
            paused,
        };
        let call = self.client.shared.to_queue(&key, Idempotency::Idempotent);
        let answer = self.client.shared.call(call, |target, _| {
            let request = request.clone();
            async move { queues_client(&target).pause_schedule(request).await }
        });
        answer.await.map(drop)
    }

    /// Deletes a schedule. Messages that it has sent stay in the queue.
    ///
    /// # Errors
    /// Returns [`Error::QueueNotFound`] if the queue does not exist, [`Error::Invalid`] if the schedule does
    /// not exist, and [`Error::OutcomeUnknown`] if no response arrived.
    pub async fn delete_schedule(&self, queue: &str, name: &str) -> Result<(), Error> {
        let key = self.client.key(queue);
        let request = v1::DeleteScheduleRequest {
            namespace: self.namespace(),
            queue: queue.to_owned(),
            name: name.to_owned(),
        };
        let call = self.client.shared.to_queue(&key, Idempotency::NotIdempotent);
        let answer = self.client.shared.call(call, |target, _| {
            let request = request.clone();
            async move { queues_client(&target).delete_schedule(request).await }
        });
        answer.await.map(drop)
    }

    /// Returns the schedules of a queue, sorted by name. The read is linearizable.
    ///
    /// # Errors
    /// Returns [`Error::QueueNotFound`] if the queue does not exist.
    pub async fn schedules(&self, queue: &str) -> Result<Vec<ScheduleInfo>, Error> {
        let key = self.client.key(queue);
        let request = v1::ListSchedulesRequest { namespace: self.namespace(), queue: queue.to_owned() };
        let call = self.client.shared.to_queue(&key, Idempotency::ReadOnly);
        let answer = self.client.shared.call(call, |target, _| {
            let request = request.clone();
            async move { queues_client(&target).list_schedules(request).await }
        });
        Ok(answer.await?.schedules.into_iter().map(ScheduleInfo::from_wire).collect())
    }
}
