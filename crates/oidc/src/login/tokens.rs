//! The tokens of a login, and when to refresh them.

use std::time::UNIX_EPOCH;

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use openidconnect::OAuth2TokenResponse as _;
use openidconnect::core::CoreTokenResponse;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::FlowError;

/// The maximum interval between two refreshes, in seconds. Dex's tokens last a day, and a user's removal from
/// a group must take effect sooner.
const REFRESH_INTERVAL_MAX_S: u64 = 5 * 60;
/// Longest pause after a refresh that has failed, seconds.
const RETRY_PAUSE_MAX_S: u64 = 30;

/// The tokens from a login. It has no `Debug`, so that it cannot leak into a log. The default value is
/// expired.
#[derive(Clone, Default, Deserialize, Serialize)]
pub struct LoginTokens {
    /// The token to show to the cluster.
    pub token: String,
    /// Whether that is the ID token, and not the access token.
    is_id_token: bool,
    pub(super) refresh_token: Option<String>,
    /// When the token expires, in Unix seconds.
    expires_at_s: u64,
    /// When the next refresh is due, in Unix seconds.
    refresh_at_s: u64,
}

impl LoginTokens {
    /// Whether the issuer has given a refresh token.
    #[must_use]
    pub fn is_renewable(&self) -> bool {
        self.refresh_token.is_some()
    }

    /// Whether it is time to [refresh](super::LoginClient::refresh) them.
    #[must_use]
    pub fn is_due(&self) -> bool {
        self.is_renewable() && self.refresh_at_s <= now_s()
    }

    /// Whether the token has expired.
    #[must_use]
    pub fn is_expired(&self) -> bool {
        self.expires_at_s <= now_s()
    }

    /// The tokens to try: the access token, unless it is clearly not meant for a cluster, and the ID token.
    /// Each token that the cluster rejects counts as a failed login.
    pub(super) fn candidates(response: &CoreTokenResponse, issuer: &str) -> Vec<Self> {
        let claims = unverified_claims(response.access_token().secret());
        // Unless told otherwise, Entra issues it for Microsoft Graph, and Keycloak for its account pages.
        let may_fit = claims["iss"] == issuer && !claims["aud"].is_null() && claims["aud"] != "account";
        let mut candidates = Vec::new();
        for is_id_token in [false, true] {
            let mut tokens = Self { is_id_token, ..Self::default() };
            if (is_id_token || may_fit) && tokens.renew(response).is_ok() {
                candidates.push(tokens);
            }
        }
        candidates
    }

    /// Takes the token of the same kind from a response.
    pub(super) fn renew(&mut self, response: &CoreTokenResponse) -> Result<(), FlowError> {
        if let Some(rotated) = response.refresh_token() {
            self.refresh_token = Some(rotated.secret().clone());
        }
        let token = if self.is_id_token {
            response.extra_fields().id_token().map(ToString::to_string).unwrap_or_default()
        } else {
            response.access_token().secret().clone()
        };
        let Some(expires_at_s) = unverified_claims(&token)["exp"].as_u64() else {
            return Err(FlowError::Unavailable("the issuer has sent no new token".to_owned()));
        };
        self.token = token;
        self.expires_at_s = expires_at_s;
        // `expires_in` holds even if this machine's clock is behind.
        let life_s = response.expires_in().map_or(u64::MAX, |life| life.as_secs());
        self.refresh_within((life_s / 2).min(REFRESH_INTERVAL_MAX_S));
        Ok(())
    }

    pub(super) fn postpone_refresh(&mut self) {
        self.refresh_within(RETRY_PAUSE_MAX_S);
    }

    fn refresh_within(&mut self, pause_max_s: u64) {
        let now_s = now_s();
        let pause_s = pause_max_s.min(self.expires_at_s.saturating_sub(now_s) / 2);
        self.refresh_at_s = now_s + pause_s.max(1);
    }
}

/// The claims of a token, without verifying its signature. `null` if the token is not a JWT.
#[must_use]
pub fn unverified_claims(token: &str) -> Value {
    let payload = token.split('.').nth(1).and_then(|part| URL_SAFE_NO_PAD.decode(part).ok());
    payload.and_then(|json| serde_json::from_slice::<Value>(&json).ok()).unwrap_or_default()
}

fn now_s() -> u64 {
    UNIX_EPOCH.elapsed().unwrap_or_default().as_secs()
}
