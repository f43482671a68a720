//! Secret keys that all gateways of a cluster share. The first gateway that needs a key creates it.

use std::fmt::Display;
use std::sync::Arc;
use std::time::Duration;

use phalanx_client::{Client, Error};
use rcgen::{CertificateParams, DnType, KeyPair};
use rsa::PrivateKey;
use rsa::pkcs8::{EncodePrivateKey as _, LineEnding};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use tokio::task::spawn_blocking;

use crate::{LookupCache, Retention};

/// A restore replaces a key, and an operator may delete it. Gateways notice that after this time.
pub const KEY_AGE_MAX: Duration = Duration::from_secs(5);
const RSA_KEY_BITS: usize = 2_048;

/// Holds a key in the form in which it is used.
pub type KeyCache<K> = LookupCache<(), Result<Arc<K>, SecretError>>;

/// Where a key is stored, as JSON.
#[derive(Clone, Copy, Debug)]
pub struct SecretRecord {
    kind: &'static str,
    key: &'static str,
}

/// The stored form of a key for signatures.
#[derive(Deserialize, Serialize)]
#[non_exhaustive]
pub struct RsaKey {
    /// PKCS #8, in PEM.
    pub private_key: String,
    /// Self-signed, in PEM.
    pub certificate: String,
}

/// Why there is no key.
#[derive(Clone, Debug, thiserror::Error)]
#[non_exhaustive]
pub enum SecretError {
    /// The record cannot be read or written.
    #[error(transparent)]
    Cluster(#[from] Error),
    /// The key cannot be made, or its record is damaged.
    #[error("The key in the record {kind} cannot be used: {reason}")]
    Unusable {
        /// The kind of the record.
        kind: &'static str,
        /// What has failed.
        reason: String,
    },
}

impl SecretRecord {
    /// `kind` must begin with `~gateway.secret.`, so that only gateways and administrators can read it.
    #[must_use]
    pub const fn new(kind: &'static str, key: &'static str) -> Self {
        Self { kind, key }
    }

    /// The key, if there is one. `own` is [`Callers::own`](crate::Callers::own).
    ///
    /// # Errors
    /// See [`SecretError`].
    pub async fn find<T: DeserializeOwned>(&self, own: &Client) -> Result<Option<T>, SecretError> {
        let Some(record) = own.records().get(self.kind, self.key).await? else { return Ok(None) };
        serde_json::from_slice(&record.value).map(Some).map_err(|error| self.failure(error))
    }

    /// The key. If several gateways generate one at once, all get the one that was stored first.
    ///
    /// # Errors
    /// See [`SecretError`].
    pub async fn find_or_create<T, F>(&self, own: &Client, generate: impl Fn() -> F) -> Result<T, SecretError>
    where
        T: DeserializeOwned + Serialize,
        F: Future<Output = Result<T, SecretError>>,
    {
        loop {
            if let Some(stored) = self.find(own).await? {
                return Ok(stored);
            }
            let value = serde_json::to_vec(&generate().await?).map_err(|error| self.failure(error))?;
            match own.records().put(self.kind, self.key, value, Some(0)).await {
                Ok(_) | Err(Error::VersionMismatch { .. }) => {}
                Err(error) => return Err(error.into()),
            }
        }
    }

    /// Finds or creates an RSA key, whose certificate has the common name `subject`.
    ///
    /// # Errors
    /// See [`SecretError`].
    pub async fn find_or_create_rsa(
        &self,
        own: &Client,
        subject: &'static str,
    ) -> Result<RsaKey, SecretError> {
        let generate = || async move {
            let generated = spawn_blocking(move || RsaKey::generate(subject)).await;
            generated.map_err(|error| self.failure(error))?.map_err(|error| self.failure(error))
        };
        self.find_or_create(own, generate).await
    }

    /// An error that names this record.
    pub fn failure(&self, reason: impl Display) -> SecretError {
        SecretError::Unusable { kind: self.kind, reason: reason.to_string() }
    }
}

impl RsaKey {
    /// The private key as `ring` uses it. `None`: it is damaged.
    #[must_use]
    pub fn key_pair(&self) -> Option<ring::rsa::KeyPair> {
        ring::rsa::KeyPair::from_pkcs8(&KeyPair::from_pem(&self.private_key).ok()?.serialize_der()).ok()
    }

    /// A new key, whose certificate has the common name `subject`. This can block for a second.
    ///
    /// # Errors
    /// If the system gives no random numbers.
    pub fn generate(subject: &str) -> Result<Self, Box<dyn std::error::Error + Send + Sync>> {
        let private_key =
            PrivateKey::new(&mut getrandom::SysRng, RSA_KEY_BITS)?.to_pkcs8_pem(LineEnding::LF)?.to_string();
        let mut parameters = CertificateParams::default();
        parameters.distinguished_name.push(DnType::CommonName, subject);
        let certificate = parameters.self_signed(&KeyPair::from_pem(&private_key)?)?.pem();
        Ok(Self { private_key, certificate })
    }
}

/// An empty cache, which keeps a key for [`KEY_AGE_MAX`].
#[must_use]
pub fn key_cache<K>() -> KeyCache<K> {
    let retention = |found: &Result<_, _>| if found.is_ok() { Retention::Keep } else { Retention::Discard };
    LookupCache::new(1, KEY_AGE_MAX, retention)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_gateway_that_is_overtaken_takes_the_key_of_the_other() {
        let broker = phalanx_memory::MemoryBroker::start().await.unwrap();
        let client = broker.client().await.unwrap();
        let record = SecretRecord::new("~gateway.secret.test", "k");
        let overtaken = || async {
            assert_eq!(record.find_or_create(&client, || async { Ok(1) }).await.unwrap(), 1);
            Ok(2)
        };
        assert_eq!(record.find_or_create(&client, overtaken).await.unwrap(), 1);
    }

    #[test]
    fn an_rsa_key_keeps_its_stored_form() {
        let stored = include_str!("../tests/stored/rsa-key-9.json");
        let key: RsaKey = serde_json::from_str(stored).unwrap();
        assert_eq!(serde_json::to_string(&key).unwrap(), stored.trim());
    }
}
