//! The headers, such as `x-death`, that record where and why a message was dead-lettered. Pure.

use phalanx_client::Message;
use phalanx_client::headers::amqp091::TRAIL;
use phalanx_client::headers::dead_letter;

use crate::codec::{FieldTable, FieldValue, routing_key};
use crate::message::{AmqpMessage, is_moved_dead_letter};
use crate::topology::records::DeadLetterRoute;

const DEATHS_HEADER: &str = "x-death";
/// The times of day of two Raft groups differ by less than this, seconds.
const CLOCK_SKEW_SECS_MAX: u64 = 5;

/// Why a message left its queue.
pub(super) struct Death {
    pub(super) queue: String,
    queue_uid: Option<u64>,
    reason: &'static str,
    time_secs: u64,
    /// The new value of [`TRAIL`]. Clients do not see that header, so a message that they publish again with
    /// its `x-death` is not taken for a cycle.
    pub(super) trail: String,
    /// The last line of its history. Nodes note a move only in a message that has a history.
    pub(super) step: String,
}

impl Death {
    /// Reads the headers that the cluster gives a dead letter.
    pub(super) fn of(message: &Message) -> Option<Self> {
        let header = |name| str::from_utf8(message.headers.get(name)?).ok();
        let queue = header(dead_letter::QUEUE)?.to_owned();
        let reason = match header(dead_letter::REASON)? {
            "expired" => "expired",
            "overflow" => "maxlen",
            "max-deliveries" => "delivery_limit",
            _ => "rejected",
        };
        let time_secs = header(dead_letter::TIME_MS)?.parse::<u64>().ok()? / 1_000;
        let trail = match reason {
            "rejected" => String::new(),
            _ if is_moved_dead_letter(message) => format!("{queue}\n"),
            _ => format!("{}{queue}\n", header(TRAIL).unwrap_or_default()),
        };
        let queue_uid = header(dead_letter::ORIGIN).and_then(|origin| origin.split(' ').next()?.parse().ok());
        let step =
            header(dead_letter::HISTORY).and_then(|steps| steps.lines().last()).unwrap_or_default().into();
        Some(Self { queue, queue_uid, reason, time_secs, trail, step })
    }

    /// The route of the queue that the message died in, which may have been replaced since.
    pub(super) fn route<'a>(&self, newest: &'a DeadLetterRoute) -> &'a DeadLetterRoute {
        // After a restore, the newest queue may have the uid that an earlier one had.
        let may_be_earlier = self.time_secs <= newest.queue_created_ms / 1_000 + CLOCK_SKEW_SECS_MAX;
        newest
            .earlier
            .iter()
            .find(|route| may_be_earlier && Some(route.queue_uid) == self.queue_uid)
            .unwrap_or(newest)
    }

    /// Whether the message would cycle forever if it went to this queue.
    pub(super) fn is_cycle(&self, target: &str) -> bool {
        self.trail.lines().any(|queue| queue == target)
    }

    /// Adds this death to the headers, and removes the expiration. `copy_keys` are those in `CC`.
    pub(super) fn record(&self, message: &mut AmqpMessage, copy_keys: &[String]) {
        let expiration = message.properties.expiration.take();
        let headers = message.properties.headers.get_or_insert_default();
        let mut deaths = match headers.remove(DEATHS_HEADER) {
            Some(FieldValue::Array(deaths)) => deaths,
            _ => Vec::new(),
        };
        let earlier =
            deaths.iter().position(|death| self.is_like(death)).map(|position| deaths.remove(position));
        let mut death = earlier.as_ref().and_then(FieldValue::as_table).cloned().unwrap_or_else(|| {
            let keys = std::iter::once(&message.routing_key).chain(copy_keys);
            let keys = keys.map(|key| routing_key::binary(key).unwrap_or_else(|| key.clone().into()).into());
            let mut death = FieldTable::default();
            death.set("reason", self.reason);
            death.set("queue", self.queue.as_str());
            death.set("time", FieldValue::Timestamp(self.time_secs));
            death.set("exchange", message.exchange.as_str());
            death.set("routing-keys", FieldValue::Array(keys.map(FieldValue::LongString).collect()));
            if let Some(expiration) = expiration {
                death.set("original-expiration", FieldValue::LongString(expiration));
            }
            death
        });
        death.set("count", death.get("count").and_then(FieldValue::as_i64).unwrap_or(0).saturating_add(1));
        deaths.insert(0, death.into());
        headers.set(DEATHS_HEADER, FieldValue::Array(deaths));
        for (name, value) in
            [("exchange", message.exchange.as_str()), ("queue", &self.queue), ("reason", self.reason)]
        {
            let first = format!("x-first-death-{name}");
            if headers.get(&first).is_none() {
                headers.set(&first, value);
            }
            headers.set(&format!("x-last-death-{name}"), value);
        }
    }

    fn is_like(&self, death: &FieldValue) -> bool {
        let text = |name| death.as_table()?.get(name)?.as_str();
        text("queue") == Some(&self.queue) && text("reason") == Some(self.reason)
    }
}
