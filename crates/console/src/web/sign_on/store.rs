//! Stores sessions as records in the cluster, so that every node knows them.
//!
//! A record is encrypted with a key that only the browser's cookie provides. So neither an administrator nor
//! a backup has access to anybody's tokens.

use std::time::{Duration, SystemTime};

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use phalanx_client::{Error, Records, unix_ms};
use phalanx_oidc::login::LoginTokens;
use ring::aead::{Aad, CHACHA20_POLY1305, LessSafeKey, NONCE_LEN, Nonce, UnboundKey};
use serde::{Deserialize, Serialize};

use crate::web::session::{SESSION_LIFE, SESSIONS_MAX, SESSIONS_PER_NAME_MAX, hash, new_secret};

const KIND: &str = "~gateway.secret.console-session";
/// Longest wait for the cluster. While it has no quorum, each page takes this much longer.
const STORE_DEADLINE: Duration = Duration::from_secs(2);
/// Longest cookie that is looked up, bytes.
const COOKIE_BYTES_MAX: usize = 256;

/// What follows from the cookie `START.OWNER.SECRET`.
#[derive(Clone)]
pub struct SignOnKey {
    /// `START.OWNER.HASH`, so records are sorted by age, and can be counted without being read.
    pub record: String,
    cipher: [u8; 32],
}

/// The content of a record.
#[derive(Clone, Deserialize, Serialize)]
pub struct StoredSignOn {
    /// Who has signed in, for the audit log. The token may have expired by the time of the sign-out.
    pub owner: String,
    pub tokens: LoginTokens,
    /// Rises with each change. A node that has refreshed the tokens without a quorum is ahead of the record.
    pub generation: u64,
    /// Until this time one node has the exclusive claim to refresh the tokens. Milliseconds since 1970.
    pub claimed_until_ms: u64,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum SignOnStoreError {
    /// Another node has changed or deleted the record.
    Conflict,
    Unavailable,
}

#[derive(Clone)]
pub struct SignOnStore(pub Records);

impl SignOnKey {
    /// The cookie of a new session, and its key.
    pub fn generate(owner: &str) -> (String, Self) {
        let cookie = format!("{:015}.{}.{}", now_ms(), URL_SAFE_NO_PAD.encode(hash(owner)), new_secret());
        let key = Self::derive(&cookie);
        (cookie, key)
    }

    /// `None`: the cookie is malformed, or too old. Its start is hashed too, so it cannot be changed.
    pub fn of(cookie: &str) -> Option<Self> {
        (cookie.len() <= COOKIE_BYTES_MAX && !is_over(cookie)).then(|| Self::derive(cookie))
    }

    fn derive(cookie: &str) -> Self {
        let (public, _) = cookie.rsplit_once('.').unwrap_or_default();
        Self {
            record: format!("{public}.{}", URL_SAFE_NO_PAD.encode(hash(&format!("record {cookie}")))),
            cipher: hash(&format!("cipher {cookie}")),
        }
    }

    fn seal(&self, stored: &StoredSignOn) -> Vec<u8> {
        let nonce: [u8; NONCE_LEN] = rand::random();
        let mut bytes = serde_json::to_vec(stored).expect("it has only strings and numbers");
        self.aead()
            .seal_in_place_append_tag(Nonce::assume_unique_for_key(nonce), Aad::empty(), &mut bytes)
            .expect("tokens are far shorter than the cipher's limit");
        bytes.extend(nonce);
        bytes
    }

    fn open(&self, sealed: &[u8]) -> Option<StoredSignOn> {
        let (bytes, nonce) = sealed.split_last_chunk::<NONCE_LEN>()?;
        let mut bytes = bytes.to_vec();
        let json = self.aead().open_in_place(Nonce::assume_unique_for_key(*nonce), Aad::empty(), &mut bytes);
        serde_json::from_slice(json.ok()?).ok()
    }

    fn aead(&self) -> LessSafeKey {
        LessSafeKey::new(UnboundKey::new(&CHACHA20_POLY1305, &self.cipher).expect("the key has 32 bytes"))
    }
}

impl StoredSignOn {
    pub fn is_claimed(&self) -> bool {
        self.claimed_until_ms > now_ms()
    }
}

impl SignOnStore {
    /// The session, and the version of its record.
    pub async fn get(&self, key: &SignOnKey) -> Result<Option<(StoredSignOn, u64)>, SignOnStoreError> {
        let record = in_time(Box::pin(self.0.get(KIND, &key.record))).await?;
        Ok(record.and_then(|record| Some((key.open(&record.value)?, record.version))))
    }

    /// Replaces this version of the record; 0 creates it. Returns the new version.
    pub async fn put(
        &self,
        key: &SignOnKey,
        stored: &StoredSignOn,
        version: u64,
    ) -> Result<u64, SignOnStoreError> {
        in_time(Box::pin(self.0.put(KIND, &key.record, key.seal(stored), Some(version)))).await
    }

    pub async fn delete(&self, record: &str) -> Result<(), SignOnStoreError> {
        in_time(Box::pin(self.0.delete(KIND, record, None))).await
    }

    /// Deletes the sessions that are over, and the oldest ones beyond the limits.
    pub async fn make_room(&self, new: &SignOnKey) -> Result<(), SignOnStoreError> {
        let records = in_time(Box::pin(self.0.list(KIND, ""))).await?;
        let keys = records.into_iter().map(|record| record.key).collect();
        for record in surplus(keys, new) {
            self.delete(&record).await?;
        }
        Ok(())
    }
}

/// Given the sorted keys of records, returns those that must be deleted before `new` is added.
pub fn surplus(records: Vec<String>, new: &SignOnKey) -> Vec<String> {
    let mut kept_count = 1;
    let mut own_count = 1;
    let mut surplus = Vec::new();
    for record in records.into_iter().rev() {
        let is_own = record.split('.').nth(1) == new.record.split('.').nth(1);
        if is_over(&record) || kept_count >= SESSIONS_MAX || (is_own && own_count >= SESSIONS_PER_NAME_MAX) {
            surplus.push(record);
        } else {
            kept_count += 1;
            own_count += usize::from(is_own);
        }
    }
    surplus
}

pub fn now_ms() -> u64 {
    unix_ms(SystemTime::now())
}

/// Takes a cookie, or the key of a record.
fn is_over(text: &str) -> bool {
    let start_ms = text.split_once('.').and_then(|(start, _)| start.parse::<u64>().ok());
    start_ms.is_none_or(|start_ms| Duration::from_millis(now_ms().saturating_sub(start_ms)) >= SESSION_LIFE)
}

async fn in_time<T>(call: impl Future<Output = Result<T, Error>>) -> Result<T, SignOnStoreError> {
    match tokio::time::timeout(STORE_DEADLINE, call).await {
        Ok(Ok(value)) => Ok(value),
        Ok(Err(Error::VersionMismatch { .. })) => Err(SignOnStoreError::Conflict),
        _ => Err(SignOnStoreError::Unavailable),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_its_cookie_opens_a_record() {
        let (cookie, key) = SignOnKey::generate("token:ann");
        let sealed = key.seal(&StoredSignOn {
            owner: "token:ann".to_owned(),
            tokens: LoginTokens::default(),
            generation: 7,
            claimed_until_ms: 0,
        });
        assert_eq!(SignOnKey::of(&cookie).unwrap().open(&sealed).unwrap().generation, 7);
        for other in [key.record, cookie.replacen('0', "1", 1)] {
            assert!(SignOnKey::of(&other).unwrap().open(&sealed).is_none());
        }
        assert!(SignOnKey::of("1.old.secret").is_none());
    }

    #[test]
    fn a_session_of_level_10_is_found_opened_and_written_alike() {
        let lines: Vec<_> = include_str!("../../../tests/golden/session-10.txt").lines().collect();
        let [cookie, kind, record, sealed, json] = lines[..] else { panic!("the file has five lines") };
        let key = SignOnKey::derive(cookie);
        assert_eq!((KIND, key.record.as_str()), (kind, record));
        let stored = key.open(&URL_SAFE_NO_PAD.decode(sealed).unwrap()).unwrap();
        assert_eq!(serde_json::to_string(&stored).unwrap(), json);
        assert_eq!(SignOnKey::generate(&stored.owner).0.split('.').nth(1), cookie.split('.').nth(1));
    }

    #[test]
    fn a_person_with_many_sessions_displaces_only_their_own() {
        let key = |owner: &str| SignOnKey::generate(owner).1;
        let mut records = vec!["1.old.hash".to_owned(), key("bob").record];
        records.extend((0..SESSIONS_PER_NAME_MAX).map(|_| key("ann").record));
        assert_eq!(surplus(records.clone(), &key("ann")), [records[2].as_str(), "1.old.hash"]);
    }
}
