//! Login sessions. They live only in the memory of this process, except for those of single sign-on.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::FutureExt as _;
use http::{HeaderMap, Request, header};
use parking_lot::Mutex;
use phalanx_client::Client;
use phalanx_gateway::{Caller, Callers, Credentials, LoginError, LoginOrigin};
use sha2::{Digest as _, Sha256};
use tokio::time::Instant;

use super::sign_on::SignOnSessions;
use super::viewer::Viewer;
use crate::ConsoleOptions;

/// Longest life of a session.
pub const SESSION_LIFE: Duration = Duration::from_secs(12 * 60 * 60);
/// A token is checked again after this time: the key that signed it may have been removed.
pub const RECHECK_AFTER: Duration = Duration::from_secs(60);
/// Sessions of all people together, and of one. The oldest makes room.
pub const SESSIONS_MAX: usize = 1_024;
pub const SESSIONS_PER_NAME_MAX: usize = 16;

/// Gets each new key that opens the console, to show it to the person who started it.
pub type KeyAnnouncer = Box<dyn Fn(&str) + Send + Sync>;

/// How people get in, and in whose name the console calls.
#[non_exhaustive]
pub enum SignIn {
    /// Whoever reaches the console uses this client. For clusters without access rules, on loopback.
    Open(Client),
    /// Whoever opens `sign-in?key=KEY` uses this client. A key works once, and is then replaced.
    OneTimeKey(Client, KeyAnnouncer),
    /// People sign in with a password or a token of the cluster, and calls are made in their names.
    Accounts(Callers),
}

/// Secrets are looked up by their hashes, so the time of a comparison tells nothing about them.
type SecretHash = [u8; 32];

struct Session {
    viewer: Arc<Viewer>,
    started_at: Instant,
    expires_at: Instant,
    /// The token that was signed in with, and when it was last found right.
    token: Option<(String, Instant)>,
}

pub struct Sessions {
    pub sign_in: SignIn,
    pub sign_on: Option<SignOnSessions>,
    /// The viewer of all requests, where nobody signs in.
    everybody: Option<Arc<Viewer>>,
    cookie_name: String,
    key: Mutex<Option<SecretHash>>,
    by_cookie: Mutex<HashMap<SecretHash, Session>>,
}

impl Sessions {
    pub fn new(sign_in: SignIn, options: &ConsoleOptions) -> Self {
        let mut everybody = None;
        let mut key = None;
        let mut sign_on = None;
        match &sign_in {
            SignIn::Open(client) => everybody = Some(Viewer::new(Caller::default(), client.clone())),
            SignIn::OneTimeKey(_, announce) => key = Some(new_key(announce)),
            SignIn::Accounts(callers) => {
                sign_on =
                    options.single_sign_on.clone().map(|issuer| SignOnSessions::new(issuer, callers.clone()));
            }
        }
        let cookie_name = format!("phalanx-{}", options.instance);
        Self { sign_in, sign_on, everybody, cookie_name, key: Mutex::new(key), by_cookie: Mutex::default() }
    }

    pub fn is_open(&self) -> bool {
        self.everybody.is_some()
    }

    /// `None`: the browser must sign in.
    pub async fn viewer(&self, request: &Request<Bytes>) -> Option<Arc<Viewer>> {
        if self.is_open() {
            return self.everybody.clone();
        }
        match self.local_viewer(request).await {
            None => self.sign_on.as_ref()?.viewer(request).boxed().await,
            found => found,
        }
    }

    async fn local_viewer(&self, request: &Request<Bytes>) -> Option<Arc<Viewer>> {
        let (hash, viewer, token) = {
            let sessions = self.by_cookie.lock();
            let (hash, session) =
                self.cookies(request.headers()).find_map(|hash| sessions.get_key_value(&hash))?;
            let is_over = session.expires_at <= Instant::now() || session.viewer.revoked.is_cancelled();
            let token = session.token.clone().filter(|(_, checked_at)| checked_at.elapsed() >= RECHECK_AFTER);
            (*hash, (!is_over).then(|| Arc::clone(&session.viewer)), token)
        };
        let viewer = viewer?;
        if let (Some((token, _)), SignIn::Accounts(callers)) = (token, &self.sign_in) {
            let checked =
                callers.log_in(Credentials::Password { user: "", password: &token }, origin(request)).await;
            let mut sessions = self.by_cookie.lock();
            // While credentials cannot be checked the session stays: that is when operators need it most.
            if matches!(checked, Err(LoginError::Refused(_))) {
                sessions.remove(&hash);
                return None;
            }
            sessions.get_mut(&hash)?.token = Some((token, Instant::now()));
        }
        Some(viewer)
    }

    /// Returns the cookie of a new session; `None` if this is not the key.
    pub fn open_with_key(&self, key: &str) -> Option<String> {
        let SignIn::OneTimeKey(client, announce) = &self.sign_in else { return None };
        let mut expected = self.key.lock();
        expected.take_if(|expected| *expected == hash(key))?;
        *expected = Some(new_key(announce));
        Some(self.open(Viewer::new(Caller::default(), client.clone()), None, None))
    }

    /// Returns the cookie of a new session. `password` may be a token.
    pub async fn open_with_password(
        &self,
        user: &str,
        password: &str,
        request: &Request<Bytes>,
    ) -> Result<String, LoginError> {
        let SignIn::Accounts(callers) = &self.sign_in else {
            return Err(LoginError::Refused("this console takes no passwords".to_owned()));
        };
        let caller = callers.log_in(Credentials::Password { user, password }, origin(request)).await?;
        let client = callers.client_of(&caller);
        let expires_at = caller.expires_at;
        let token = expires_at.map(|_| (password.to_owned(), Instant::now()));
        Ok(self.open(Viewer::new(caller, client), expires_at, token))
    }

    /// Returns the cookie that makes the browser forget its own.
    pub fn close(&self, request: &Request<Bytes>) -> String {
        for hash in self.cookies(request.headers()) {
            let closed = self.by_cookie.lock().remove(&hash);
            if let (Some(session), SignIn::Accounts(callers)) = (closed, &self.sign_in)
                && let Some(name) = &session.viewer.name
            {
                callers.directory().record_logout(name, origin(request));
            }
        }
        format!("{}=; Max-Age=0", self.cookie_name)
    }

    fn open(
        &self,
        viewer: Arc<Viewer>,
        expires_at: Option<Instant>,
        token: Option<(String, Instant)>,
    ) -> String {
        let secret = new_secret();
        let now = Instant::now();
        let expires_at = expires_at.unwrap_or(now + SESSION_LIFE).min(now + SESSION_LIFE);
        let mut sessions = self.by_cookie.lock();
        sessions.retain(|_, session| session.expires_at > now && !session.viewer.revoked.is_cancelled());
        let is_own = |session: &Session| session.viewer.name == viewer.name;
        let has_many = sessions.values().filter(|session| is_own(session)).count() >= SESSIONS_PER_NAME_MAX;
        if has_many || sessions.len() >= SESSIONS_MAX {
            let candidates = sessions.iter().filter(|(_, session)| !has_many || is_own(session));
            let oldest = candidates.min_by_key(|(_, session)| session.started_at).map(|(hash, _)| *hash);
            sessions.retain(|hash, _| Some(*hash) != oldest);
        }
        sessions.insert(hash(&secret), Session { viewer, started_at: now, expires_at, token });
        // Without a `Path`, the cookie belongs to whatever prefix a proxy has put in front.
        format!("{}={secret}; HttpOnly; SameSite=Lax", self.cookie_name)
    }

    fn cookies(&self, headers: &HeaderMap) -> impl Iterator<Item = SecretHash> {
        cookie_values(headers, &self.cookie_name).into_iter().map(hash)
    }
}

/// Behind nested prefixes, a browser sends several cookies of one name.
pub fn cookie_values<'a>(headers: &'a HeaderMap, wanted: &str) -> Vec<&'a str> {
    let lines = headers.get_all(header::COOKIE).iter().flat_map(|line| line.as_bytes().split(|b| *b == b';'));
    let pairs = lines.filter_map(|pair| str::from_utf8(pair).ok()?.trim().split_once('='));
    pairs.filter(|(name, _)| *name == wanted).map(|(_, value)| value).collect()
}

pub fn origin(request: &Request<Bytes>) -> LoginOrigin {
    LoginOrigin::of_request("console", request.extensions())
}

fn new_key(announce: &KeyAnnouncer) -> SecretHash {
    let key = new_secret();
    announce(&key);
    hash(&key)
}

/// 256 bits of a cryptographic generator.
pub fn new_secret() -> String {
    format!("{:032x}{:032x}", rand::random::<u128>(), rand::random::<u128>())
}

pub fn hash(secret: &str) -> SecretHash {
    Sha256::digest(secret).into()
}
