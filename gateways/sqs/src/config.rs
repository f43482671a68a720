//! Settings of the gateway.

use std::collections::{BTreeMap, BTreeSet};

/// The account of the namespace `default`.
pub const DEFAULT_ACCOUNT: &str = "000000000000";
/// Digits of an account.
const ACCOUNT_DIGITS: usize = 12;

/// Settings of the gateway.
#[derive(Clone, Debug)]
pub struct Settings {
    /// The region in ARNs. Clients may name any.
    pub region: String,
    /// Begins the URLs of queues, such as `https://queues.example.org`. Empty: the address that the client
    /// used.
    pub public_url: String,
    /// Which account stands for which namespace.
    pub accounts: Accounts,
    /// Whether clients connect with TLS.
    pub is_tls: bool,
    /// Makes the message ids of this cluster differ from those of others. Each cluster has its own, forever.
    pub id_salt: u64,
}

impl Default for Settings {
    fn default() -> Self {
        Self {
            region: "us-east-1".to_owned(),
            public_url: String::new(),
            accounts: Accounts::default(),
            is_tls: false,
            id_salt: 0,
        }
    }
}

/// Accounts, each of which stands for a namespace.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Accounts(BTreeMap<String, String>);

impl Default for Accounts {
    fn default() -> Self {
        Self(BTreeMap::from([(DEFAULT_ACCOUNT.to_owned(), "default".to_owned())]))
    }
}

impl Accounts {
    /// Each account with its namespace. `000000000000` is `default`, unless it is among them.
    pub fn new<'a>(accounts: impl IntoIterator<Item = (&'a str, &'a str)>) -> Self {
        let mut all = Self::default();
        all.0.extend(
            accounts.into_iter().map(|(account, namespace)| (account.to_owned(), namespace.to_owned())),
        );
        all
    }

    /// The namespace of an account.
    #[must_use]
    pub fn namespace(&self, account: &str) -> Option<&str> {
        self.0.get(account).map(String::as_str)
    }

    /// The namespaces that have an account.
    pub(crate) fn namespaces(&self) -> BTreeSet<&str> {
        self.0.values().map(String::as_str).collect()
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

    #[test]
    fn the_default_namespace_has_an_account_unless_it_is_given_away() {
        let accounts = Accounts::new([("123456789012", "shop")]);
        assert_eq!(accounts.namespace("123456789012"), Some("shop"));
        assert_eq!(accounts.namespace(DEFAULT_ACCOUNT), Some("default"));
        assert_eq!(accounts.namespace("111111111111"), None);
        assert_eq!(Accounts::new([(DEFAULT_ACCOUNT, "lab")]).namespace(DEFAULT_ACCOUNT), Some("lab"));
    }
}
