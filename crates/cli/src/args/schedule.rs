//! Arguments of `phalanx schedule ...`.

use clap::{Args, Subcommand};
use phalanx_formats::parse::header;

/// Arguments of `schedule create`.
#[derive(Debug, Args)]
pub struct ScheduleArgs {
    /// Queue that the messages are sent to.
    pub queue: String,
    /// Name of the schedule. An existing schedule of this name in the queue is replaced.
    pub name: String,
    /// Body of each message.
    pub body: String,
    /// When to send, as a cron expression: minute, hour, day, month and weekday, such as "30 9 * * MON-FRI".
    /// With six fields, the first one is seconds.
    #[arg(long, short = 'c', value_name = "EXPRESSION")]
    pub cron: String,
    /// Time zone of the expression, such as Europe/Berlin.
    #[arg(long, short = 'z', value_name = "ZONE", default_value = "UTC")]
    pub time_zone: String,
    /// Ordering key of the messages.
    #[arg(help_heading = "Message fields")]
    #[arg(long, short = 'g', value_name = "KEY", default_value = "", hide_default_value = true)]
    pub group: String,
    /// Add a header; may be repeated.
    #[arg(help_heading = "Message fields")]
    #[arg(long, short = 'H', value_name = "NAME=VALUE", value_parser = header)]
    pub header: Vec<(String, String)>,
    /// Content type, such as application/json.
    #[arg(help_heading = "Message fields")]
    #[arg(long, value_name = "TYPE", default_value = "", hide_default_value = true)]
    pub content_type: String,
    /// Priority of the messages, from 0 to 255. Higher priorities are delivered first.
    #[arg(help_heading = "Message fields")]
    #[arg(long, short = 'p', value_name = "0..255", default_value_t = 0, hide_default_value = true, value_parser = clap::value_parser!(u32).range(0..=255))]
    pub priority: u32,
}

/// Commands of `phalanx schedule`.
#[derive(Debug, Subcommand)]
pub enum ScheduleCommand {
    /// Create a schedule, which sends a message to a queue at recurring times.
    Create(ScheduleArgs),
    /// List the schedules of a queue, with the last and next run of each.
    #[command(visible_alias = "ls")]
    List {
        /// The queue.
        queue: String,
    },
    /// Pause a schedule until it is resumed.
    Pause {
        /// The queue.
        queue: String,
        /// The schedule.
        name: String,
    },
    /// Resume a schedule. Messages that were due while it was paused are not sent.
    Resume {
        /// The queue.
        queue: String,
        /// The schedule.
        name: String,
    },
    /// Delete a schedule. Messages that it has sent stay in the queue.
    #[command(visible_aliases = ["rm", "remove"])]
    Delete {
        /// The queue.
        queue: String,
        /// The schedule.
        name: String,
    },
}
