//! The server's side of SCRAM (RFC 5802), without channel binding. Pure.
//!
//! The cluster can derive the secret of an access key, so no verifier is stored and each login has a new
//! salt.

use std::num::NonZeroU32;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use ring::{digest, hmac, pbkdf2};

/// The fewest that clients accept. Secrets are random, so more would protect nothing.
const ITERATIONS: NonZeroU32 = NonZeroU32::new(4096).expect("it is not zero");

#[derive(Clone, Copy)]
pub(super) enum ScramHash {
    Sha256,
    Sha512,
}

pub(super) struct ScramExchange {
    pub(super) user: String,
    pub(super) secret: String,
    /// The server's first message.
    pub(super) challenge: String,
    hash: ScramHash,
    binding: String,
    /// The client's first message without its header.
    greeting: String,
    nonce: String,
    salt: Vec<u8>,
}

impl ScramExchange {
    /// Reads the client's first message. `None`: it is malformed.
    pub(super) fn begin(hash: ScramHash, first: &str, (nonce, salt): (u128, [u8; 16])) -> Option<Self> {
        Self::begin_with(hash, first, &format!("{nonce:032x}"), salt.to_vec())
    }

    fn begin_with(hash: ScramHash, first: &str, server_nonce: &str, salt: Vec<u8>) -> Option<Self> {
        let (_, greeting) = first.strip_prefix("n,").or_else(|| first.strip_prefix("y,"))?.split_once(',')?;
        let nonce = format!("{}{server_nonce}", attribute(greeting, "r=")?);
        Some(Self {
            user: attribute(greeting, "n=")?.replace("=2C", ",").replace("=3D", "="),
            secret: String::new(),
            challenge: format!("r={nonce},s={},i={ITERATIONS}", STANDARD.encode(&salt)),
            hash,
            binding: STANDARD.encode(first.strip_suffix(greeting)?),
            greeting: greeting.to_owned(),
            nonce,
            salt,
        })
    }

    /// Checks the client's last message, and returns the server's. `None`: the proof is wrong.
    pub(super) fn finish(&self, last: &str) -> Option<String> {
        let (unproven, proof) = last.rsplit_once(",p=")?;
        // librdkafka before 2.6.1 puts its own nonce in front once more.
        if attribute(unproven, "c=")? != self.binding || !attribute(unproven, "r=")?.ends_with(&self.nonce) {
            return None;
        }
        let (derivation, algorithm) = match self.hash {
            ScramHash::Sha256 => (pbkdf2::PBKDF2_HMAC_SHA256, hmac::HMAC_SHA256),
            ScramHash::Sha512 => (pbkdf2::PBKDF2_HMAC_SHA512, hmac::HMAC_SHA512),
        };
        let sign = |key: &[u8], text: &str| hmac::sign(&hmac::Key::new(algorithm, key), text.as_bytes());
        let mut salted = vec![0; algorithm.digest_algorithm().output_len()];
        pbkdf2::derive(derivation, ITERATIONS, &self.salt, self.secret.as_bytes(), &mut salted);
        let client_key = sign(&salted, "Client Key");
        let stored_key = digest::digest(algorithm.digest_algorithm(), client_key.as_ref());
        let transcript = format!("{},{},{unproven}", self.greeting, self.challenge);
        let proof = STANDARD.decode(proof).ok().filter(|proof| proof.len() == salted.len())?;
        let signature: Vec<u8> =
            proof.iter().zip(client_key.as_ref()).map(|(proof, key)| proof ^ key).collect();
        hmac::verify(&hmac::Key::new(algorithm, stored_key.as_ref()), transcript.as_bytes(), &signature)
            .ok()?;
        Some(format!("v={}", STANDARD.encode(sign(sign(&salted, "Server Key").as_ref(), &transcript))))
    }
}

fn attribute<'a>(message: &'a str, prefix: &str) -> Option<&'a str> {
    message.split(',').find_map(|part| part.strip_prefix(prefix))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_exchange_of_rfc_7677_succeeds_only_with_its_password() {
        let (nonce, salt) =
            ("%hvYDpWUa2RaTCAfuxFIlj)hNlF$k0", STANDARD.decode("W22ZaJ0SNY7soEsUEjb6gQ==").unwrap());
        let mut exchange =
            ScramExchange::begin_with(ScramHash::Sha256, "n,,n=user,r=rOprNGfwEbeRWgbNEkqO", nonce, salt)
                .unwrap();
        let last =
            format!("c=biws,r=rOprNGfwEbeRWgbNEkqO{nonce},p=dHzbZapWIk4jUhN+Ute9ytag9zjfMHgsqmmiz7AndVQ=");
        exchange.secret = "pen".to_owned();
        assert_eq!(exchange.finish(&last), None);
        exchange.secret = "pencil".to_owned();
        assert_eq!(exchange.finish(&last).unwrap(), "v=6rriTRBi23WpRR/wtup+mMhUZUn/dB5nLTJRsjl95G4=");
    }
}
