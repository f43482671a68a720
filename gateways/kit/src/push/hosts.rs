//! The allowlist of hosts that a gateway may call.
//!
//! Clients name the endpoints, and nodes can reach more hosts than their clients can. So no host is allowed
//! unless an operator lists it. A name is compared as written: listing it trusts whoever controls its DNS
//! records.

use reqwest::Url;

use crate::config::{ConfigError, NodeSettings, split_list};

/// What `phalanx dev` allows without being told.
const DEV_HOSTS: &str = "localhost, 127.0.0.1, [::1]";

/// Hosts such as `hooks.example.org`, `*.shop.svc:8080` or `[::1]`. Without a port, all ports are allowed.
#[derive(Clone, Debug, Default)]
pub struct AllowedHosts(Vec<HostPattern>);

#[derive(Clone, Debug)]
struct HostPattern {
    /// The host, normalised as in a parsed URL.
    host: String,
    /// Whether the names below `host` are meant.
    is_wildcard: bool,
    port: Option<u16>,
}

impl AllowedHosts {
    /// Reads the value of the configuration key `key`: hosts between commas.
    ///
    /// # Errors
    /// For the first item that is no host.
    pub fn parse(key: &'static str, text: &str, node: &NodeSettings) -> Result<Self, ConfigError> {
        let text = if node.is_dev && text.is_empty() { DEV_HOSTS } else { text };
        let patterns = split_list(text).map(|item| {
            HostPattern::parse(item).ok_or_else(|| {
                let examples = "hooks.example.org, *.example.org or 192.0.2.7:8080";
                ConfigError::new(key, format!("{key} has {item:?}, must be like {examples}"))
            })
        });
        patterns.collect::<Result<_, _>>().map(Self)
    }

    pub(super) fn allows(&self, url: &Url) -> bool {
        self.0.iter().any(|pattern| pattern.matches(url))
    }
}

impl HostPattern {
    fn parse(text: &str) -> Option<Self> {
        let is_wildcard = text.starts_with("*.");
        let address = text.strip_prefix("*.").unwrap_or(text);
        if address.contains(['/', '\\', '@', '?', '#', '*']) {
            return None;
        }
        let url = Url::parse(&format!("http://{address}")).ok()?;
        let has_port = address.contains(':') && !address.ends_with(']');
        Some(Self {
            host: if is_wildcard { url.domain()? } else { url.host_str()? }.to_owned(),
            is_wildcard,
            port: url.port_or_known_default().filter(|_| has_port),
        })
    }

    fn matches(&self, url: &Url) -> bool {
        let Some(before) = url.host_str().and_then(|host| host.strip_suffix(&self.host)) else {
            return false;
        };
        let is_host = if self.is_wildcard { before.ends_with('.') } else { before.is_empty() };
        is_host && (self.port.is_none() || self.port == url.port_or_known_default())
    }
}
