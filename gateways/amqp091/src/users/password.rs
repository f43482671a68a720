//! RabbitMQ's password hashes: Base64 of a salt and of the digest of salt and password. Pure.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use ring::{digest, hmac};
use serde::{Deserialize, Serialize};

const SALT_BYTES: usize = 4;

#[derive(Clone, Copy, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
enum Algorithm {
    Sha256,
    Sha512,
}

/// A hash as RabbitMQ exports it. It is never stored.
pub(crate) struct PasswordHash {
    algorithm: Algorithm,
    salt: [u8; SALT_BYTES],
    digest: Vec<u8>,
}

/// Turns the password that a user had in RabbitMQ into that of its access entry.
#[derive(Clone, PartialEq, Serialize, Deserialize)]
pub(crate) struct Derivation {
    algorithm: Algorithm,
    salt: [u8; SALT_BYTES],
    /// Random. Without it, whoever has the exported hash could log in.
    key: [u8; 16],
}

impl Algorithm {
    fn of_ring(self) -> &'static digest::Algorithm {
        match self {
            Self::Sha256 => &digest::SHA256,
            Self::Sha512 => &digest::SHA512,
        }
    }
}

impl PasswordHash {
    pub(crate) fn of(password: &str, salt: [u8; SALT_BYTES]) -> Self {
        let algorithm = Algorithm::Sha256;
        let digest = digest::digest(algorithm.of_ring(), &[&salt, password.as_bytes()].concat());
        Self { algorithm, salt, digest: digest.as_ref().to_vec() }
    }

    pub(crate) fn parse(hash: &str, algorithm: Option<&str>) -> Result<Self, &'static str> {
        let name = algorithm.unwrap_or("sha256").to_lowercase();
        let algorithm = match name.trim_start_matches("rabbit_password_hashing_") {
            "sha256" => Algorithm::Sha256,
            "sha512" => Algorithm::Sha512,
            _ => return Err("it is neither SHA-256 nor SHA-512"),
        };
        let bytes = STANDARD.decode(hash).map_err(|_| "it is not Base64")?;
        match bytes.split_first_chunk() {
            Some((salt, digest)) if digest.len() == algorithm.of_ring().output_len() => {
                Ok(Self { algorithm, salt: *salt, digest: digest.to_vec() })
            }
            _ => Err("its length does not fit its algorithm"),
        }
    }

    /// The derivation, and the password of the access entry. The key of an `earlier` one is kept, so that
    /// the same hash gives the same password, and connections stay open.
    pub(crate) fn take_over(&self, earlier: Option<&Derivation>, new_key: [u8; 16]) -> (Derivation, String) {
        let key = earlier.map_or(new_key, |earlier| earlier.key);
        let derivation = Derivation { algorithm: self.algorithm, salt: self.salt, key };
        let password = derivation.sign(&self.digest);
        (derivation, password)
    }
}

impl Derivation {
    /// `None` for an empty password: RabbitMQ stores its hash, but never takes it.
    pub(super) fn derive(&self, password: &str) -> Option<String> {
        let salted = [&self.salt, password.as_bytes()].concat();
        (!password.is_empty()).then(|| self.sign(digest::digest(self.algorithm.of_ring(), &salted).as_ref()))
    }

    fn sign(&self, digest: &[u8]) -> String {
        STANDARD.encode(hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, &self.key), digest))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_login_derives_what_was_stored_for_a_new_password() {
        let (derivation, stored) = PasswordHash::of("new", [1; 4]).take_over(None, [2; 16]);
        assert_eq!(derivation.derive("new").unwrap(), stored);
        assert_ne!(derivation.derive("old").unwrap(), stored);
    }
}
