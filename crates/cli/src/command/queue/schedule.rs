//! `phalanx schedule`: messages that a queue sends to itself at set times.

use std::time::SystemTime;

use phalanx_client::{Message, Schedule, ScheduleInfo};
use serde::Serialize;
use serde_json::{Map, Value, json};

use crate::args::{CommonArgs, OutputFormat, ScheduleArgs, ScheduleCommand};
use crate::command::{connect, with_create_hint};
use crate::terminal::messages::print;
use crate::terminal::output::{Outcome, duration, millis, show, table, thousands};

/// A schedule, as `--output json` shows it.
#[derive(Serialize)]
struct ScheduleJson {
    name: String,
    cron: String,
    time_zone: String,
    paused: bool,
    next_ms: Option<u64>,
    last_ms: Option<u64>,
    fired_total: u64,
    skipped_total: u64,
    message: Value,
}

/// Runs `phalanx schedule ...`.
pub async fn run(command: ScheduleCommand, common: &CommonArgs) -> Outcome {
    let admin = connect(common).await?.admin();
    match command {
        ScheduleCommand::Create(args) => {
            let queue = args.queue.clone();
            let name = args.name.clone();
            admin.put_schedule(&queue, schedule(args)).await.map_err(with_create_hint("queue", &queue))?;
            show(common.output, &json!({ "queue": queue, "schedule": name }), || {
                format!("queue {queue} has the schedule {name}")
            })
        }
        ScheduleCommand::List { queue } => {
            let schedules = admin.schedules(&queue).await.map_err(with_create_hint("queue", &queue))?;
            list(&queue, &schedules, common.output)
        }
        ScheduleCommand::Pause { queue, name } => {
            admin.pause_schedule(&queue, &name, true).await?;
            show(common.output, &json!({ "queue": queue, "paused": name }), || {
                format!("schedule {name} of queue {queue} is paused")
            })
        }
        ScheduleCommand::Resume { queue, name } => {
            admin.pause_schedule(&queue, &name, false).await?;
            show(common.output, &json!({ "queue": queue, "resumed": name }), || {
                format!("schedule {name} of queue {queue} is resumed")
            })
        }
        ScheduleCommand::Delete { queue, name } => {
            admin.delete_schedule(&queue, &name).await?;
            show(common.output, &json!({ "queue": queue, "deleted": name }), || {
                format!("schedule {name} of queue {queue} is deleted")
            })
        }
    }
}

fn schedule(args: ScheduleArgs) -> Schedule {
    let message =
        Message::new(args.body).group(args.group).content_type(args.content_type).priority(args.priority);
    let message = args.header.into_iter().fold(message, |message, (name, value)| message.header(name, value));
    Schedule { name: args.name, cron: args.cron, time_zone: args.time_zone, message }
}

fn list(queue: &str, schedules: &[ScheduleInfo], output: OutputFormat) -> Outcome {
    let rows: Vec<ScheduleJson> = schedules.iter().map(schedule_json).collect();
    show(output, &json!({ "queue": queue, "schedules": rows }), || {
        if schedules.is_empty() {
            return format!("queue {queue} has no schedules");
        }
        let now = SystemTime::now();
        let until = |time: SystemTime| duration(time.duration_since(now).map_or(0, millis));
        let since = |time: SystemTime| duration(now.duration_since(time).map_or(0, millis));
        let row = |info: &ScheduleInfo| {
            vec![
                info.schedule.name.clone(),
                info.schedule.cron.clone(),
                info.schedule.time_zone.clone(),
                match info.next {
                    _ if info.paused => "paused".to_owned(),
                    Some(next) => format!("in {}", until(next)),
                    None => "never".to_owned(),
                },
                info.last.map_or("never".to_owned(), |last| format!("{} ago", since(last))),
                format!("{} / {}", thousands(info.fired_total), thousands(info.skipped_total)),
            ]
        };
        let head = ["schedule", "cron", "time zone", "next", "last", "sent / skipped"];
        table(&head, schedules.iter().map(row).collect())
    })
}

fn schedule_json(info: &ScheduleInfo) -> ScheduleJson {
    let mut message = Map::new();
    print::message(&mut message, &info.schedule.message);
    ScheduleJson {
        name: info.schedule.name.clone(),
        cron: info.schedule.cron.clone(),
        time_zone: info.schedule.time_zone.clone(),
        paused: info.paused,
        next_ms: info.next.map(print::unix_ms),
        last_ms: info.last.map(print::unix_ms),
        fired_total: info.fired_total,
        skipped_total: info.skipped_total,
        message: Value::Object(message),
    }
}
