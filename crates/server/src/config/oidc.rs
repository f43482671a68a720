//! `[access.oidc]`: single sign-on with an OpenID Connect issuer, and the validation of that section.

use std::path::PathBuf;

use phalanx_oidc::{IssuerClient, check_url};
use serde::Deserialize;

use super::AccessSection;
use super::rules::{ConfigError, require};

/// The default of `name_claim`. No other claim is unique and stable at every issuer.
const NAME_CLAIM_DEFAULT: &str = "sub";
/// The maximum of `refresh_seconds`.
const REFRESH_SECONDS_MAX: u64 = 86_400;

/// `[access.oidc]`: single sign-on with OpenID Connect. Lists are separated by commas or spaces.
#[derive(Clone, Debug, Deserialize, PartialEq, Eq)]
#[serde(deny_unknown_fields, default)]
#[non_exhaustive]
pub struct OidcSection {
    /// The issuer's URL, exactly as it appears in its tokens. If empty, single sign-on is disabled.
    pub issuer: String,
    /// A file with the CA certificates that verify the issuer's certificate. If empty, the system's CAs are
    /// used.
    pub ca: PathBuf,
    /// The accepted audiences, in addition to the two client ids. A token must name at least one.
    pub audience: String,
    /// The claim that holds the caller's name.
    pub name_claim: String,
    /// A prefix that is inserted between `token:` and the value of `name_claim` in the caller's name.
    pub name_prefix: String,
    /// The claims whose values are roles.
    pub role_claims: String,
    /// The interval between fetches of the issuer's keys.
    pub refresh_seconds: u64,
    /// The scopes that the console requests. If empty, they are chosen from those that the issuer supports.
    pub scopes: String,
    /// The console's client id at the issuer. If empty, the console offers no single sign-on.
    pub console_client_id: String,
    /// A file with the console's client secret. If empty, the console is a public client.
    pub console_client_secret_file: PathBuf,
    /// The URL at which browsers reach the console. If empty, it is taken from the request.
    pub console_url: String,
    /// The command line's client id at the issuer.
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
            // Scopes are not roles by default, because many issuers grant a user any scope that it requests.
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

    /// Creates a client for the issuer, without sending a request.
    ///
    /// # Errors
    /// The reason why `ca` cannot be used.
    pub fn client(&self) -> Result<IssuerClient, String> {
        let ca = (!self.ca.as_os_str().is_empty()).then(|| std::fs::read(&self.ca)).transpose();
        let ca = ca.map_err(|error| error.to_string())?;
        IssuerClient::new(&self.issuer, ca.as_deref()).map_err(|error| error.to_string())
    }

    /// All accepted audiences. They include the client ids, because those are the audience of ID tokens.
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

/// Validates `[access.oidc]`.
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
        "name_prefix must be set, or a user of the issuer could impersonate a subject of access.token_keys",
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
