//! Logs in by SASL, or by the certificate of the connection.

use bytes::Bytes;
use phalanx_gateway::{Caller, Credentials, LoginError};

use super::scram::{ScramExchange, ScramHash};
use super::{CloseReason, Response, Session};
use crate::codec::messages::{
    SaslAuthenticateRequest, SaslAuthenticateResponse, SaslHandshakeRequest, SaslHandshakeResponse,
};
use crate::codec::{ApiKey, ErrorCode};

const MECHANISMS: [&str; 3] = ["PLAIN", "SCRAM-SHA-256", "SCRAM-SHA-512"];

pub(super) struct Login {
    is_needed: bool,
    step: SaslStep,
    /// After version 0 of the handshake, tokens come without the header of a request.
    has_bare_tokens: bool,
}

/// What the client is to send next.
enum SaslStep {
    Handshake,
    Plain,
    ScramFirst(ScramHash),
    ScramFinal(Box<ScramExchange>, Option<Caller>),
    Done,
}

impl Login {
    pub(super) async fn new(session: &mut Session) -> Self {
        let callers = session.gateway.callers.clone();
        let mut is_needed = callers.directory().is_proof_required();
        if let Some(name) = &session.peer.certificate_name
            && let Ok(caller) = callers.log_in(Credentials::Certificate(name), session.login_origin()).await
        {
            session.act_for(caller);
            is_needed = false;
        }
        Self { is_needed, step: SaslStep::Handshake, has_bare_tokens: false }
    }

    pub(super) fn is_needed(&self) -> bool {
        self.is_needed
    }

    pub(super) fn expects_bare_token(&self) -> bool {
        self.has_bare_tokens && !matches!(self.step, SaslStep::Handshake | SaslStep::Done)
    }

    pub(super) fn admit(&self, session: &Session, key: ApiKey) -> Result<(), CloseReason> {
        if matches!(key, ApiKey::ApiVersions | ApiKey::SaslHandshake | ApiKey::SaslAuthenticate) {
            Ok(())
        } else if self.is_needed {
            session.record_failed_login(None);
            Err(CloseReason::Rule("a request came before the login; is the client set up for SASL?"))
        } else {
            Ok(())
        }
    }

    pub(super) fn handshake(
        &mut self,
        session: &Session,
        version: i16,
        request: &SaslHandshakeRequest,
    ) -> SaslHandshakeResponse {
        // With SCRAM the server proves that it knows the secret, so it cannot take just any.
        let has_keys = session.gateway.callers.directory().is_proof_required();
        let mechanisms = MECHANISMS[..if has_keys { MECHANISMS.len() } else { 1 }].iter();
        let mechanisms = mechanisms.map(|name| (*name).to_owned()).collect();
        if !matches!(self.step, SaslStep::Handshake) {
            return SaslHandshakeResponse { error: ErrorCode::IllegalSaslState, mechanisms };
        }
        self.step = match request.mechanism.as_str() {
            "PLAIN" => SaslStep::Plain,
            "SCRAM-SHA-256" if has_keys => SaslStep::ScramFirst(ScramHash::Sha256),
            "SCRAM-SHA-512" if has_keys => SaslStep::ScramFirst(ScramHash::Sha512),
            _ => {
                session.record_failed_login(None);
                return SaslHandshakeResponse { error: ErrorCode::UnsupportedSaslMechanism, mechanisms };
            }
        };
        (self.is_needed, self.has_bare_tokens) = (true, version == 0);
        SaslHandshakeResponse { error: ErrorCode::None, mechanisms }
    }

    pub(super) async fn authenticate(
        &mut self,
        session: &mut Session,
        request: SaslAuthenticateRequest,
    ) -> Result<SaslAuthenticateResponse, CloseReason> {
        if matches!(self.step, SaslStep::Handshake | SaslStep::Done) {
            return Ok(SaslAuthenticateResponse { error: ErrorCode::IllegalSaslState, ..Default::default() });
        }
        match self.advance(session, &request.token).await {
            Ok(token) => Ok(SaslAuthenticateResponse { token: token.into(), ..Default::default() }),
            // Clients give up after a refusal, but connect again after this.
            Err(LoginError::Unavailable(_)) => {
                Err(CloseReason::Rule("logins cannot be checked at the moment"))
            }
            Err(LoginError::Refused(reason)) => {
                let message = Some(format!("Authentication failed: {reason}"));
                Ok(SaslAuthenticateResponse {
                    error: ErrorCode::SaslAuthenticationFailed,
                    message,
                    ..Default::default()
                })
            }
        }
    }

    pub(super) async fn answer_bare_token(&mut self, session: &mut Session, token: Bytes) -> Response {
        match self.authenticate(session, SaslAuthenticateRequest { token }).await {
            Ok(SaslAuthenticateResponse { error: ErrorCode::None, token, .. }) => {
                let frame = [&(token.len() as u32).to_be_bytes(), &token[..]].concat().into();
                Response { frame, ..Response::default() }
            }
            _ => Response { is_last: true, ..Response::default() },
        }
    }

    /// Returns the server's next token. After an error there is no further attempt.
    async fn advance(&mut self, session: &mut Session, token: &[u8]) -> Result<String, LoginError> {
        let callers = session.gateway.callers.clone();
        let malformed = || {
            session.record_failed_login(None);
            LoginError::Refused("the token is malformed".to_owned())
        };
        let step = std::mem::replace(&mut self.step, SaslStep::Done);
        let token = str::from_utf8(token).map_err(|_| malformed())?;
        let (caller, reply) = match step {
            SaslStep::Plain => {
                // RFC 4616: the identity to act as, the user, and the password.
                let login = token.split_once('\0').and_then(|(_, login)| login.split_once('\0'));
                let (user, password) = login.ok_or_else(malformed)?;
                let credentials = Credentials::Password { user, password };
                (callers.log_in(credentials, session.login_origin()).await?, String::new())
            }
            SaslStep::ScramFirst(_) if !callers.directory().is_current() => {
                return Err(LoginError::Unavailable("the node does not know all access keys yet".to_owned()));
            }
            SaslStep::ScramFirst(hash) => {
                let mut exchange = ScramExchange::begin(hash, token, rand::random()).ok_or_else(malformed)?;
                let key = callers.directory().access_key(&exchange.user);
                let caller = key.as_ref().map(Caller::with_key);
                // An unknown user is refused only at the end, like a wrong secret.
                exchange.secret = key.map(|key| key.secret).unwrap_or_default();
                let challenge = exchange.challenge.clone();
                self.step = SaslStep::ScramFinal(Box::new(exchange), caller);
                return Ok(challenge);
            }
            SaslStep::ScramFinal(exchange, caller) => {
                let (token, key_id) = (token.to_owned(), exchange.user.clone());
                let signature =
                    tokio::task::spawn_blocking(move || exchange.finish(&token)).await.ok().flatten();
                let advice =
                    "SCRAM takes the id of an access key as the user, and its secret as the password";
                // The key may have been revoked since the first message.
                let caller = caller.filter(|caller| !caller.revoked.is_cancelled());
                caller.zip(signature).ok_or_else(|| {
                    session.record_failed_login(Some(&key_id));
                    LoginError::Refused(advice.to_owned())
                })?
            }
            SaslStep::Handshake | SaslStep::Done => return Err(malformed()),
        };
        session.act_for(caller);
        self.is_needed = false;
        Ok(reply)
    }
}
