//! `[console]`: the web console that a node serves, and the validation of that section.

use std::path::PathBuf;

use serde::Deserialize;

use super::NodeConfig;
use super::rules::{ConfigError, check_listener, is_loopback, require, split_address};

/// The default of `console.listen`.
const LISTEN_DEFAULT: &str = "127.0.0.1:7720";
/// The value of `console.listen` that turns the console off.
const OFF: &str = "off";
/// Maximum length of `console.name`, in characters. It must fit into the header of a page.
const NAME_CHARS_MAX: usize = 64;

/// `[console]`: the web console.
#[derive(Clone, Debug, Deserialize)]
#[serde(from = "WrittenSection")]
pub struct ConsoleSection {
    /// `console.listen`: the address to bind, or `None` if the console is off.
    pub listen: Option<String>,
    /// Whether `listen` was configured. Nodes on one machine share the default address, so an address in use
    /// is an error only if it was configured.
    pub is_listen_explicit: bool,
    /// `console.name`: the cluster's display name. May be empty.
    pub name: String,
    /// `console.certificate`: a certificate that browsers trust. If empty, `tls.certificate` is used.
    pub certificate: PathBuf,
    /// `console.key`: the private key of that certificate. If empty, `tls.key` is used.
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
        // An empty address turns the console off, as it does for a gateway.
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

/// Validates `[console]`.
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
    // `insecure` does not waive this rule: any web page that a colleague opens could reach an unprotected
    // console.
    let is_protected = config.access.enabled && config.tls.is_enabled();
    let is_open = split_address(address).is_some() && !console.is_on_loopback();
    require(is_protected || !is_open, "console.access", || {
        format!(
            "console.listen = {address:?} can be reached from elsewhere: that needs access.enabled and \
             [tls]. Without them, keep it on loopback, or run `phalanx console` on your own machine"
        )
    })?;
    check_listener(config, "console.listen", address)
}
