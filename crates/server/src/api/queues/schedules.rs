//! Validates schedules, and converts them from and to their wire format: see `Queues.PutSchedule`.

use phalanx_proto::v1;
use phalanx_state_machine::command::{CommandKind, PutSchedule};
use phalanx_state_machine::ids::QueueUid;
use phalanx_state_machine::limits::SCHEDULE_BYTES_MAX;
use phalanx_state_machine::rows::ScheduleRow;
use prost::Message as _;
use tonic::Status;

use crate::api::messages::{check_messages, new_messages};
use crate::leader_tasks::cron::CronSchedule;
use crate::status;

/// Checks that a schedule can run.
pub(in crate::api) fn check_schedule(request: &v1::PutScheduleRequest) -> Result<(), Status> {
    let schedule = request.schedule.as_ref().ok_or_else(|| status::invalid("schedule", "is missing"))?;
    if schedule.name.is_empty() {
        return Err(status::invalid("schedule.name", "must not be empty"));
    }
    CronSchedule::new(&schedule.cron, &schedule.time_zone).map_err(|why| status::invalid("schedule", why))?;
    let message = schedule.message.clone().unwrap_or_default();
    if message.encoded_len() > SCHEDULE_BYTES_MAX {
        let why = format_args!("{} bytes, at most {SCHEDULE_BYTES_MAX}", message.encoded_len());
        return Err(status::invalid("schedule.message", why));
    }
    check_messages(&[message])
}

/// The command that stores a schedule, if the schedule can run.
pub(in crate::api) fn put_command(
    request: &v1::PutScheduleRequest,
    uid: QueueUid,
    level: u32,
) -> Result<CommandKind, Status> {
    check_schedule(request)?;
    let schedule = request.schedule.clone().unwrap_or_default();
    let message = v1::Message { deduplication_id: String::new(), ..schedule.message.unwrap_or_default() };
    let message = new_messages(&[message], u64::MAX, level).map(|mut messages| messages.remove(0));
    Ok(CommandKind::PutSchedule(PutSchedule {
        uid,
        name: schedule.name,
        cron: schedule.cron,
        time_zone: schedule.time_zone,
        message: message.unwrap_or_default(),
    }))
}

/// The schedules of a queue, as clients read them.
pub(in crate::api) fn schedules_to_proto(
    rows: Vec<ScheduleRow>,
) -> Result<v1::ListSchedulesResponse, Status> {
    let schedule = |row: ScheduleRow| {
        let message = v1::Message::decode(row.message.payload)
            .map_err(|error| status::internal(format!("a stored message cannot be read: {error}")))?;
        Ok(v1::Schedule {
            name: row.name,
            cron: row.cron,
            time_zone: row.time_zone,
            message: Some(message),
            paused: row.paused,
            next_ms: if row.next_ms == u64::MAX { 0 } else { row.next_ms },
            last_ms: row.last_ms,
            fired_total: row.fired_total,
            skipped_total: row.skipped_total,
        })
    };
    Ok(v1::ListSchedulesResponse {
        schedules: rows.into_iter().map(schedule).collect::<Result<_, Status>>()?,
    })
}
