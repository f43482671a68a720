//! Tokens of OpenID Connect for push requests, and the documents by which endpoints verify them.

use std::sync::Arc;
use std::time::{Duration, SystemTime};

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use http::HeaderValue;
use phalanx_client::Client;
use phalanx_gateway::secret::{KeyCache, RsaKey, SecretError, SecretRecord, key_cache};
use ring::digest::{SHA256, digest};
use ring::rand::SystemRandom;
use ring::rsa::{KeyPair, PublicKeyComponents};
use ring::signature::RSA_PKCS1_SHA256;
use serde_json::{Value, json};
use tokio::sync::Mutex;
use tokio::time::Instant;
use tonic::Status;

use super::registration::Identity;
use crate::State;
use crate::errors::status_of;

const RECORD: SecretRecord = SecretRecord::new("~gateway.secret.pubsub.key", "push");
const JWKS_PATH: &str = "/.well-known/jwks.json";
/// Certificates by the ids of their keys, the form that Google's libraries read by default.
const CERTIFICATES_PATH: &str = "/.well-known/certs.json";
const DISCOVERY_PATH: &str = "/.well-known/openid-configuration";
const LIFETIME: Duration = Duration::from_secs(3_600);
/// How long a relay uses one token.
const REUSE_MAX: Duration = Duration::from_secs(300);
/// Verifiers refuse a token from their future, so it is dated back by this much.
const CLOCK_SKEW: Duration = Duration::from_secs(60);

/// The cluster's key for tokens. It is made for the first subscription that wants them.
pub(super) struct Keys {
    own: Client,
    cache: KeyCache<Key>,
}

pub(super) struct Key {
    id: String,
    pair: KeyPair,
    certificate: String,
}

/// The token that a relay used last.
#[derive(Default)]
pub(super) struct TokenCache(Mutex<Option<Token>>);

struct Token {
    header: HeaderValue,
    key_id: String,
    signed_at: Instant,
}

/// The public document at a path. Asking for one makes no key.
pub(crate) async fn well_known(state: &State, path: &str) -> Result<Option<String>, Status> {
    let issuer = &state.settings.public_url;
    let document = match path {
        DISCOVERY_PATH if !issuer.is_empty() => json!({
            "issuer": issuer,
            "jwks_uri": format!("{issuer}{JWKS_PATH}"),
            "response_types_supported": ["id_token"],
            "subject_types_supported": ["public"],
            "id_token_signing_alg_values_supported": ["RS256"],
        }),
        JWKS_PATH => {
            let keys: Vec<Value> = state.push.keys.find().await?.iter().map(|key| key.jwk()).collect();
            json!({ "keys": keys })
        }
        CERTIFICATES_PATH => {
            state.push.keys.find().await?.iter().map(|key| (&*key.id, &*key.certificate)).collect()
        }
        _ => return Ok(None),
    };
    Ok(Some(document.to_string()))
}

impl Keys {
    pub(super) fn new(own: Client) -> Self {
        Self { own, cache: key_cache() }
    }

    pub(super) async fn find_or_create(&self) -> Result<Arc<Key>, Status> {
        let read = || async { Key::new(RECORD.find_or_create_rsa(&self.own, "Phalanx push").await?) };
        self.cache.get(&(), read).await.map_err(status)
    }

    /// Reads the key, bypassing the cache: another gateway may already sign with a new one.
    async fn find(&self) -> Result<Option<Arc<Key>>, Status> {
        RECORD.find(&self.own).await.and_then(|stored| stored.map(Key::new).transpose()).map_err(status)
    }
}

impl TokenCache {
    /// The value of `Authorization`.
    pub(super) async fn header(&self, state: &State, identity: &Identity) -> Result<HeaderValue, Status> {
        let key = state.push.keys.find_or_create().await?;
        let mut last = self.0.lock().await;
        if let Some(token) =
            last.as_ref().filter(|one| one.key_id == key.id && one.signed_at.elapsed() < REUSE_MAX)
        {
            return Ok(token.header.clone());
        }
        let token = key.sign(&claims(&state.settings.public_url, identity)).map_err(status)?;
        let header = HeaderValue::try_from(format!("Bearer {token}")).expect("a token is Base64 and dots");
        *last = Some(Token { header: header.clone(), key_id: key.id.clone(), signed_at: Instant::now() });
        Ok(header)
    }
}

impl Key {
    fn new(stored: RsaKey) -> Result<Arc<Self>, SecretError> {
        let pair = stored.key_pair().ok_or_else(|| RECORD.failure("it is no RSA key"))?;
        let id = URL_SAFE_NO_PAD.encode(digest(&SHA256, pair.public().as_ref()));
        Ok(Arc::new(Self { id, pair, certificate: stored.certificate }))
    }

    fn jwk(&self) -> Value {
        let public = PublicKeyComponents::<Vec<u8>>::from(self.pair.public());
        let modulus = URL_SAFE_NO_PAD.encode(public.n);
        let exponent = URL_SAFE_NO_PAD.encode(public.e);
        json!({ "kty": "RSA", "alg": "RS256", "use": "sig", "kid": self.id, "n": modulus, "e": exponent })
    }

    fn sign(&self, claims: &Value) -> Result<String, SecretError> {
        let header = json!({ "alg": "RS256", "typ": "JWT", "kid": self.id });
        let signed = [&header, claims].map(|part| URL_SAFE_NO_PAD.encode(part.to_string())).join(".");
        let mut signature = vec![0; self.pair.public().modulus_len()];
        let outcome =
            self.pair.sign(&RSA_PKCS1_SHA256, &SystemRandom::new(), signed.as_bytes(), &mut signature);
        outcome.map_err(|error| RECORD.failure(error))?;
        Ok(format!("{signed}.{}", URL_SAFE_NO_PAD.encode(signature)))
    }
}

fn claims(issuer: &str, Identity { email, audience }: &Identity) -> Value {
    let issued = SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default().saturating_sub(CLOCK_SKEW);
    json!({
        "iss": issuer,
        "aud": audience,
        "sub": email,
        "azp": email,
        "email": email,
        "email_verified": true,
        "iat": issued.as_secs(),
        "exp": (issued + LIFETIME).as_secs(),
    })
}

fn status(error: SecretError) -> Status {
    match error {
        SecretError::Cluster(error) => status_of(error),
        other => Status::internal(other.to_string()),
    }
}
