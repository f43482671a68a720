//! `[access.oidc]`: single sign-on with an OpenID Connect issuer, with its rules.

use std::path::PathBuf;

use phalanx_oidc::{IssuerClient, check_url};
use serde::Deserialize;

use super::AccessSection;
use super::rules::{ConfigError, require};

/// The claim that names a caller, unless configured. No other one is unique and stable at every issuer.
const NAME_CLAIM_DEFAULT: &str = "sub";
/// Largest `refresh_seconds`.
const REFRESH_SECONDS_MAX: u64 = 86_400;

/// `[access.oidc]`. Lists are separated by commas or spaces.
#[derive(Clone, Debug, Deserialize, PartialEq, Eq)]
#[serde(deny_unknown_fields, default)]
#[non_exhaustive]
pub struct OidcSection {
    /// The URL of the issuer, exactly as its tokens name it. Empty: no single sign-on.
    pub issuer: String,
    /// The authorities of the issuer's certificate. Empty: those of the system.
    pub ca: PathBuf,
    /// The audiences of which a token must name one, in addition to the two client ids.
    pub audience: String,
    /// The claim that names the caller.
    pub name_claim: String,
    /// Stands between `token:` and the value of `name_claim`.
    pub name_prefix: String,
    /// The claims whose values are roles.
    pub role_claims: String,
    /// Time between two fetches of the issuer's keys.
    pub refresh_seconds: u64,
    /// The scopes that the console asks for. Empty: they are chosen by what the issuer offers.
    pub scopes: String,
    /// The console's client at the issuer. Empty: the console offers no single sign-on.
    pub console_client_id: String,
    /// Holds the secret of the console's client. Empty: it is a public client.
    pub console_client_secret_file: PathBuf,
    /// The console as browsers reach it. Empty: as the request names it.
    pub console_url: String,
    /// The command line's client at the issuer.
    pub cli_client_id: String,
}

impl Default for OidcSection {
    fn default() -> Self {
        Self {
            issuer: String::new(),
            ca: PathBuf::new(),
            audience: "phalanx".to_owned(),
            name_claim: NAME_CLAIM_DEFAULT.to_owned(),
            name_prefix: String::new(),
            // Scopes are left out, because many issuers give each user any scope that it asks for.
            role_claims: "groups,roles,realm_access.roles".to_owned(),
            refresh_seconds: 60,
            scopes: String::new(),
            console_client_id: String::new(),
            console_client_secret_file: PathBuf::new(),
            console_url: String::new(),
            cli_client_id: String::new(),
        }
    }
}

impl OidcSection {
    /// Whether an issuer is configured.
    #[must_use]
    pub fn is_enabled(&self) -> bool {
        !self.issuer.is_empty()
    }

    /// The scopes in `scopes`.
    #[must_use]
    pub fn scopes(&self) -> Vec<String> {
        items(&self.scopes).map(str::to_owned).collect()
    }

    /// A client for the issuer. It makes no call yet.
    ///
    /// # Errors
    /// Why `ca` cannot be used.
    pub fn client(&self) -> Result<IssuerClient, String> {
        let ca = (!self.ca.as_os_str().is_empty()).then(|| std::fs::read(&self.ca)).transpose();
        let ca = ca.map_err(|error| error.to_string())?;
        IssuerClient::new(&self.issuer, ca.as_deref()).map_err(|error| error.to_string())
    }

    /// The client ids count, because ID tokens have them as their audience.
    pub(crate) fn audiences(&self) -> Vec<&str> {
        let clients = [self.console_client_id.as_str(), self.cli_client_id.as_str()];
        items(&self.audience).chain(clients).filter(|audience| !audience.is_empty()).collect()
    }

    pub(crate) fn role_claims(&self) -> impl Iterator<Item = &str> {
        items(&self.role_claims)
    }
}

fn items(list: &str) -> impl Iterator<Item = &str> {
    list.split([',', ' ']).filter(|item| !item.is_empty())
}

/// Checks the rules of single sign-on.
pub(super) fn check(access: &AccessSection) -> Result<(), ConfigError> {
    let oidc = &access.oidc;
    let rule = |holds: bool, text: &str| require(holds, "access.oidc", || format!("access.oidc.{text}"));
    if !oidc.is_enabled() {
        return rule(
            *oidc == OidcSection::default(),
            "issuer is empty, so the other keys there have no effect",
        );
    }
    rule(access.enabled, "issuer needs access.enabled")?;
    for (key, url) in [("issuer", &oidc.issuer), ("console_url", &oidc.console_url)] {
        if !url.is_empty() {
            check_url(url).or_else(|why| rule(false, &format!("{key}: {why}")))?;
        }
    }
    rule(!oidc.audiences().is_empty(), "audience is empty, and there is no client id")?;
    rule(!oidc.name_claim.is_empty(), "name_claim is empty")?;
    let is_plain = oidc.name_prefix.bytes().all(|byte| byte.is_ascii_graphic());
    rule(is_plain, "name_prefix must be in ASCII without spaces")?;
    let is_in_range = (1..=REFRESH_SECONDS_MAX).contains(&oidc.refresh_seconds);
    rule(is_in_range, &format!("refresh_seconds must be 1 to {REFRESH_SECONDS_MAX}"))?;
    if oidc.console_client_id.is_empty() {
        let is_unused = oidc.console_url.is_empty() && oidc.console_client_secret_file.as_os_str().is_empty();
        rule(is_unused, "console_client_id is empty, so the console's URL and secret have no effect")?;
    }
    if access.token_keys.as_os_str().is_empty() {
        return Ok(());
    }
    rule(
        access.token_issuer != oidc.issuer,
        "issuer is also access.token_issuer: remove access.token_keys, since the issuer's keys are fetched",
    )?;
    rule(
        oidc.name_claim == NAME_CLAIM_DEFAULT || !oidc.name_prefix.is_empty(),
        "name_prefix must be set, or a user of the issuer could pass for a subject of access.token_keys",
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_that_are_unsafe_or_without_effect_are_refused() {
        let checked = |text: &str| check(&toml::from_str::<AccessSection>(text).unwrap());
        let on = "enabled = true\noidc.issuer = 'https://id.example'\n";
        checked("").unwrap();
        checked(on).unwrap();
        for (start, rest, why) in [
            ("", "oidc.audience = 'a'", "no effect"),
            ("", "oidc.issuer = 'https://id.example'", "access.enabled"),
            ("enabled = true\n", "oidc.issuer = 'http://id.example'", "https://"),
            (on, "oidc.audience = ''", "audience"),
            (on, "oidc.name_prefix = 'a role:'", "spaces"),
            (on, "oidc.refresh_seconds = 0", "refresh_seconds"),
            (on, "oidc.console_url = 'https://console.example'", "console_client_id"),
            (on, "oidc.name_claim = 'email'\ntoken_keys = 'k'", "name_prefix"),
            (on, "token_issuer = 'https://id.example'\ntoken_keys = 'k'", "remove"),
        ] {
            let error = checked(&format!("{start}{rest}")).expect_err(rest);
            assert!(error.message.contains(why), "{error}");
        }
    }
}
