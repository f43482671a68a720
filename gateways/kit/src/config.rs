//! Support for reading and validating a gateway's section of the configuration.

use std::net::{IpAddr, SocketAddr};
use std::ops::RangeInclusive;

use http::Uri;

/// Longest name of a namespace, bytes.
const NAMESPACE_BYTES_MAX: usize = 255;

/// What a gateway may know of the configuration of its node.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct NodeSettings {
    /// `node.id`.
    pub id: u64,
    /// The host at which clients reach the node.
    pub client_host: String,
    /// The largest request that the nodes take, bytes.
    pub request_bytes_max: usize,
    /// Where the gateway takes its pools. Not known to `Gateway::check`.
    pub memory: crate::MemoryShare,
    /// Whether callers must prove who they are.
    pub is_access_enabled: bool,
    /// Whether the cluster has access keys.
    pub has_access_keys: bool,
    /// The gateway runs in `phalanx dev`: no other one serves this protocol, and quick starts matter more
    /// than many clients.
    pub is_dev: bool,
    /// Where the console of this process listens, and whether with TLS. Not known to `Gateway::check`.
    pub console: Option<(SocketAddr, bool)>,
    /// Cancelled some seconds before the shutdown, if the node's address vanishes with it. A gateway that
    /// can send its clients to other nodes does so now.
    pub retiring: tokio_util::sync::CancellationToken,
}

/// A rule of the configuration that does not hold.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct ConfigError {
    /// Name of the rule, as in docs/operating/configuration.md: mostly the key.
    pub rule: &'static str,
    /// What is wrong, with the value.
    pub message: String,
}

impl ConfigError {
    /// The rule `rule` has failed.
    pub fn new(rule: &'static str, message: impl Into<String>) -> Self {
        Self { rule, message: message.into() }
    }
}

/// Checks one rule.
///
/// # Errors
/// Unless it `holds`.
pub fn require(holds: bool, rule: &'static str, message: impl FnOnce() -> String) -> Result<(), ConfigError> {
    if holds { Ok(()) } else { Err(ConfigError::new(rule, message())) }
}

/// Checks the number of a key.
///
/// # Errors
/// Unless it is in the range.
pub fn require_within(
    key: &'static str,
    value: i128,
    range: RangeInclusive<i128>,
) -> Result<(), ConfigError> {
    require(range.contains(&value), key, || {
        format!("{key} is {value}, must be {} to {}", range.start(), range.end())
    })
}

/// Checks a namespace that a key names.
///
/// # Errors
/// If the cluster would refuse that name.
pub fn require_namespace(key: &'static str, name: &str) -> Result<(), ConfigError> {
    let is_valid = (1..=NAMESPACE_BYTES_MAX).contains(&name.len()) && !name.contains(char::is_control);
    require(is_valid, key, || {
        format!(
            "{key} names the namespace {name:?}, must be 1 to {NAMESPACE_BYTES_MAX} bytes without control \
             characters"
        )
    })
}

/// Checks a URL that a key names, unless it is empty.
///
/// # Errors
/// Unless it is a scheme and a host, with a port or without.
pub fn require_origin(key: &'static str, url: &str) -> Result<(), ConfigError> {
    let is_origin = url.parse::<Uri>().is_ok_and(|uri| {
        matches!(uri.scheme_str(), Some("http" | "https"))
            && uri.host().is_some_and(|host| !host.is_empty())
            && uri.path_and_query().is_none_or(|rest| rest == "/")
            && !url.ends_with('/')
    });
    require(url.is_empty() || is_origin, key, || {
        format!(
            "{key} is {url:?}, must be like https://queues.example.org, without a path or a slash at its end"
        )
    })
}

/// Host and port of `host:port` or `[v6]:port`.
#[must_use]
pub fn split_address(address: &str) -> Option<(&str, u16)> {
    let (host, port) = address.rsplit_once(':')?;
    let host = host.strip_prefix('[').map_or(Some(host), |inner| inner.strip_suffix(']'))?;
    let is_host = !host.is_empty() && !host.contains(char::is_whitespace);
    Some((host, port.parse().ok().filter(|_| is_host)?))
}

/// Whether a host stands for all interfaces, so that nobody can be told to connect to it.
#[must_use]
pub fn is_unspecified(host: &str) -> bool {
    host.parse::<IpAddr>().is_ok_and(|ip| ip.is_unspecified())
}

/// The items of a string in which commas separate them.
pub fn split_list(text: &str) -> impl Iterator<Item = &str> {
    text.split(',').map(str::trim).filter(|item| !item.is_empty())
}

/// The names and values of a string like `a=1,b=2`. An item without a `=` has an empty value.
pub fn split_pairs(text: &str) -> impl Iterator<Item = (&str, &str)> {
    split_list(text).map(|pair| {
        let (name, value) = pair.split_once('=').unwrap_or((pair, ""));
        (name.trim(), value.trim())
    })
}

/// A `#[serde(with)]` adapter for a list as one comma-separated string, which an environment variable can
/// hold.
pub mod comma_separated {
    use serde::{Deserialize as _, Deserializer, Serializer};

    /// Writes the list.
    ///
    /// # Errors
    /// Those of the serializer.
    pub fn serialize<S: Serializer>(items: &[String], serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(&items.join(","))
    }

    /// Reads the list.
    ///
    /// # Errors
    /// Unless the value is a string.
    pub fn deserialize<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Vec<String>, D::Error> {
        Ok(super::split_list(&String::deserialize(deserializer)?).map(str::to_owned).collect())
    }
}

/// A `#[serde(with)]` adapter for a duration as a number of milliseconds.
pub mod milliseconds {
    use std::time::Duration;

    use serde::{Deserialize as _, Deserializer, Serializer};

    /// Writes the duration.
    ///
    /// # Errors
    /// Those of the serializer.
    pub fn serialize<S: Serializer>(duration: &Duration, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_u64(duration.as_millis() as u64)
    }

    /// Reads the duration.
    ///
    /// # Errors
    /// Unless the value is a whole number of at least 0.
    pub fn deserialize<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Duration, D::Error> {
        u64::deserialize(deserializer).map(Duration::from_millis)
    }
}
