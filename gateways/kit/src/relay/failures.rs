//! Tells every node which objects have stopped delivering, and why (ADR 0089).
//!
//! Several nodes may deliver for one object, so one node's failure proves little. It first becomes a
//! tentative record, which any node that has delivered since deletes. Operators see a record that survives.

use std::collections::HashMap;
use std::fmt::Display;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use parking_lot::Mutex;
use phalanx_client::{Client, Error, Record, unix_ms};
use phalanx_levels::Feature;
use serde::{Deserialize, Serialize};
use tokio::time::{Instant, sleep};

use crate::{Callers, Features, LookupCache, Retention};

/// Secret, because the records of all namespaces are in one.
const KIND: &str = "~gateway.secret.relay-failures";
const ROUND_PAUSE: Duration = Duration::from_secs(5);
/// Every this many rounds, the expired records of other scopes, such as a deleted virtual host, are deleted
/// too.
const ROUNDS_PER_CLEANUP: u32 = 120;
const CHANGES_PER_ROUND_MAX: usize = 256;
const TENTATIVE_AFTER: Duration = Duration::from_secs(15);
const LASTING_AFTER: Duration = Duration::from_secs(30);
/// How long a node remembers the last attempt for an object.
const ATTEMPT_AGE_MAX: Duration = Duration::from_secs(120);
/// While attempts keep failing, the record gets their time and reason this often.
const REFRESH_MS: u64 = 5 * 60_000;
/// The longest delay before a retry is an hour. After that, nothing waits any more.
const EXPIRY_MS: u64 = 60 * 60_000 + REFRESH_MS;
/// Allows for the difference between the clocks of two nodes.
const CLOCK_MARGIN_MS: u64 = 1_000;
/// How long readers share one list of the records.
const READ_AGE_MAX: Duration = Duration::from_secs(1);
const REASON_CHARS_MAX: usize = 256;

/// Why deliveries fail, by the keys of their objects.
pub type FailureReasons = Arc<HashMap<String, String>>;

/// The failures of the relays of one scope, such as a protocol.
pub struct RelayFailures {
    client: Client,
    features: Features,
    prefix: String,
    attempts: Mutex<HashMap<String, LastAttempt>>,
    reasons: LookupCache<(), Result<FailureReasons, Error>>,
}

struct LastAttempt {
    at: Instant,
    at_ms: u64,
    /// `None`: it has delivered.
    streak: Option<FailureStreak>,
}

/// Failed attempts of this node, without a delivery between them.
struct FailureStreak {
    since: Instant,
    since_ms: u64,
    reason: String,
    has_had_record: bool,
}

/// Stored.
#[derive(Deserialize, Serialize)]
struct StoredFailure {
    since_ms: u64,
    last_ms: u64,
    reason: String,
    is_lasting: bool,
}

enum FailureStep {
    Put(StoredFailure),
    Delete,
}

impl RelayFailures {
    /// `scope` must have no space.
    #[must_use]
    pub fn new(callers: &Callers, scope: &str) -> Self {
        Self {
            client: callers.own(),
            features: callers.features().clone(),
            prefix: format!("{scope} "),
            attempts: Mutex::default(),
            reasons: LookupCache::new(1, READ_AGE_MAX, |_| Retention::Keep),
        }
    }

    /// A message of the object `key` has reached its target. This makes no call.
    pub fn note_delivery(&self, key: &str) {
        self.attempts.lock().insert(key.to_owned(), LastAttempt::now(None));
    }

    /// A message of the object `key` has not reached its target. Whoever may see the object reads `reason`.
    pub fn note_failure(&self, key: &str, reason: &dyn Display) {
        let reason: String = reason.to_string().chars().take(REASON_CHARS_MAX).collect();
        let mut attempts = self.attempts.lock();
        let streak = match attempts.remove(key).and_then(|attempt| attempt.streak) {
            Some(streak) => FailureStreak { reason, ..streak },
            None => {
                FailureStreak { since: Instant::now(), since_ms: now_ms(), reason, has_had_record: false }
            }
        };
        attempts.insert(key.to_owned(), LastAttempt::now(Some(streak)));
    }

    /// The objects for which an attempt has failed, and no node has delivered in the 30 s after it or since.
    ///
    /// # Errors
    /// If the catalog cannot be read.
    pub async fn read(&self) -> Result<FailureReasons, Error> {
        self.reasons.get(&(), || Box::pin(self.read_records())).await
    }

    /// Shares what was noted with the other nodes. It makes no call while no relay works, and never returns.
    pub async fn run(&self) {
        for round in (0..ROUNDS_PER_CLEANUP).cycle() {
            sleep(ROUND_PAUSE).await;
            self.attempts.lock().retain(|_, attempt| attempt.at.elapsed() < ATTEMPT_AGE_MAX);
            let is_idle = self.attempts.lock().is_empty();
            if is_idle || !self.features.has(Feature::RelayFailures) {
                continue;
            }
            let prefix = if round == 0 { "" } else { self.prefix.as_str() };
            if let Err(error) = Box::pin(self.update_records(prefix)).await {
                tracing::debug!(%error, "the failures of relays were not stored");
            }
        }
    }

    async fn read_records(&self) -> Result<FailureReasons, Error> {
        let records = self.client.records().list(KIND, &self.prefix).await?;
        let reasons = records.iter().filter_map(|record| {
            let failure = StoredFailure::current(record).filter(|failure| failure.is_lasting)?;
            Some((record.key.strip_prefix(self.prefix.as_str())?.to_owned(), failure.reason))
        });
        Ok(Arc::new(reasons.collect()))
    }

    async fn update_records(&self, prefix: &str) -> Result<(), Error> {
        let records = self.client.records();
        let stored = records.list(KIND, prefix).await?;
        for (key, version, step) in self.plan(&stored) {
            let outcome = match step {
                FailureStep::Put(failure) => {
                    let value = serde_json::to_vec(&failure).expect("strings and numbers are valid in JSON");
                    records.put(KIND, &key, value, Some(version)).await.map(drop)
                }
                FailureStep::Delete => records.delete(KIND, &key, Some(version)).await,
            };
            // The next round sees what another node has written. A bad key must not hold up the rest.
            if !matches!(outcome, Err(Error::VersionMismatch { .. } | Error::Invalid { .. })) {
                outcome?;
            }
        }
        Ok(())
    }

    /// The changes of one round, each with the key and the version of its record.
    fn plan(&self, stored: &[Record]) -> Vec<(String, u64, FailureStep)> {
        let mut by_key: HashMap<&str, &Record> = stored.iter().map(|one| (one.key.as_str(), one)).collect();
        let mut steps = Vec::new();
        self.attempts.lock().retain(|key, attempt| {
            let key = format!("{}{key}", self.prefix);
            let record = by_key.remove(key.as_str());
            // Another node has delivered.
            if record.is_none() && attempt.streak.as_ref().is_some_and(|streak| streak.has_had_record) {
                return false;
            }
            if steps.len() < CHANGES_PER_ROUND_MAX
                && let Some(step) = attempt.step(record.and_then(StoredFailure::current))
            {
                steps.push((key, record.map_or(0, |record| record.version), step));
            }
            true
        });
        let expired = by_key.into_values().filter(|record| StoredFailure::current(record).is_none());
        steps.extend(expired.map(|record| (record.key.clone(), record.version, FailureStep::Delete)));
        steps.truncate(CHANGES_PER_ROUND_MAX);
        steps
    }
}

impl LastAttempt {
    fn now(streak: Option<FailureStreak>) -> Self {
        Self { at: Instant::now(), at_ms: now_ms(), streak }
    }

    fn step(&mut self, stored: Option<StoredFailure>) -> Option<FailureStep> {
        let last_ms = self.at_ms;
        let Some(streak) = &mut self.streak else {
            return (last_ms + CLOCK_MARGIN_MS >= stored?.since_ms).then_some(FailureStep::Delete);
        };
        let is_due = match &stored {
            None => streak.since.elapsed() >= TENTATIVE_AFTER,
            Some(stored) if stored.is_lasting => last_ms.saturating_sub(stored.last_ms) >= REFRESH_MS,
            Some(_) => streak.since.elapsed() >= LASTING_AFTER,
        };
        streak.has_had_record |= is_due || stored.is_some();
        is_due.then(|| {
            FailureStep::Put(StoredFailure {
                since_ms: streak.since_ms,
                last_ms,
                reason: streak.reason.clone(),
                is_lasting: stored.is_some(),
            })
        })
    }
}

impl StoredFailure {
    /// `None`: it has expired.
    fn current(record: &Record) -> Option<Self> {
        let failure: Self = serde_json::from_slice(&record.value).ok()?;
        (now_ms().saturating_sub(failure.last_ms) < EXPIRY_MS).then_some(failure)
    }
}

fn now_ms() -> u64 {
    unix_ms(SystemTime::now())
}

#[cfg(test)]
mod tests {
    use phalanx_memory::MemoryBroker;

    use super::*;
    use crate::OpenDirectory;

    const STORED: &str = include_str!("tests/failure-10.json");

    #[test]
    fn a_failure_keeps_its_stored_form() {
        let failure: StoredFailure = serde_json::from_str(STORED).unwrap();
        assert_eq!(serde_json::to_string(&failure).unwrap(), STORED.trim_end());
    }

    #[tokio::test(start_paused = true)]
    async fn every_node_shows_a_failure_until_any_node_delivers() {
        let broker = MemoryBroker::start().await.unwrap();
        let client = broker.client().await.unwrap();
        client.records().put(KIND, "test expired", STORED, None).await.unwrap();
        let callers = Callers::new(client.clone(), OpenDirectory, Features::newest());
        let [one, other] = [(); 2].map(|()| {
            let failures = Arc::new(RelayFailures::new(&callers, "test"));
            let running = Arc::clone(&failures);
            tokio::spawn(async move { running.run().await });
            failures
        });
        one.note_failure("down", &"status 500");
        one.note_failure("retried", &"status 500");
        other.note_delivery("retried");
        sleep(TENTATIVE_AFTER + ROUND_PAUSE).await;
        assert!(other.read().await.unwrap().is_empty());
        sleep(LASTING_AFTER).await;
        assert_eq!(
            *other.read().await.unwrap(),
            HashMap::from([("down".to_owned(), "status 500".to_owned())])
        );
        other.note_delivery("down");
        sleep(LASTING_AFTER).await;
        assert!(client.records().list(KIND, "").await.unwrap().is_empty());
    }
}
