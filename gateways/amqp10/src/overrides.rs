//! The properties in one of IBM's URIs. Some override the fields of each message that is sent there.

use std::time::SystemTime;

use phalanx_amqp10_wire::Message;
use phalanx_client::unix_ms;
use phalanx_gateway_amqp10_kit::message::jms::DEFAULT_PRIORITY;

/// Properties that choose IBM's wire format or tune its client, in lower case. AMQP has its own means.
const WITHOUT_MEANING: [&str; 14] = [
    "brokerversion",
    "ccsid",
    "destdescription",
    "encoding",
    "failifquiesce",
    "messagebody",
    "putasyncallowed",
    "readaheadallowed",
    "readaheadclosepolicy",
    "receiveccsid",
    "receiveconversion",
    "replytostyle",
    "targetclient",
    "version",
];
/// Further properties of IBM's, whose effect is missing here.
const UNSUPPORTED: [&str; 5] =
    ["mdmessagecontext", "mdreadenabled", "mdwriteenabled", "multicast", "wildcardformat"];
/// IBM's value for "as the queue is defined".
const OF_QUEUE: i64 = -1;
/// IBM's value for "as the application says".
const OF_APPLICATION: i64 = -2;

#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct Overrides {
    pub(crate) priority: Option<u8>,
    /// Whether the queue's `DEFPRTY`, if it has one, is to replace `priority`.
    pub(crate) wants_default_priority: bool,
    /// 0 is unlimited.
    expiry_ms: Option<i64>,
    is_persistent: Option<bool>,
}

impl Overrides {
    /// Whether any of them is one of IBM's. Others may be part of a name, as in `topic://jobs?tenant=1`.
    pub(crate) fn knows_any(properties: &str) -> bool {
        properties.split('&').any(|property| {
            let Some((name, _)) = property.split_once('=') else { return false };
            Self::parse(property).1.is_empty() || UNSUPPORTED.contains(&name.to_ascii_lowercase().as_str())
        })
    }

    /// Parses the properties of a URI, and also returns those that cannot be honoured.
    pub(crate) fn parse(properties: &str) -> (Self, Vec<&str>) {
        let mut ignored = Vec::new();
        let mut overrides = Self::default();
        for property in properties.split('&').filter(|property| !property.is_empty()) {
            let (name, value) = property.split_once('=').unwrap_or((property, ""));
            match (name.to_ascii_lowercase().as_str(), value.parse::<i64>().ok()) {
                ("priority" | "expiry" | "persistence", Some(OF_APPLICATION)) => {}
                ("priority", Some(priority @ OF_QUEUE..=9)) => {
                    overrides.priority = Some(u8::try_from(priority).unwrap_or(0));
                    overrides.wants_default_priority = priority == OF_QUEUE;
                }
                ("expiry", Some(expiry_ms @ 0..)) => overrides.expiry_ms = Some(expiry_ms),
                ("persistence", Some(mode @ (OF_QUEUE | 1 | 2))) => overrides.is_persistent = Some(mode != 1),
                ("mdreadenabled" | "mdwriteenabled", _) if value == "false" => {}
                (name, _) if WITHOUT_MEANING.contains(&name) => {}
                _ => ignored.push(property),
            }
        }
        (overrides, ignored)
    }

    /// The priority that ranks like none. A `DEFPRTY` above that of JMS overtakes, as in IBM MQ.
    pub(crate) fn default_priority(self) -> u8 {
        self.priority
            .filter(|_| self.wants_default_priority)
            .unwrap_or(DEFAULT_PRIORITY)
            .min(DEFAULT_PRIORITY)
    }

    pub(crate) fn apply(self, message: &mut Message) {
        let header = message.header.get_or_insert_default();
        header.priority = self.priority.or(header.priority);
        header.durable = self.is_persistent.unwrap_or(header.durable);
        if let Some(expiry_ms) = self.expiry_ms {
            let end_ms = unix_ms(SystemTime::now()).cast_signed().saturating_add(expiry_ms);
            header.ttl = u32::try_from(expiry_ms).ok().filter(|ttl_ms| *ttl_ms > 0);
            message.properties.get_or_insert_default().absolute_expiry_time =
                (expiry_ms > 0).then_some(end_ms);
        }
    }
}
