//! Signatures of notifications. A cluster has one RSA key, which is made when it is first needed.

use std::sync::Arc;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use phalanx_client::Client;
use phalanx_gateway::secret::{KeyCache, RsaKey, SecretError, SecretRecord, key_cache};
use ring::digest::{SHA1_FOR_LEGACY_USE_ONLY, SHA256, digest};
use rsa::pkcs8::DecodePrivateKey as _;
use rsa::{Pkcs1v15Sign, PrivateKey};
use serde::{Deserialize, Serialize};
use serde_json::Value;
use tokio::sync::Semaphore;
use tokio::task::spawn_blocking;

use crate::call::hashed_id;
use crate::wire::errors::ApiError;

/// Begins the path of the certificate.
pub(crate) const CERTIFICATE_PATH: &str = "/SimpleNotificationService-";
const RECORD: SecretRecord = SecretRecord::new("~gateway.secret.sns.key", "signing");
/// Threads that sign at the same time.
const THREADS_MAX: usize = 4;
/// The members that are signed, as far as a message has them, in the order of the developer guide of SNS.
const SIGNED_MEMBERS: [&str; 8] =
    ["Message", "MessageId", "Subject", "SubscribeURL", "Timestamp", "Token", "TopicArn", "Type"];
/// What stands before a hash of SHA-1: RFC 8017, section 9.2.
const SHA1_PREFIX: &[u8] = b"\x30\x21\x30\x09\x06\x05\x2b\x0e\x03\x02\x1a\x05\x00\x04\x14";

#[derive(Clone, Copy, Debug, Default, Deserialize, Serialize)]
pub(super) enum SignatureVersion {
    #[default]
    #[serde(rename = "1")]
    Sha1,
    #[serde(rename = "2")]
    Sha256,
}

/// Stored, as part of a [`Form`](super::notification::Form).
#[derive(Clone, Debug, Deserialize, Serialize)]
pub(super) struct Signature {
    version: SignatureVersion,
    /// The signature, in Base64.
    value: String,
    /// Part of the certificate's URL, since receivers cache certificates by it.
    key_id: String,
}

pub(crate) struct Signer {
    client: Client,
    key: KeyCache<Key>,
    threads: Semaphore,
}

struct Key {
    id: String,
    private: PrivateKey,
}

impl Signature {
    /// Passes parsers, which want Base64 and a URL, and fails every verification.
    pub(super) fn placeholder() -> Self {
        Self { version: SignatureVersion::Sha1, value: "unsigned".to_owned(), key_id: "none".to_owned() }
    }

    pub(super) fn add_to(&self, envelope: &mut Value, base_url: &str) {
        envelope["SignatureVersion"] = serde_json::json!(self.version);
        envelope["Signature"] = self.value.as_str().into();
        envelope["SigningCertURL"] = format!("{base_url}{CERTIFICATE_PATH}{}.pem", self.key_id).into();
    }
}

impl Signer {
    pub(super) fn new(own_client: Client) -> Self {
        Self { client: own_client, key: key_cache(), threads: Semaphore::new(THREADS_MAX) }
    }

    pub(super) async fn sign(
        &self,
        envelope: &Value,
        version: SignatureVersion,
    ) -> Result<Signature, ApiError> {
        let lines =
            SIGNED_MEMBERS.iter().filter_map(|name| Some(format!("{name}\n{}\n", envelope[name].as_str()?)));
        let (algorithm, padding) = match version {
            SignatureVersion::Sha1 => {
                (&SHA1_FOR_LEGACY_USE_ONLY, Pkcs1v15Sign { hash_len: None, prefix: SHA1_PREFIX.into() })
            }
            SignatureVersion::Sha256 => (&SHA256, Pkcs1v15Sign::new::<rsa::sha2::Sha256>()),
        };
        let hash = digest(algorithm, lines.collect::<String>().as_bytes());
        let key = self.key.get(&(), || self.find_or_create()).await?;
        let key_id = key.id.clone();
        let _permit = self.threads.acquire().await;
        let signed =
            spawn_blocking(move || key.private.sign(padding, hash.as_ref())).await.map_err(failure)?;
        Ok(Signature { version, value: STANDARD.encode(signed.map_err(failure)?), key_id })
    }

    /// The certificate whose URL ends so, in PEM.
    pub(crate) async fn certificate(&self, file: &str) -> Result<Option<String>, ApiError> {
        let stored: Option<RsaKey> = RECORD.find(&self.client).await?;
        let stored = stored.filter(|stored| file.strip_suffix(".pem") == Some(&key_id(stored)));
        Ok(stored.map(|stored| stored.certificate))
    }

    async fn find_or_create(&self) -> Result<Arc<Key>, SecretError> {
        let stored = RECORD.find_or_create_rsa(&self.client, "Phalanx notifications").await?;
        let private = PrivateKey::from_pkcs8_pem(&stored.private_key).map_err(failure)?;
        Ok(Arc::new(Key { id: key_id(&stored), private }))
    }
}

fn key_id(key: &RsaKey) -> String {
    format!("{:032x}", hashed_id(&[&key.certificate]).to_u128())
}

fn failure(error: impl std::fmt::Display) -> SecretError {
    RECORD.failure(error)
}
