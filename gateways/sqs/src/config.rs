//! The `[gateway.sqs]` configuration section, and the settings that come from the node.

use std::collections::{BTreeMap, BTreeSet};

use phalanx_gateway::MemoryShare;
use phalanx_gateway::config::{
    ConfigError, NodeSettings, require, require_namespace, require_origin, split_pairs,
};
use phalanx_gateway::push::AllowedHosts;
use serde::{Deserialize, Serialize};
use tokio_util::sync::CancellationToken;

/// The account of the namespace `default`.
pub const DEFAULT_ACCOUNT: &str = "000000000000";
pub(crate) const HTTP_HOSTS_KEY: &str = "gateway.sqs.http_hosts";
const CALLER_ACCOUNTS_KEY: &str = "gateway.sqs.caller_accounts";
/// Digits of an account.
const ACCOUNT_DIGITS: usize = 12;

/// Settings of the gateway. Those that serde skips are no keys: they are set at the start.
#[derive(Clone, Debug, Deserialize, Serialize)]
#[serde(default)]
pub struct Settings {
    /// The address of the listener. Empty: off.
    pub listen: String,
    /// The region in ARNs. Clients may name any.
    pub region: String,
    /// Begins the URLs of queues, such as `https://queues.example.org`. Empty: the address that the client
    /// used.
    pub public_url: String,
    /// Which account stands for which namespace.
    pub accounts: Accounts,
    /// The accounts of callers, `user:shop=123456789012,...`. Without access rules it has the ids of keys.
    pub caller_accounts: String,
    /// The hosts that subscriptions of SNS may call, between commas.
    pub http_hosts: String,
    /// The parsed form of `http_hosts`.
    #[serde(skip)]
    pub allowed_hosts: AllowedHosts,
    /// Whether this is `phalanx dev`, where programs keep the region and the account that they have in AWS.
    #[serde(skip)]
    pub is_dev: bool,
    /// Cancelled when `phalanx dev` has applied its files and run its init commands.
    #[serde(skip)]
    pub dev_set_up: CancellationToken,
    /// Whether clients connect with TLS.
    #[serde(skip)]
    pub is_tls: bool,
    /// Makes the message ids of this cluster differ from those of others. Each cluster has its own, forever.
    #[serde(skip)]
    pub id_salt: u64,
    /// The memory share from which the gateway takes its pools.
    #[serde(skip)]
    pub memory: MemoryShare,
}

impl Default for Settings {
    fn default() -> Self {
        Self {
            listen: String::new(),
            region: "us-east-1".to_owned(),
            public_url: String::new(),
            accounts: Accounts::default(),
            caller_accounts: String::new(),
            http_hosts: String::new(),
            allowed_hosts: AllowedHosts::default(),
            is_dev: false,
            dev_set_up: CancellationToken::new(),
            is_tls: false,
            id_salt: 0,
            memory: MemoryShare::default(),
        }
    }
}

impl Settings {
    pub(crate) fn check(&self, node: &NodeSettings) -> Result<(), ConfigError> {
        let can_sign = !node.is_access_enabled || node.has_access_keys;
        require(self.listen.is_empty() || can_sign, "access.key_secret", || {
            "access.enabled and gateway.sqs.listen are set, but no client could sign its requests: set \
             access.key_secret"
                .to_owned()
        })?;
        let region = &self.region;
        require(is_region(region), "gateway.sqs.region", || {
            format!("gateway.sqs.region is {region:?}, must be like us-east-1")
        })?;
        require_origin("gateway.sqs.public_url", &self.public_url)?;
        AllowedHosts::parse(HTTP_HOSTS_KEY, &self.http_hosts, node)?;
        self.accounts.check()?;
        let mut callers = BTreeSet::new();
        for (caller, account) in split_pairs(&self.caller_accounts) {
            let is_caller = caller.contains(':') && !caller.starts_with("role:");
            require(is_caller || !node.is_access_enabled, CALLER_ACCOUNTS_KEY, || {
                format!("{CALLER_ACCOUNTS_KEY} has {caller:?}, must be like user:shop=123456789012")
            })?;
            let is_valid = self.accounts.namespace(account).is_some() && callers.insert(caller);
            require(is_valid, CALLER_ACCOUNTS_KEY, || {
                format!("{CALLER_ACCOUNTS_KEY} must give {caller:?} one account of gateway.sqs.accounts")
            })?;
        }
        Ok(())
    }

    /// The account that the operator has given to a caller or a key.
    pub(crate) fn listed_account(&self, caller: &str) -> Option<&str> {
        split_pairs(&self.caller_accounts).find(|(listed, _)| *listed == caller).map(|(_, account)| account)
    }

    /// The account of a call that names none. In `phalanx dev` it is one that is listed for `default`.
    pub(crate) fn default_account(&self) -> &str {
        if !self.is_dev {
            return DEFAULT_ACCOUNT;
        }
        let listed = split_pairs(&self.accounts.text).find(|(_, namespace)| *namespace == "default");
        listed.map_or(DEFAULT_ACCOUNT, |(account, _)| account)
    }

    /// The account for the ARNs that operators see. A listed one is what programs know.
    pub(crate) fn account(&self, namespace: &str) -> Option<&str> {
        let mut all = split_pairs(&self.accounts.text).map(|(account, _)| account).chain([DEFAULT_ACCOUNT]);
        all.find(|account| self.accounts.namespace(account) == Some(namespace))
    }

    /// The namespace of the account in a URL or ARN.
    pub(crate) fn namespace(&self, account: &str) -> Option<&str> {
        let of_any =
            || self.accounts.namespace(DEFAULT_ACCOUNT).filter(|_| self.is_dev && is_account(account));
        self.accounts.namespace(account).or_else(of_any)
    }
}

pub(crate) fn is_region(text: &str) -> bool {
    let is_allowed = |letter: char| letter.is_ascii_lowercase() || letter.is_ascii_digit() || letter == '-';
    !text.is_empty() && text.chars().all(is_allowed)
}

/// Accounts, each of which stands for a namespace: `123456789012=shop,...`. `000000000000` is `default`,
/// unless it is among them.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize, Serialize)]
#[serde(from = "String", into = "String")]
pub struct Accounts {
    /// The setting as it was written, so that a mistake fails the validation of this key rather than the
    /// parsing of the file.
    text: String,
    namespaces: BTreeMap<String, String>,
}

impl Default for Accounts {
    fn default() -> Self {
        Self::from(String::new())
    }
}

impl From<String> for Accounts {
    fn from(text: String) -> Self {
        let all = [(DEFAULT_ACCOUNT, "default")].into_iter().chain(split_pairs(&text));
        let mut namespaces = BTreeMap::new();
        for (account, namespace) in all {
            namespaces.insert(account.to_owned(), namespace.to_owned());
        }
        Self { text, namespaces }
    }
}

impl From<Accounts> for String {
    fn from(accounts: Accounts) -> Self {
        accounts.text
    }
}

impl Accounts {
    /// The namespace of an account.
    #[must_use]
    pub fn namespace(&self, account: &str) -> Option<&str> {
        self.namespaces.get(account).map(String::as_str)
    }

    /// The namespaces that have an account.
    pub(crate) fn namespaces(&self) -> BTreeSet<&str> {
        self.namespaces.values().map(String::as_str).collect()
    }

    fn check(&self) -> Result<(), ConfigError> {
        const KEY: &str = "gateway.sqs.accounts";
        let mut known = BTreeSet::new();
        for (account, namespace) in split_pairs(&self.text) {
            require(is_account(account), KEY, || {
                format!("{KEY} has {account:?}, must be {ACCOUNT_DIGITS} digits, as in 123456789012=shop")
            })?;
            require_namespace(KEY, namespace)?;
            require(known.insert(account), KEY, || format!("{KEY} has {account} twice"))?;
        }
        Ok(())
    }
}

/// Whether the text has the form of an account.
#[must_use]
pub fn is_account(text: &str) -> bool {
    text.len() == ACCOUNT_DIGITS && text.bytes().all(|byte| byte.is_ascii_digit())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn accounts(text: &str) -> Accounts {
        Accounts::from(text.to_owned())
    }

    fn failed_rule(settings: Settings) -> Option<&'static str> {
        settings.check(&NodeSettings::default()).err().map(|error| error.rule)
    }

    #[test]
    fn the_default_namespace_has_an_account_unless_it_is_given_away() {
        let listed = accounts("123456789012 = shop, 210987654321=default,");
        assert_eq!(listed.check(), Ok(()));
        assert_eq!(listed.namespace("123456789012"), Some("shop"));
        assert_eq!(listed.namespace("210987654321"), Some("default"));
        assert_eq!(listed.namespace(DEFAULT_ACCOUNT), Some("default"));
        assert_eq!(listed.namespace("111111111111"), None);
        assert_eq!(accounts("000000000000=lab").namespace(DEFAULT_ACCOUNT), Some("lab"));
    }

    #[test]
    fn each_wrong_key_fails_its_own_rule() {
        let with_url =
            |url: &str| failed_rule(Settings { public_url: url.to_owned(), ..Settings::default() });
        for url in ["queues.example.org", "ftp://a", "https://", "https://a/", "https://a/b", "https://a?b"] {
            assert_eq!(with_url(url), Some("gateway.sqs.public_url"), "{url}");
        }
        assert_eq!(with_url("https://queues.example.org:8443"), None);
        for text in
            ["1234-5678-9012=shop", "123456789012", "123456789012=a,123456789012=b", "shop=123456789012"]
        {
            let settings = Settings { accounts: accounts(text), ..Settings::default() };
            assert_eq!(failed_rule(settings), Some("gateway.sqs.accounts"), "{text}");
        }
        let without_region = Settings { region: String::new(), ..Settings::default() };
        assert_eq!(failed_rule(without_region), Some("gateway.sqs.region"));
    }

    #[test]
    fn with_access_rules_a_listener_needs_access_keys() {
        let on = Settings { listen: "127.0.0.1:9324".to_owned(), ..Settings::default() };
        let mut node = NodeSettings::default();
        node.is_access_enabled = true;
        assert_eq!(Settings::default().check(&node), Ok(()));
        assert_eq!(on.check(&node).unwrap_err().rule, "access.key_secret");
        node.has_access_keys = true;
        assert_eq!(on.check(&node), Ok(()));
    }
}
