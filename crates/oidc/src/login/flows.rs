//! The two ways to log in: an authorization code with PKCE (RFC 7636), and a device code (RFC 8628).

use std::borrow::Cow;

use openidconnect::core::{CoreAuthenticationFlow, CoreDeviceAuthorizationResponse, CoreTokenResponse};
use openidconnect::url::form_urlencoded;
use openidconnect::{
    AuthorizationCode, CsrfToken, Nonce, NonceVerifier, PkceCodeChallenge, PkceCodeVerifier, RedirectUrl,
};
use serde::{Deserialize, Serialize};

use super::{DiscoveredClient, FlowError, LoginClient, LoginTokens, refused, token_error, unavailable};
use crate::{IssuerError, check_url};

/// The secrets of a login while the browser is at the issuer.
#[derive(Clone, Deserialize, Serialize)]
pub struct PendingLogin {
    state: String,
    nonce: String,
    verifier: String,
    redirect_uri: String,
}

impl PendingLogin {
    /// Whether the `state` in a redirect's query belongs to this login.
    #[must_use]
    pub fn is_answered_by(&self, query: &str) -> bool {
        parameter(query, "state").is_some_and(|state| state == self.state)
    }

    /// The URL to which the issuer redirects the browser.
    #[must_use]
    pub fn redirect_uri(&self) -> &str {
        &self.redirect_uri
    }
}

impl LoginClient {
    /// Starts an authorization code flow. Returns the URL to send the browser to, and the state that
    /// [`Self::finish`] needs.
    ///
    /// # Errors
    /// The issuer is down.
    pub async fn begin(&self, redirect_uri: &str) -> Result<(String, PendingLogin), FlowError> {
        let (client, metadata) = self.discover().await?;
        // The command line hands the address to a program that opens any scheme.
        check_url(metadata.authorization_endpoint().as_str())?;
        let (challenge, verifier) = PkceCodeChallenge::new_random_sha256();
        let (address, state, nonce) = client
            .authorize_url(
                CoreAuthenticationFlow::AuthorizationCode,
                CsrfToken::new_random,
                Nonce::new_random,
            )
            .add_scopes(self.scopes(&metadata))
            .set_pkce_challenge(challenge)
            .set_redirect_uri(Cow::Owned(redirect_url(redirect_uri)?))
            .url();
        let pending = PendingLogin {
            state: state.secret().clone(),
            nonce: nonce.secret().clone(),
            verifier: verifier.secret().clone(),
            redirect_uri: redirect_uri.to_owned(),
        };
        Ok((address.into(), pending))
    }

    /// Completes the flow with the query of the browser's redirect. Returns the tokens that the cluster may
    /// accept, the most likely first.
    ///
    /// # Errors
    /// See [`FlowError`].
    pub async fn finish(&self, pending: &PendingLogin, query: &str) -> Result<Vec<LoginTokens>, FlowError> {
        // `iss` is from RFC 9207.
        let is_of_other_issuer = parameter(query, "iss").is_some_and(|issuer| issuer != self.http.0.issuer());
        if !pending.is_answered_by(query) || is_of_other_issuer {
            return Err(refused("the response belongs to another login"));
        }
        if let Some(error) = parameter(query, "error") {
            let detail = parameter(query, "error_description").map(|text| format!(": {text}"));
            return Err(refused(format!("the issuer says {error}{}", detail.unwrap_or_default())));
        }
        let code = parameter(query, "code").ok_or_else(|| refused("the issuer has sent no code"))?;
        let (client, _) = self.discover().await?;
        let client = client.set_redirect_uri(redirect_url(&pending.redirect_uri)?);
        let response = client
            .exchange_code(AuthorizationCode::new(code))
            .set_pkce_verifier(PkceCodeVerifier::new(pending.verifier.clone()))
            .request_async(&self.http)
            .await
            .map_err(token_error)?;
        self.verified(&client, &response, &Nonce::new(pending.nonce.clone()))
    }

    /// Runs the device flow: calls `show` with a URL and a code, and waits until the user has entered the
    /// code there. Returns the same as [`Self::finish`].
    ///
    /// # Errors
    /// See [`FlowError`].
    pub async fn log_in_on_other_device(
        &self,
        show: &dyn Fn(&str, &str),
    ) -> Result<Vec<LoginTokens>, FlowError> {
        let (client, metadata) = self.discover().await?;
        let endpoint = metadata.additional_metadata().device_authorization_endpoint.clone();
        let endpoint = endpoint.ok_or_else(|| refused("the issuer offers no login with a device code"))?;
        let client = client.set_device_authorization_url(endpoint);
        // Where a client of Keycloak must use PKCE, that holds for this flow too.
        let (challenge, verifier) = PkceCodeChallenge::new_random_sha256();
        let codes: CoreDeviceAuthorizationResponse = client
            .exchange_device_code()
            .add_scopes(self.scopes(&metadata))
            .add_extra_param("code_challenge", challenge.as_str().to_owned())
            .add_extra_param("code_challenge_method", "S256")
            .request_async(&self.http)
            .await
            .map_err(token_error)?;
        show(codes.verification_uri().as_str(), codes.user_code().secret());
        let response = client
            .exchange_device_access_token(&codes)
            .add_extra_param("code_verifier", verifier.secret().clone())
            .request_async(&self.http, tokio::time::sleep, None)
            .await
            .map_err(token_error)?;
        // The keys may have rotated while the person was away. This flow has no nonce.
        let (current, _) = self.discover().await?;
        self.verified(&current, &response, |_: Option<&Nonce>| Ok::<(), String>(()))
    }

    fn verified(
        &self,
        client: &DiscoveredClient,
        response: &CoreTokenResponse,
        nonce: impl NonceVerifier,
    ) -> Result<Vec<LoginTokens>, FlowError> {
        let id_token = response.extra_fields().id_token();
        let id_token = id_token.ok_or_else(|| refused("the issuer has sent no ID token"))?;
        // Keycloak's audience mapper and Dex's trusted peers add the cluster as a second audience.
        let verifier = client.id_token_verifier().set_other_audience_verifier_fn(|_| true);
        let claims = id_token.claims(&verifier, nonce).map_err(|error| {
            refused(format!("the ID token is not valid: {}", IssuerError::with_causes(&error)))
        })?;
        if claims.authorized_party().is_some_and(|party| *party != self.client_id) {
            return Err(refused("the ID token was issued to another client"));
        }
        Ok(LoginTokens::candidates(response, claims.issuer().as_str()))
    }
}

fn redirect_url(text: &str) -> Result<RedirectUrl, FlowError> {
    RedirectUrl::new(text.to_owned()).map_err(|error| unavailable(&error))
}

fn parameter(query: &str, name: &str) -> Option<String> {
    form_urlencoded::parse(query.as_bytes()).into_owned().find(|pair| pair.0 == name).map(|pair| pair.1)
}
