//! The addresses of RabbitMQ 4 (v2), and those of RabbitMQ 3 (v1).

use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, percent_decode_str, utf8_percent_encode};

use crate::Error;

const ESCAPED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_').remove(b'~');

#[derive(Debug, PartialEq, Eq)]
pub enum Address {
    /// `/queues/Q` and `/amq/queue/Q`.
    Queue(String),
    /// The address of a queue that is declared to be of another kind, and keeps its own rules.
    ForeignQueue(String),
    /// The bare name of a queue that RabbitMQ's gateway has declared below feature level 11. Its programs
    /// keep the general rules, except for those that lose or strand messages.
    OlderQueue(String),
    /// `/queue/Q`: it is declared if it is missing.
    DeclaredQueue(String),
    /// `/exchanges/E/KEY`.
    Exchange { name: String, key: String },
    /// `/exchange/E/KEY` and `/topic/KEY`. Without a key, the subject of each message is its key. A receiver
    /// gets a queue of its own.
    ExchangeV1 { name: String, key: Option<String> },
}

impl Address {
    /// `None`: it does not begin like one.
    pub fn parse_v2(text: &str) -> Result<Option<Self>, Error> {
        Ok(Some(match text.splitn(5, '/').collect::<Vec<_>>()[..] {
            ["", "queues", name] if !name.is_empty() => Self::Queue(decode_segment(name)?),
            ["", "exchanges", name] => Self::exchange(name, "")?,
            ["", "exchanges", name, key] => Self::exchange(name, key)?,
            ["", "queues" | "exchanges", _, ..] => {
                return Err(Error::argument(format!(
                    "'{text}' is neither /queues/QUEUE nor /exchanges/EXCHANGE/KEY. Write a slash as %2F."
                )));
            }
            _ => return Ok(None),
        }))
    }

    /// Parses a v1 address. These formats escape only the slash.
    pub fn parse_v1(text: &str) -> Option<Self> {
        let plain = |segment: &str| segment.replace("%2F", "/");
        Some(match text.splitn(5, '/').collect::<Vec<_>>()[..] {
            ["", "amq", "queue", name] => Self::Queue(plain(name)),
            ["", "queue", name] if !name.is_empty() => Self::DeclaredQueue(plain(name)),
            ["", "exchange", name] => Self::ExchangeV1 { name: plain(name), key: None },
            ["", "exchange", name, key] => Self::ExchangeV1 { name: plain(name), key: Some(plain(key)) },
            ["", "topic", key] => Self::ExchangeV1 { name: "amq.topic".to_owned(), key: Some(plain(key)) },
            _ => return None,
        })
    }

    /// `None` for an exchange.
    pub fn queue(&self) -> Option<&str> {
        match self {
            Self::Queue(name)
            | Self::ForeignQueue(name)
            | Self::OlderQueue(name)
            | Self::DeclaredQueue(name) => Some(name),
            Self::Exchange { .. } | Self::ExchangeV1 { .. } => None,
        }
    }

    fn exchange(name: &str, key: &str) -> Result<Self, Error> {
        if matches!(name, "" | "amq.default") {
            return Err(Error::argument("The default exchange has no address. Use /queues/QUEUE."));
        }
        Ok(Self::Exchange { name: decode_segment(name)?, key: decode_segment(key)? })
    }
}

pub fn encode_segment(name: &str) -> String {
    utf8_percent_encode(name, ESCAPED).to_string()
}

pub fn decode_segment(segment: &str) -> Result<String, Error> {
    let decoded = percent_decode_str(segment).decode_utf8();
    decoded
        .map(String::from)
        .map_err(|_| Error::argument(format!("'{segment}' is not percent-encoded UTF-8.")))
}
