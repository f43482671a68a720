//! Schedules in the files of `phalanx apply`.

use phalanx_client::{
    Admin, Error, Message, QueueFilter, QueueStatsQuery, QueueStatsReader, Schedule, ScheduleInfo,
};
use phalanx_gateway::objects::ObjectError;
use phalanx_operator::cluster::group_names;
use serde::de::Error as _;
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use serde_json::{Map, Value, json};

use crate::terminal::messages::{json_message, print};
use crate::terminal::output::millis;

/// Queues of one page of statistics.
const PAGE_QUEUES_MAX: u32 = 1_000;

/// A schedule as a file declares it.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize, Serialize)]
#[serde(deny_unknown_fields)]
pub struct DeclaredSchedule {
    /// The queue that it sends to.
    pub queue: String,
    /// Its name within that queue.
    pub name: String,
    /// Cron expression that says when to send.
    pub cron: String,
    /// Time zone of the expression; empty for UTC.
    #[serde(default)]
    pub time_zone: String,
    #[serde(default)]
    paused: bool,
    /// The message, in the format of `send --json`.
    #[serde(deserialize_with = "read_message", serialize_with = "write_message")]
    pub message: Message,
}

impl DeclaredSchedule {
    /// Reads the schedules of a namespace. They are stored with their queues, so every shard must respond.
    pub async fn read_all(admin: &Admin) -> Result<Vec<Self>, ObjectError> {
        let mut query = QueueStatsQuery::default();
        query.filter = QueueFilter::Scheduled;
        query.limit = PAGE_QUEUES_MAX;
        let mut all = Vec::new();
        loop {
            let page = QueueStatsReader::default().read(admin, &query).await?;
            if !page.missing_shards.is_empty() {
                let shards = group_names(&page.missing_shards);
                return Err(ObjectError::Unavailable(format!("no answer from {shards}")));
            }
            for queue in &page.queues {
                all.extend(
                    admin.schedules(&queue.name).await?.into_iter().map(|info| Self::of(&queue.name, info)),
                );
            }
            query.offset += PAGE_QUEUES_MAX;
            if u64::from(query.offset) >= page.matching {
                return Ok(all);
            }
        }
    }

    /// Creates or replaces the schedule.
    pub async fn put(&self, admin: &Admin) -> Result<(), Error> {
        let Self { queue, name, cron, time_zone, paused, message } = self.clone();
        admin.put_schedule(&queue, Schedule { name, cron, time_zone, message }).await?;
        admin.pause_schedule(&queue, &self.name, paused).await
    }

    /// All settings as text, to compare and to print.
    pub(super) fn fields(&self) -> Vec<(&'static str, String)> {
        vec![
            ("cron", self.cron.clone()),
            ("time_zone", if self.time_zone.is_empty() { "UTC" } else { &self.time_zone }.to_owned()),
            ("paused", self.paused.to_string()),
            ("message", message_json(&self.message).to_string()),
        ]
    }

    fn of(queue: &str, info: ScheduleInfo) -> Self {
        let Schedule { name, cron, time_zone, message } = info.schedule;
        Self { queue: queue.to_owned(), name, cron, time_zone, paused: info.paused, message }
    }
}

fn message_json(message: &Message) -> Value {
    let mut fields = Map::new();
    print::message(&mut fields, message);
    fields.insert("delay_ms".to_owned(), json!(message.delay.map(millis)));
    fields.insert("ttl_ms".to_owned(), json!(message.ttl.map(millis)));
    fields.retain(|key, value| !(value.is_null() || key == "priority" && *value == 0));
    fields.into()
}

fn write_message<S: Serializer>(message: &Message, to: S) -> Result<S::Ok, S::Error> {
    message_json(message).serialize(to)
}

fn read_message<'de, D: Deserializer<'de>>(from: D) -> Result<Message, D::Error> {
    let json = Value::deserialize(from)?.to_string();
    json_message::read(json.as_bytes()).map_err(|invalid| D::Error::custom(invalid.why))
}
