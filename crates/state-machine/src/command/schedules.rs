//! Commands about recurring schedules and scheduled messages.

use bytes::Bytes;

use super::NewMessage;
use crate::ids::{QueueUid, Sequence, TimestampMs};

/// See [`CommandKind::PutSchedule`](super::CommandKind::PutSchedule). A schedule that exists like this
/// already stays as it is.
#[derive(Clone, PartialEq, prost::Message)]
pub struct PutSchedule {
    /// The queue.
    #[prost(uint64, tag = "1")]
    pub uid: QueueUid,
    /// Its name, unique in the queue.
    #[prost(string, tag = "2")]
    pub name: String,
    /// When it fires: a cron expression, which the machine does not read.
    #[prost(string, tag = "3")]
    pub cron: String,
    /// The time zone of `cron`: an IANA name, which the machine does not read.
    #[prost(string, tag = "4")]
    pub time_zone: String,
    /// The message that it sends.
    #[prost(message, required, tag = "5")]
    pub message: NewMessage,
}

/// See [`CommandKind::PlanSchedule`](super::CommandKind::PlanSchedule).
#[derive(Clone, PartialEq, prost::Message)]
pub struct PlanSchedule {
    /// The queue.
    #[prost(uint64, tag = "1")]
    pub uid: QueueUid,
    /// Name of the schedule.
    #[prost(string, tag = "2")]
    pub name: String,
    /// Wall-clock time after which `next_ms` was looked for. If the schedule is at another one by now, the
    /// command does nothing.
    #[prost(uint64, tag = "3")]
    pub after_ms: TimestampMs,
    /// The first firing after that, wall-clock time; `u64::MAX` = there is none.
    #[prost(uint64, tag = "4")]
    pub next_ms: TimestampMs,
}

/// See [`CommandKind::PauseSchedule`](super::CommandKind::PauseSchedule).
#[derive(Clone, PartialEq, prost::Message)]
pub struct PauseSchedule {
    /// The queue.
    #[prost(uint64, tag = "1")]
    pub uid: QueueUid,
    /// Name of the schedule.
    #[prost(string, tag = "2")]
    pub name: String,
    /// Pause it; otherwise it resumes.
    #[prost(bool, tag = "3")]
    pub paused: bool,
}

/// See [`CommandKind::DropSchedule`](super::CommandKind::DropSchedule).
#[derive(Clone, PartialEq, prost::Message)]
pub struct DropSchedule {
    /// The queue.
    #[prost(uint64, tag = "1")]
    pub uid: QueueUid,
    /// Name of the schedule.
    #[prost(string, tag = "2")]
    pub name: String,
}

/// See [`CommandKind::EnqueueDue`](super::CommandKind::EnqueueDue). Messages that are not due, or have
/// entered already, are skipped. If the others have too many matches for one publish, only the first ones
/// enter.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct EnqueueDue {
    /// The queue or topic.
    #[prost(uint64, tag = "1")]
    pub uid: QueueUid,
    /// The messages, in the order in which they enter.
    #[prost(message, repeated, tag = "2")]
    pub messages: Vec<DueMessage>,
}

/// A scheduled message that is due.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct DueMessage {
    /// The sequence under which it has waited.
    #[prost(uint64, tag = "1")]
    pub sequence: Sequence,
    /// Its payload, which not every replica has in memory.
    #[prost(bytes = "bytes", tag = "2")]
    pub payload: Bytes,
}
