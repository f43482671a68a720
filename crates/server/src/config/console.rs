//! `[console]`: the web console that a node serves, with its rules.

use std::path::PathBuf;

use serde::Deserialize;

use super::NodeConfig;
use super::rules::{ConfigError, check_listener, is_loopback, require, split_address};

/// `console.listen` unless configured.
const LISTEN_DEFAULT: &str = "127.0.0.1:7720";
/// The value of `console.listen` that turns the console off.
const OFF: &str = "off";
/// Longest `console.name`, characters: it must fit into the head of a page.
const NAME_CHARS_MAX: usize = 64;

/// `[console]`.
#[derive(Clone, Debug, Deserialize)]
#[serde(from = "WrittenSection")]
pub struct ConsoleSection {
    /// `console.listen`. `None`: off.
    pub listen: Option<String>,
    /// Whether `listen` was configured. Several nodes of one machine share the default, so only a configured
    /// address that is taken is an error.
    pub is_listen_explicit: bool,
    /// `console.name`: the cluster's name for people. May be empty.
    pub name: String,
    /// `console.certificate`: one that browsers trust. Empty: `tls.certificate`.
    pub certificate: PathBuf,
    /// `console.key`: its private key. Empty: `tls.key`.
    pub key: PathBuf,
}

/// `[console]` as it is written in the file.
#[derive(Default, Deserialize)]
#[serde(deny_unknown_fields, default)]
struct WrittenSection {
    listen: Option<String>,
    name: String,
    certificate: PathBuf,
    key: PathBuf,
}

impl From<WrittenSection> for ConsoleSection {
    fn from(WrittenSection { listen, name, certificate, key }: WrittenSection) -> Self {
        let is_listen_explicit = listen.is_some();
        let listen = listen.unwrap_or_else(|| LISTEN_DEFAULT.to_owned());
        // An empty address turns a gateway off, so it does here.
        let listen = Some(listen).filter(|address| address != OFF && !address.is_empty());
        Self { listen, is_listen_explicit, name, certificate, key }
    }
}

impl Default for ConsoleSection {
    fn default() -> Self {
        WrittenSection::default().into()
    }
}

impl ConsoleSection {
    /// Whether the console is on, and only this machine can reach it.
    #[must_use]
    pub fn is_on_loopback(&self) -> bool {
        self.listen.as_deref().and_then(split_address).is_some_and(|(host, _)| is_loopback(host))
    }

    /// Whether browsers connect with TLS. On loopback, the node's own certificate would only cause a warning.
    #[must_use]
    pub fn has_tls(&self) -> bool {
        self.has_certificate() || !self.is_on_loopback()
    }

    /// Whether the console has a certificate of its own.
    #[must_use]
    pub fn has_certificate(&self) -> bool {
        !self.certificate.as_os_str().is_empty()
    }
}

/// Checks the rules of the console.
pub(super) fn check(config: &NodeConfig) -> Result<(), ConfigError> {
    let console = &config.console;
    let name = &console.name;
    let is_name = name.chars().count() <= NAME_CHARS_MAX && !name.contains(char::is_control);
    require(is_name, "console.name", || {
        format!("console.name is {name:?}, must be one line of at most {NAME_CHARS_MAX} characters")
    })?;
    require(console.has_certificate() != console.key.as_os_str().is_empty(), "console.files", || {
        "console.certificate and console.key must be set together".to_owned()
    })?;
    let Some(address) = &console.listen else { return Ok(()) };
    // `insecure` does not lift this: any web page that a colleague opens could reach an open console.
    let is_protected = config.access.enabled && config.tls.is_enabled();
    let is_open = split_address(address).is_some() && !console.is_on_loopback();
    require(is_protected || !is_open, "console.access", || {
        format!(
            "console.listen = {address:?} can be reached from elsewhere: that needs access.enabled and [tls]. \
             Without them, keep it on loopback, or run `phalanx console` on your own machine"
        )
    })?;
    check_listener(config, "console.listen", address)
}
