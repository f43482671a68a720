//! Verifies signed tokens (JWT), in which an identity provider vouches for the caller's name.
//!
//! Only asymmetric keys are accepted, so the node holds no secret, and a public key can never be misused as
//! an HMAC secret.
//!
//! Invariant: a token is valid only if it has a subject, has not expired, and names this cluster in its
//! audience.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use jsonwebtoken::crypto::{CryptoProvider, JwtVerifier, KeyUtils};
use jsonwebtoken::errors::{Error, ErrorKind};
use jsonwebtoken::jwk::{AlgorithmParameters, JwkSet};
use jsonwebtoken::signature::{self, Verifier};
use jsonwebtoken::{Algorithm, AlgorithmFamily, DecodingKey, DecodingKeyKind, Validation};
use parking_lot::Mutex;
use ring::signature as keys;
use serde::Deserialize;
use tokio_util::sync::CancellationToken;

use crate::config::AccessSection;
use crate::platform::reread_timer::RereadTimer;

/// Audience of tokens, unless configured.
pub const AUDIENCE_DEFAULT: &str = "phalanx";
/// Longest token, bytes. Entra ID puts up to 200 groups into one.
const TOKEN_BYTES_MAX: usize = 16 * 1024;
/// Maximum number of keys in the file, or in the issuer's key set.
pub(super) const KEYS_MAX: usize = 64;
/// The tolerated clock skew between an issuer and the node, in seconds.
const LEEWAY_S: u64 = 5;
/// What a caller is told when no key fits the signature.
pub(super) const UNKNOWN_SIGNER: &str = "it is signed by nobody whom this cluster knows";

/// Verifies tokens with the public keys in a file.
pub struct TokenVerifier {
    file: PathBuf,
    validation: Validation,
    current: Mutex<LoadedKeys>,
    reread_timer: RereadTimer,
}

struct LoadedKeys {
    text: String,
    keys: Arc<[Key]>,
}

struct Key {
    id: Option<String>,
    key: DecodingKey,
}

/// The claims that are read.
#[derive(Deserialize)]
struct Claims {
    sub: Option<String>,
    exp: Option<f64>,
}

/// A token that is valid.
#[derive(Debug)]
pub struct VerifiedToken {
    /// What follows `token:` in the subject of its calls: the name, and the roles that the issuer gives.
    pub subject: String,
    /// The time until the token expires.
    pub time_left: Duration,
    /// Cancelled when the issuer withdraws the key that signed it. `None`: the key is from the file.
    pub withdrawn: Option<CancellationToken>,
}

impl TokenVerifier {
    /// Reads the configured file; `None` if none is configured.
    ///
    /// # Errors
    /// Why the file cannot be used.
    pub fn load(section: &AccessSection) -> Result<Option<Self>, String> {
        if section.token_keys.as_os_str().is_empty() {
            return Ok(None);
        }
        let text = std::fs::read_to_string(&section.token_keys).map_err(|error| error.to_string())?;
        let audience = Some(section.token_audience.as_str()).filter(|configured| !configured.is_empty());
        let validation = validation(&[audience.unwrap_or(AUDIENCE_DEFAULT)], &section.token_issuer);
        let keys = read_keys(&text)?;
        let current = Mutex::new(LoadedKeys { text, keys });
        let reread_timer = RereadTimer::start();
        Ok(Some(Self { file: section.token_keys.clone(), validation, current, reread_timer }))
    }

    /// Verifies a token.
    ///
    /// # Errors
    /// A message for the caller that says why the token is not valid.
    pub async fn check(&self, token: &str) -> Result<VerifiedToken, String> {
        check_length(token)?;
        if self.reread_timer.is_due() {
            self.reread().await;
        }
        let keys = Arc::clone(&self.current.lock().keys);
        verify(token, &keys, &self.validation)
    }

    /// Reads the file again, and uses its keys if they are valid.
    async fn reread(&self) {
        let file = self.file.display();
        let text = match tokio::fs::read_to_string(&self.file).await {
            Ok(text) if text == self.current.lock().text => return,
            Ok(text) => text,
            Err(error) => {
                return tracing::error!(%file, %error, "failed to reload the token keys: the old ones stay");
            }
        };
        match read_keys(&text) {
            Ok(keys) => {
                let mut current = self.current.lock();
                current.text = text;
                current.keys = keys;
                tracing::info!(%file, "new keys for tokens are in use");
            }
            Err(why) => {
                tracing::error!(%file, why, "failed to reload the token keys: the old ones stay")
            }
        }
    }
}

/// The validation of a token's claims: it must name one of the `audiences`, and the `issuer` unless that is
/// empty.
pub(super) fn validation(audiences: &[&str], issuer: &str) -> Validation {
    // This fails if another provider is installed already, which does as well.
    let _ = PROVIDER.install_default();
    let mut validation = Validation::new_for_family(AlgorithmFamily::Ec);
    validation.leeway = LEEWAY_S;
    validation.validate_nbf = true;
    validation.set_audience(audiences);
    validation.set_required_spec_claims(&["exp", "aud", "sub"]);
    if !issuer.is_empty() {
        validation.set_issuer(&[issuer]);
        validation.required_spec_claims.insert("iss".to_owned());
    }
    validation
}

pub(super) fn check_length(token: &str) -> Result<(), String> {
    if token.len() > TOKEN_BYTES_MAX {
        return Err(format!("the token has {} bytes, at most {TOKEN_BYTES_MAX}", token.len()));
    }
    Ok(())
}

/// The time until the claim `exp`, which counts seconds since 1970.
pub(super) fn time_until(exp: Option<f64>) -> Duration {
    let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    Duration::try_from_secs_f64(exp.unwrap_or_default()).unwrap_or(Duration::MAX).saturating_sub(now)
}

/// A JSON Web Key Set, or public keys in the PEM format.
fn read_keys(text: &str) -> Result<Arc<[Key]>, String> {
    let keys: Vec<Key> = if text.trim_start().starts_with('{') {
        let set: JwkSet = serde_json::from_str(text).map_err(|error| error.to_string())?;
        let public =
            set.keys.into_iter().filter(|key| !matches!(key.algorithm, AlgorithmParameters::OctetKey(_)));
        public
            .filter_map(|key| Some(Key { key: DecodingKey::from_jwk(&key).ok()?, id: key.common.key_id }))
            .collect()
    } else {
        const END: &str = "-----END PUBLIC KEY-----";
        text.split_inclusive(END).filter(|part| part.contains(END)).map(pem_key).collect::<Result<_, _>>()?
    };
    match keys.len() {
        0 => Err("there is no public key in it: give a JSON Web Key Set, or `-----BEGIN PUBLIC KEY-----`"
            .to_owned()),
        count if count > KEYS_MAX => Err(format!("{count} keys are in it, at most {KEYS_MAX}")),
        _ => Ok(keys.into()),
    }
}

fn pem_key(text: &str) -> Result<Key, String> {
    let begin = text.find("-----BEGIN").unwrap_or_default();
    let pem = &text.as_bytes()[begin..];
    let key = DecodingKey::from_ec_pem(pem).or_else(|_| DecodingKey::from_ed_pem(pem));
    let key = key.or_else(|_| DecodingKey::from_rsa_pem(pem)).map_err(|error| error.to_string())?;
    Ok(Key { id: None, key })
}

fn verify(token: &str, keys: &[Key], validation: &Validation) -> Result<VerifiedToken, String> {
    let header = jsonwebtoken::decode_header(token).map_err(|error| describe(&error))?;
    let fits = |key: &&Key| {
        let same = |(one, other): (&String, &String)| one == other;
        key.key.family() == header.alg.family() && key.id.as_ref().zip(header.kid.as_ref()).is_none_or(same)
    };
    let mut failure = UNKNOWN_SIGNER.to_owned();
    for key in keys.iter().filter(fits) {
        let validation = Validation { algorithms: vec![header.alg], ..validation.clone() };
        let claims = match jsonwebtoken::decode::<Claims>(token, &key.key, &validation) {
            Ok(data) => data.claims,
            Err(error) if matches!(error.kind(), ErrorKind::InvalidSignature) => continue,
            Err(error) => {
                failure = describe(&error);
                continue;
            }
        };
        // The subject becomes part of a name that is sent in headers.
        let subject = claims.sub.unwrap_or_default();
        if subject.is_empty() || !subject.bytes().all(|byte| byte.is_ascii_graphic()) {
            return Err("its subject is not in ASCII without spaces".to_owned());
        }
        return Ok(VerifiedToken { subject, time_left: time_until(claims.exp), withdrawn: None });
    }
    Err(failure)
}

/// Whether this is a well-formed token, whoever signed it.
#[cfg(debug_assertions)]
pub fn is_well_formed(token: &str) -> bool {
    let _ = PROVIDER.install_default();
    let keys = [AlgorithmFamily::Ec, AlgorithmFamily::Ed].map(|family| {
        // These keys verify no signature: only the checks before and after it are tested.
        let key = if family == AlgorithmFamily::Ec {
            DecodingKey::from_ec_der(&[4; 65])
        } else {
            DecodingKey::from_ed_der(&[1; 32])
        };
        Key { id: None, key }
    });
    let proven = verify(token, &keys, &Validation::new_for_family(AlgorithmFamily::Ec));
    assert!(proven.is_err(), "a token counts that nobody can have signed");
    jsonwebtoken::decode_header(token).is_ok()
}

/// A message for the caller that says what is wrong with a token. It echoes nothing from the token.
pub(super) fn describe(error: &Error) -> String {
    match error.kind() {
        ErrorKind::ExpiredSignature => "it has expired".to_owned(),
        ErrorKind::ImmatureSignature => "it is not valid yet".to_owned(),
        ErrorKind::InvalidAudience => "its audience is not that of this cluster".to_owned(),
        ErrorKind::InvalidIssuer => "it is not from the issuer that this cluster trusts".to_owned(),
        ErrorKind::MissingRequiredClaim(claim) => format!("it lacks the claim `{claim}`"),
        ErrorKind::InvalidClaimFormat(claim) => format!("its `{claim}` is malformed"),
        _ => "it cannot be read as a signed token".to_owned(),
    }
}

/// Verifies signatures with ring, as TLS does.
static PROVIDER: CryptoProvider = CryptoProvider {
    signer_factory: |_, _| Err(ErrorKind::UnsupportedAlgorithm.into()),
    verifier_factory: |algorithm, key| {
        Ok(Box::new(SignatureVerifier { algorithm: *algorithm, key: key.clone() }))
    },
    key_utils: KeyUtils::new_unimplemented(),
};

struct SignatureVerifier {
    algorithm: Algorithm,
    key: DecodingKey,
}

impl JwtVerifier for SignatureVerifier {
    fn algorithm(&self) -> Algorithm {
        self.algorithm
    }
}

impl Verifier<Vec<u8>> for SignatureVerifier {
    fn verify(&self, message: &[u8], signed: &Vec<u8>) -> Result<(), signature::Error> {
        if self.key.family() != self.algorithm.family() {
            return Err(signature::Error::new());
        }
        let rsa: &keys::RsaParameters = match self.algorithm {
            Algorithm::RS256 => &keys::RSA_PKCS1_2048_8192_SHA256,
            Algorithm::RS384 => &keys::RSA_PKCS1_2048_8192_SHA384,
            Algorithm::RS512 => &keys::RSA_PKCS1_2048_8192_SHA512,
            Algorithm::PS256 => &keys::RSA_PSS_2048_8192_SHA256,
            Algorithm::PS384 => &keys::RSA_PSS_2048_8192_SHA384,
            Algorithm::PS512 => &keys::RSA_PSS_2048_8192_SHA512,
            Algorithm::ES256 => return self.check(&keys::ECDSA_P256_SHA256_FIXED, message, signed),
            Algorithm::ES384 => return self.check(&keys::ECDSA_P384_SHA384_FIXED, message, signed),
            Algorithm::EdDSA => return self.check(&keys::ED25519, message, signed),
            _ => return Err(signature::Error::new()),
        };
        match self.key.kind() {
            DecodingKeyKind::SecretOrDer(_) => self.check(rsa, message, signed),
            DecodingKeyKind::RsaModulusExponent { n, e } => {
                let key = keys::RsaPublicKeyComponents { n, e };
                key.verify(rsa, message, signed).map_err(|_| signature::Error::new())
            }
        }
    }
}

impl SignatureVerifier {
    fn check(
        &self,
        algorithm: &'static dyn keys::VerificationAlgorithm,
        message: &[u8],
        signed: &[u8],
    ) -> Result<(), signature::Error> {
        let DecodingKeyKind::SecretOrDer(key) = self.key.kind() else { return Err(signature::Error::new()) };
        keys::UnparsedPublicKey::new(algorithm, key)
            .verify(message, signed)
            .map_err(|_| signature::Error::new())
    }
}

#[cfg(test)]
mod tests {
    use base64::Engine as _;
    use base64::engine::general_purpose::URL_SAFE_NO_PAD;
    use phalanx_local_cluster::signer::{Signer, unsigned};
    use serde_json::{Value, json};

    use super::*;

    fn now() -> u64 {
        SystemTime::now().duration_since(UNIX_EPOCH).unwrap().as_secs()
    }

    fn claims(change: impl FnOnce(&mut Value)) -> Value {
        let mut claims =
            json!({ "sub": "orders", "aud": ["phalanx", "other"], "iss": "https://id", "exp": now() + 600 });
        change(&mut claims);
        claims
    }

    fn tokens(text: &str) -> Result<TokenVerifier, String> {
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(file.path(), text).unwrap();
        let (token_keys, token_issuer) = (file.path().to_owned(), "https://id".to_owned());
        let section = AccessSection { token_keys, token_issuer, ..AccessSection::default() };
        TokenVerifier::load(&section).map(|tokens| tokens.expect("a file is configured"))
    }

    #[tokio::test]
    async fn s6_a_token_counts_only_if_everything_about_it_is_right() {
        let (signer, stranger) = (Signer::new("a"), Signer::new("a"));
        let tokens = tokens(&signer.keys()).unwrap();
        let header = json!({ "alg": "ES256", "typ": "JWT", "kid": "a" });
        let good = signer.sign(&claims(|_| ()));
        let proven = tokens.check(&good).await.unwrap();
        assert_eq!(proven.subject, "orders");
        assert!((590..=600).contains(&proven.time_left.as_secs()), "{proven:?}");

        let with = |change: fn(&mut Value)| signer.sign(&claims(change));
        // The public key as the secret of a symmetric signature, as in CVE-2016-5431 and its like.
        let symmetric = {
            let message = unsigned(&json!({ "alg": "HS256", "kid": "a" }), &claims(|_| ()));
            let key = ring::hmac::Key::new(ring::hmac::HMAC_SHA256, signer.public_key());
            let tag = ring::hmac::sign(&key, message.as_bytes());
            format!("{message}.{}", URL_SAFE_NO_PAD.encode(tag))
        };
        let message = good.rsplit_once('.').unwrap().0;
        for (name, token, why) in [
            ("expired", with(|claims| claims["exp"] = json!(now() - 60)), "has expired"),
            ("no end", with(|claims| drop(claims.as_object_mut().unwrap().remove("exp"))), "`exp`"),
            ("an end that is no number", with(|claims| claims["exp"] = json!("never")), "read"),
            ("not yet valid", with(|claims| claims["nbf"] = json!(now() + 60)), "not valid yet"),
            ("wrong audience", with(|claims| claims["aud"] = json!("other")), "audience"),
            ("no audience", with(|claims| drop(claims.as_object_mut().unwrap().remove("aud"))), "`aud`"),
            ("wrong issuer", with(|claims| claims["iss"] = json!("https://evil")), "issuer"),
            ("no subject", with(|claims| drop(claims.as_object_mut().unwrap().remove("sub"))), "`sub`"),
            ("a subject with a line break", with(|claims| claims["sub"] = json!("a\nb")), "ASCII"),
            ("alg none", format!("{}.", unsigned(&json!({ "alg": "none" }), &claims(|_| ()))), "read"),
            ("empty signature", format!("{message}."), "nobody"),
            ("another key", stranger.sign(&claims(|_| ())), "nobody"),
            ("a symmetric signature", symmetric, "nobody"),
            (
                "another message",
                format!(
                    "{}.{}",
                    unsigned(&header, &claims(|claims| claims["sub"] = json!("root"))),
                    good.rsplit_once('.').unwrap().1
                ),
                "nobody",
            ),
            ("no token", "abc".to_owned(), "read"),
            ("a long one", "a".repeat(TOKEN_BYTES_MAX + 1), "at most"),
        ] {
            let said = tokens.check(&token).await.expect_err(name);
            assert!(said.contains(why), "{name}: {said}");
        }
    }

    #[test]
    fn a_file_without_a_public_key_is_refused() {
        let secret = json!({ "keys": [{ "kty": "oct", "alg": "HS256", "k": "c2VjcmV0" }] }).to_string();
        for text in ["", "{}", "{\"keys\":[]}", &secret] {
            assert!(tokens(text).is_err(), "{text}");
        }
        let pem = "-----BEGIN PUBLIC KEY-----\nMCowBQYDK2VwAyEAGb9ECWmEzf6FQbrBZ9w7lshQhqowtrbLDFw4rXAxZuE=\n-----END PUBLIC KEY-----\n";
        assert_eq!(tokens(pem).unwrap().current.lock().keys.len(), 1, "RFC 8410's example");
    }
}
