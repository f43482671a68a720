//! The server's side of SASL (RFC 4422), with the mechanisms PLAIN, OAUTHBEARER and SCRAM. Each protocol
//! carries the tokens in its own way.

mod scram;

use crate::{Caller, Callers, Credentials, LoginError, LoginOrigin};
use scram::{ScramExchange, ScramHash};

const MECHANISMS: [&str; 4] = ["PLAIN", "OAUTHBEARER", "SCRAM-SHA-256", "SCRAM-SHA-512"];

/// A login that waits for the client's next token.
pub struct Exchange(Expected);

/// What follows a token that was accepted.
pub enum Step {
    /// The client must respond to this token.
    Challenge {
        /// The server's token.
        token: String,
        /// The exchange that takes the client's response.
        exchange: Exchange,
    },
    /// The client has logged in.
    Done {
        /// The server's last token; empty if the mechanism has none.
        token: String,
        /// Who it is.
        caller: Caller,
    },
}

enum Expected {
    Plain,
    Bearer,
    ScramFirst(ScramHash),
    /// The caller is `None` if the user is unknown.
    ScramFinal(Box<ScramExchange>, Option<Caller>),
}

/// The mechanisms that an [`Exchange`] can begin with.
#[must_use]
pub fn mechanisms(callers: &Callers) -> &'static [&'static str] {
    // With SCRAM the server proves that it knows the secret, so it cannot take just any.
    if callers.directory().is_proof_required() { &MECHANISMS } else { &MECHANISMS[..2] }
}

/// Reads the token of PLAIN (RFC 4616). The identity to act as, which some clients put first, is ignored.
/// `None`: it is malformed.
#[must_use]
pub fn read_plain(token: &[u8]) -> Option<Credentials<'_>> {
    let (_, login) = str::from_utf8(token).ok()?.split_once('\0')?;
    login.split_once('\0').map(|(user, password)| Credentials::Password { user, password })
}

/// Reads the token of OAUTHBEARER (RFC 7628). The identity to act as, and extensions, are ignored.
fn read_bearer(text: &str) -> Option<Credentials<'_>> {
    let authorization = text.split('\x01').skip(1).find_map(|pair| pair.strip_prefix("auth="))?;
    let (scheme, token) = authorization.split_once(' ')?;
    scheme.eq_ignore_ascii_case("bearer").then(|| Credentials::Token(token.trim()))
}

impl Exchange {
    /// `None`: the mechanism is none of [`mechanisms`].
    #[must_use]
    pub fn begin(callers: &Callers, mechanism: &str) -> Option<Self> {
        let expected = match mechanism {
            "PLAIN" => Expected::Plain,
            "OAUTHBEARER" => Expected::Bearer,
            "SCRAM-SHA-256" => Expected::ScramFirst(ScramHash::Sha256),
            "SCRAM-SHA-512" => Expected::ScramFirst(ScramHash::Sha512),
            _ => return None,
        };
        mechanisms(callers).contains(&mechanism).then_some(Self(expected))
    }

    /// Takes the client's next token.
    ///
    /// # Errors
    /// See [`LoginError`]. A refusal gets a line in the audit log.
    pub async fn advance(
        self,
        callers: &Callers,
        origin: LoginOrigin,
        token: &[u8],
    ) -> Result<Step, LoginError> {
        let malformed = || {
            callers.record_failed_login(None, origin);
            LoginError::Refused("the token is malformed".to_owned())
        };
        let text = str::from_utf8(token).map_err(|_| malformed())?;
        match self.0 {
            expected @ (Expected::Plain | Expected::Bearer) => {
                let credentials =
                    if matches!(expected, Expected::Plain) { read_plain(token) } else { read_bearer(text) };
                let caller = callers.log_in(credentials.ok_or_else(malformed)?, origin).await?;
                Ok(Step::Done { token: String::new(), caller })
            }
            Expected::ScramFirst(_) if !callers.directory().is_current() => {
                Err(LoginError::Unavailable("the node does not know all access keys yet".to_owned()))
            }
            Expected::ScramFirst(hash) => {
                let mut scram = ScramExchange::begin(hash, text, rand::random()).ok_or_else(malformed)?;
                let key = callers.directory().access_key(&scram.user);
                let caller = key.as_ref().map(Caller::with_key);
                // An unknown user is refused only at the end, like a wrong secret.
                scram.secret = key.map(|key| key.secret).unwrap_or_default();
                let token = scram.challenge.clone();
                Ok(Step::Challenge { token, exchange: Self(Expected::ScramFinal(Box::new(scram), caller)) })
            }
            Expected::ScramFinal(scram, caller) => {
                let key_id = scram.user.clone();
                let text = text.to_owned();
                let signature = tokio::task::spawn_blocking(move || scram.finish(&text)).await.ok().flatten();
                // The key may have been revoked since the first message.
                let caller = caller.filter(|caller| !caller.revoked.is_cancelled());
                let Some((caller, token)) = caller.zip(signature) else {
                    callers.record_failed_login(Some(&key_id), origin);
                    let advice =
                        "SCRAM takes the id of an access key as the user, and its secret as the password";
                    return Err(LoginError::Refused(advice.to_owned()));
                };
                Ok(Step::Done { token, caller: callers.accept(caller, origin) })
            }
        }
    }
}
