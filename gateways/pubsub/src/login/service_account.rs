//! An access key in the form of Google's key files, from which clients sign their own tokens with RSA.
//!
//! The cluster stores nothing for such a file. Its `client_email` is `ID.PUBLIC_KEY.TAG@phalanx.invalid`,
//! where the tag is an HMAC of the public key under the secret of the access key with that id. Every client
//! puts this address into its tokens as the issuer. So only the owner of an access key can make a file, and
//! revoking the key ends all its files.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use phalanx_gateway::secret::RsaKey;
use ring::hmac;
use ring::signature::{RSA_PKCS1_2048_8192_SHA256, UnparsedPublicKey};
use serde::Deserialize;
use serde_json::{Value, json};

use super::token_endpoint;

/// The error for a wrong key. A key that does not exist gets the same one, so that strangers cannot find out
/// which keys exist.
pub(super) const WRONG_KEY: &str = "the key is wrong or revoked";
/// How long Google's clients let their tokens hold.
pub(super) const LIFETIME_MAX: Duration = Duration::from_secs(3600);
/// How far the clock of a client may be ahead.
const CLOCK_SKEW_MAX: Duration = Duration::from_secs(300);
const TOKEN_BYTES_MAX: usize = 8 * 1024;
const DOMAIN: &str = "@phalanx.invalid";
/// Sets the tag apart from all else that is signed with the secret.
const TAG_CONTEXT: &[u8] = b"phalanx service account\n";

/// A token that claims to be signed with a key file.
pub(crate) struct Assertion<'a> {
    pub(super) key_id: String,
    public_key: Vec<u8>,
    tag: Vec<u8>,
    /// The expiry time, as a duration since 1970.
    expiry: Duration,
    signed: &'a str,
    signature: Vec<u8>,
}

#[derive(Deserialize)]
struct Claims {
    iss: String,
    exp: f64,
}

/// A file for `GOOGLE_APPLICATION_CREDENTIALS` with a new private key, which proves the same name as an
/// access key. `url` is where clients reach the gateway, such as `https://pubsub.example.org`.
///
/// # Errors
/// The system has no randomness.
pub fn key_file(key_id: &str, secret: &str, project: &str, url: &str) -> Result<Value, String> {
    let key = RsaKey::generate(key_id).map_err(|error| error.to_string())?;
    let key_pair = key.key_pair().ok_or("the new key cannot be read")?;
    let public_key = key_pair.public().as_ref();
    let tag = hmac::sign(&tag_key(secret), &[TAG_CONTEXT, public_key].concat());
    let certified_key = [public_key, tag.as_ref()].map(|part| URL_SAFE_NO_PAD.encode(part)).join(".");
    Ok(json!({
        "type": "service_account",
        "project_id": project,
        "client_id": key_id,
        "client_email": format!("{key_id}.{certified_key}{DOMAIN}"),
        "private_key_id": key_id,
        "private_key": key.private_key,
        "token_uri": format!("{url}{}", token_endpoint::PATH),
    }))
}

impl<'a> Assertion<'a> {
    /// `None`: it is no token of a key file, but may be one of an identity provider.
    pub(crate) fn parse(token: &'a str) -> Option<Self> {
        let decode = |text: &str| URL_SAFE_NO_PAD.decode(text.trim_end_matches('=')).ok();
        let (signed, signature) = token.rsplit_once('.').filter(|_| token.len() <= TOKEN_BYTES_MAX)?;
        // The header is not read: a token cannot choose its algorithm.
        let (_header, claims) = signed.split_once('.')?;
        let claims: Claims = serde_json::from_slice(&decode(claims)?).ok()?;
        let mut parts = claims.iss.strip_suffix(DOMAIN)?.splitn(3, '.');
        Some(Self {
            key_id: parts.next()?.to_owned(),
            public_key: decode(parts.next()?)?,
            tag: decode(parts.next()?)?,
            expiry: Duration::try_from_secs_f64(claims.exp).ok()?,
            signed,
            signature: decode(signature)?,
        })
    }

    /// The time until it expires. The audience is not checked: clients name Google or their endpoint there,
    /// and only this cluster knows the key.
    pub(crate) fn verify(&self, secret: &str, now: SystemTime) -> Result<Duration, &'static str> {
        let tagged = [TAG_CONTEXT, &self.public_key].concat();
        hmac::verify(&tag_key(secret), &tagged, &self.tag).map_err(|_| WRONG_KEY)?;
        UnparsedPublicKey::new(&RSA_PKCS1_2048_8192_SHA256, &self.public_key)
            .verify(self.signed.as_bytes(), &self.signature)
            .map_err(|_| WRONG_KEY)?;
        match self.expiry.checked_sub(now.duration_since(UNIX_EPOCH).unwrap_or_default()) {
            None => Err("the token has expired, or the client's clock is behind"),
            Some(left) if left > LIFETIME_MAX + CLOCK_SKEW_MAX => {
                Err("the token holds for more than an hour, or the client's clock is ahead")
            }
            Some(left) => Ok(left),
        }
    }
}

fn tag_key(secret: &str) -> hmac::Key {
    hmac::Key::new(hmac::HMAC_SHA256, secret.as_bytes())
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The token was made with Python's `hmac` and google-auth.
    #[test]
    fn key_files_that_were_handed_out_stay_valid() {
        let token = include_str!("../../tests/stored/key-file-token-9.txt");
        let assertion = Assertion::parse(token.trim()).unwrap();
        assert_eq!(assertion.key_id, "PHX1-user-ann");
        assert_eq!(assertion.verify("example", UNIX_EPOCH), Ok(Duration::from_secs(60)));
        assert_eq!(assertion.verify("another", UNIX_EPOCH), Err(WRONG_KEY));
    }
}
