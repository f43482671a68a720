//! `SenderId`. The API stores any header that a program gives, so the sender's name counts only with a proof:
//! an HMAC of name and body, under a key that only gateways read. A faithful copy of a message keeps its
//! sender.

use std::sync::Arc;
use std::time::SystemTime;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD_NO_PAD;
use phalanx_client::{Client, Message, ReceivedMessage, unix_ms};
use phalanx_gateway::secret::{KEY_AGE_MAX, KeyCache, SecretError, SecretRecord, key_cache};
use phalanx_levels::Feature;
use ring::digest::{SHA256, digest};
use ring::hmac;
use serde::{Deserialize, Serialize};

use crate::call::Call;
use crate::gateway::State;
use crate::message::headers;
use crate::wire::errors::ApiError;

const RECORD: SecretRecord = SecretRecord::new("~gateway.secret.sqs.key", "senders");
const SECRET_BYTES: usize = 32;

pub(crate) struct SenderKeyCache(KeyCache<SenderKey>);

pub(crate) struct SenderKey {
    key: hmac::Key,
    created_ms: u64,
}

/// Stored.
#[derive(Deserialize, Serialize)]
struct StoredKey {
    secret: String,
    /// Older messages have no proof, and are believed.
    created_ms: u64,
}

impl Default for SenderKeyCache {
    fn default() -> Self {
        Self(key_cache())
    }
}

impl SenderKey {
    fn new(StoredKey { secret, created_ms }: StoredKey) -> Self {
        Self { key: hmac::Key::new(hmac::HMAC_SHA256, secret.as_bytes()), created_ms }
    }

    fn prove(&self, name: &str, message: &mut Message) {
        let proof = STANDARD_NO_PAD.encode(hmac::sign(&self.key, &signed_bytes(name, message)));
        message.headers.insert(headers::SENDER_PROOF.to_owned(), proof.into());
    }

    fn verifies(&self, name: &str, message: &Message) -> bool {
        let proof =
            message.headers.get(headers::SENDER_PROOF).and_then(|proof| STANDARD_NO_PAD.decode(proof).ok());
        proof.is_some_and(|proof| hmac::verify(&self.key, &signed_bytes(name, message), &proof).is_ok())
    }
}

/// Notes in new messages who sends them.
pub(crate) async fn write(call: &Call, messages: &mut [Message]) -> Result<(), ApiError> {
    let Some(name) = call.caller.as_deref().map(phalanx_client::subject::name) else { return Ok(()) };
    let key = key(&call.state).await?;
    for message in messages {
        message.headers.insert(headers::SENDER.to_owned(), name.to_owned().into());
        if let Some(key) = &key {
            key.prove(name, message);
        }
    }
    Ok(())
}

/// The sender of a message, unless its name is forged. Without access rules, no gateway writes a name.
pub(crate) fn read<'a>(
    state: &State,
    key: Option<&SenderKey>,
    received: &'a ReceivedMessage,
) -> Option<&'a str> {
    let name = headers::text(&received.message, headers::SENDER)?;
    if !state.callers.directory().is_proof_required() {
        return None;
    }
    key.is_none_or(|key| received.enqueued_ms < key.created_ms || key.verifies(name, &received.message))
        .then_some(name)
}

/// The key of the cluster; `None` while nobody proves a name, or older gateways may run.
pub(crate) async fn key(state: &State) -> Result<Option<Arc<SenderKey>>, ApiError> {
    if !state.callers.directory().is_proof_required() || !state.features.has(Feature::SenderProofs) {
        return Ok(None);
    }
    Ok(Some(state.sender_key.0.get(&(), || find_or_create(state.callers.own())).await?))
}

/// Makes the key as early as possible, since what is sent before it is believed.
pub(crate) async fn create_key(state: Arc<State>) {
    while state.callers.directory().is_proof_required() && !matches!(key(&state).await, Ok(Some(_))) {
        tokio::time::sleep(KEY_AGE_MAX).await;
    }
}

async fn find_or_create(own: Client) -> Result<Arc<SenderKey>, SecretError> {
    let generate = || async {
        let mut secret = [0; SECRET_BYTES];
        getrandom::fill(&mut secret).map_err(|error| RECORD.failure(error))?;
        Ok(StoredKey { secret: STANDARD_NO_PAD.encode(secret), created_ms: unix_ms(SystemTime::now()) })
    };
    Ok(Arc::new(SenderKey::new(RECORD.find_or_create(&own, generate).await?)))
}

fn signed_bytes(name: &str, message: &Message) -> Vec<u8> {
    [digest(&SHA256, &message.body).as_ref(), name.as_bytes()].concat()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_stored_proof_holds_only_for_its_name_and_its_body() {
        let stored = include_bytes!("../../tests/stored/sender-key-9.json");
        let key = SenderKey::new(serde_json::from_slice(stored).unwrap());
        let with_proof = |body| {
            Message::new(body).header(headers::SENDER_PROOF, "eEmCTMurDBBe37w+mQUsU7+BH/IEr9vZDtqVQmSQRBA")
        };
        let mut message = Message::new("pay");
        key.prove("user:ann", &mut message);
        assert_eq!(message, with_proof("pay"));
        assert!(key.verifies("user:ann", &message));
        assert!(!key.verifies("user:bob", &message));
        assert!(!key.verifies("user:ann", &with_proof("pay more")));
        assert!(!key.verifies("user:ann", &Message::new("pay")));
    }
}
