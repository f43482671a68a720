//! Pins all attempts of a commit to the uid of its first queue, which is called its home.
//!
//! The home remembers the request id. A recreated queue of the same name does not, and may be on another
//! shard, so a retry there would send all messages again.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};

use parking_lot::RwLock;
use phalanx_proto::v1;

use crate::call::{Call, Idempotency};
use crate::client::{Client, messages_client};
use crate::error::Error;
use crate::router::QueueKey;

/// Maximum number of cached queue uids. A commit, guarded send or single-attempt send to an uncached queue
/// costs one extra call.
const HOMES_MAX: usize = 32_768;

/// A cache of the queue uids that earlier commits, guarded sends and single-attempt sends have seen.
#[derive(Default)]
pub(crate) struct HomeUids(RwLock<BTreeMap<QueueKey, u64>>);

impl HomeUids {
    /// Returns the cached uid, or 0 if there is none.
    pub(crate) fn get(&self, home: &QueueKey) -> u64 {
        self.0.read().get(home).copied().unwrap_or(0)
    }

    pub(crate) fn set(&self, home: &QueueKey, uid: u64) {
        let mut known = self.0.write();
        // Without eviction, the entries of temporary queues would fill the cache permanently.
        if known.len() >= HOMES_MAX {
            known.clear();
        }
        known.insert(home.clone(), uid);
    }
}

impl Client {
    /// Commits the request. The outcome is unknown if the home was recreated after an attempt that may have
    /// committed.
    pub(crate) async fn commit_at_same_home(
        &self,
        home: &QueueKey,
        request: &v1::TransactRequest,
    ) -> Result<v1::TransactResponse, Error> {
        let outcome_unknown = AtomicBool::new(false);
        let call = Call {
            outcome_unknown: Some(&outcome_unknown),
            ..self.shared.to_queue(home, Idempotency::Idempotent)
        };
        let mut uid = self.shared.home_uids.get(home);
        loop {
            let attempts = self.shared.call(call, move |target, _| {
                let request = v1::TransactRequest { home_uid: Some(uid), ..request.clone() };
                async move { messages_client(&target).transact(request).await }
            });
            let result = attempts.await;
            let may_have_committed = uid != 0 && outcome_unknown.load(Ordering::Relaxed);
            let response =
                result.map_err(|error| if may_have_committed { error.into_unknown() } else { error })?;
            if response.later_home_uid == 0 {
                return Ok(response);
            }
            uid = response.later_home_uid;
            self.shared.home_uids.set(home, uid);
            if may_have_committed {
                let message = format!("queue {:?} was created again before the commit's retry", home.name);
                return Err(Error::OutcomeUnknown { message });
            }
        }
    }
}
