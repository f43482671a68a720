//! Verifies the tokens of an OpenID Connect issuer (docs/adr/0090).
//!
//! Invariant: a token is accepted only with a key that the issuer listed in its last key set. The issuer is
//! not asked about single tokens, so its outage ends no session.

mod claims;
mod keys;

use std::sync::Arc;
use std::time::Duration;

use jsonwebtoken::errors::ErrorKind;
use jsonwebtoken::{AlgorithmFamily, Header, Validation};
use phalanx_oidc::login::unverified_claims;
use serde_json::Value;
use tokio_util::sync::CancellationToken;

use super::token::{self, TokenVerifier, UNKNOWN_SIGNER, VerifiedToken};
use super::{AccessControl, AccessError};
use crate::config::{AccessSection, OidcSection};
use keys::IssuerKeys;

/// The signers whose tokens this node accepts: the keys in `access.token_keys`, and the issuer.
pub(super) struct TokenSigners {
    file: Option<TokenVerifier>,
    issuer: Option<IssuerVerifier>,
}

/// Why a token does not authenticate a caller. The messages are for the caller.
#[derive(Debug)]
pub(super) enum TokenFailure {
    /// The token is wrong.
    Invalid(String),
    /// The token may be right, but its key cannot be fetched now.
    Unavailable(String),
}

struct IssuerVerifier {
    section: OidcSection,
    validation: Validation,
    keys: IssuerKeys,
}

impl TokenSigners {
    /// Reads the configured files, and does not call the issuer. `None`: no tokens are accepted.
    pub(super) fn load(section: &AccessSection) -> Result<Option<Self>, AccessError> {
        let file = TokenVerifier::load(section).map_err(|why| AccessError {
            key: "access.token_keys",
            path: section.token_keys.display().to_string(),
            why,
        })?;
        let oidc = &section.oidc;
        let issuer = oidc.is_enabled().then(|| IssuerVerifier::load(oidc)).transpose();
        let issuer = issuer.map_err(|why| AccessError {
            key: "access.oidc.ca",
            path: oidc.ca.display().to_string(),
            why,
        })?;
        Ok((file.is_some() || issuer.is_some()).then_some(Self { file, issuer }))
    }

    /// Verifies a token. One that names the issuer never falls back to the file: there it would lose the
    /// denials of its roles, and outlive a withdrawn key.
    pub(super) async fn check(&self, token: &str) -> Result<VerifiedToken, TokenFailure> {
        token::check_length(token).map_err(TokenFailure::Invalid)?;
        match (&self.issuer, &self.file) {
            (Some(issuer), _) if issuer.is_named_by(token) => Box::pin(issuer.check(token)).await,
            (_, Some(file)) => file.check(token).await.map_err(TokenFailure::Invalid),
            (_, None) => Err(TokenFailure::Invalid(token::describe(&ErrorKind::InvalidIssuer.into()))),
        }
    }
}

impl IssuerVerifier {
    fn load(section: &OidcSection) -> Result<Self, String> {
        Ok(Self {
            section: section.clone(),
            validation: token::validation(&section.audiences(), &section.issuer),
            keys: IssuerKeys::new(section.client()?, Duration::from_secs(section.refresh_seconds)),
        })
    }

    /// Whether the token claims to be from this issuer. The claim is not verified.
    fn is_named_by(&self, token: &str) -> bool {
        unverified_claims(token)["iss"].as_str() == Some(self.section.issuer.as_str())
    }

    async fn check(&self, token: &str) -> Result<VerifiedToken, TokenFailure> {
        let header = jsonwebtoken::decode_header(token)
            .map_err(|error| TokenFailure::Invalid(token::describe(&error)))?;
        if let Some(outcome) = self.verify(token, &header) {
            return outcome.map_err(TokenFailure::Invalid);
        }
        let is_fresh = self.keys.refresh().await;
        match self.verify(token, &header) {
            Some(outcome) => outcome.map_err(TokenFailure::Invalid),
            None if is_fresh => Err(TokenFailure::Invalid(UNKNOWN_SIGNER.to_owned())),
            None => Err(TokenFailure::Unavailable(
                "the token cannot be checked: this node lacks its key, and cannot fetch the issuer's keys"
                    .to_owned(),
            )),
        }
    }

    /// Verifies a token with the known keys. Returns `None` if it may be signed with a key that this node has
    /// not fetched yet.
    fn verify(&self, token: &str, header: &Header) -> Option<Result<VerifiedToken, String>> {
        let validation = Validation { algorithms: vec![header.alg], ..self.validation.clone() };
        let keys = self.keys.known();
        let mut named = keys.iter().filter(|key| header.kid.is_none() || key.jwk.common.key_id == header.kid);
        for key in named.clone().filter(|key| key.key.family() == header.alg.family()) {
            let claims = match jsonwebtoken::decode::<Value>(token, &key.key, &validation) {
                Ok(data) => data.claims,
                Err(error) if matches!(error.kind(), ErrorKind::InvalidSignature) => continue,
                Err(error) => return Some(Err(token::describe(&error))),
            };
            let time_left = token::time_until(claims["exp"].as_f64());
            // Otherwise the leeway for clock skew would start a session that has already expired.
            if time_left.is_zero() {
                return Some(Err(token::describe(&ErrorKind::ExpiredSignature.into())));
            }
            let withdrawn = Some(key.withdrawn.child_token());
            let subject = claims::subject_of(&claims, &self.section);
            return Some(subject.map(|subject| VerifiedToken { subject, time_left, withdrawn }));
        }
        let has_named_key = header.kid.is_some() && named.next().is_some();
        (has_named_key || header.alg.family() == AlgorithmFamily::Hmac)
            .then(|| Err(UNKNOWN_SIGNER.to_owned()))
    }
}

impl AccessControl {
    /// Keeps the keys of the issuer current until `stop`.
    pub(crate) async fn follow_issuer(self: Arc<Self>, stop: CancellationToken) {
        if let Some(issuer) = self.issuer() {
            stop.run_until_cancelled(issuer.keys.follow(&self.changes)).await;
        }
    }

    /// Why the keys of the issuer could not be fetched last time, if so.
    pub(crate) fn issuer_failure(&self) -> Option<String> {
        self.issuer()?.keys.failure()
    }

    /// A remark for `Check` about another caller, if that is named without the roles that it may have.
    pub(crate) fn remark_on_roles(&self, name: &str) -> Option<String> {
        let prefix = self.issuer()?.section.name_prefix.as_str();
        let is_of_issuer = name.strip_prefix("token:")?.starts_with(prefix);
        (is_of_issuer && phalanx_proto::subject::roles(name).next().is_none())
            .then(|| "the roles of a token can change this: ask for 'token:NAME role:GROUP'".to_owned())
    }

    fn issuer(&self) -> Option<&IssuerVerifier> {
        self.tokens.as_ref()?.issuer.as_ref()
    }
}
