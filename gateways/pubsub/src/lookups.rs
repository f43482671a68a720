//! A short-lived cache of topics and subscriptions, for the message path.

use std::hash::Hash;
use std::sync::Arc;
use std::time::Duration;

use phalanx_gateway::{LookupCache, Retention};
use tonic::{Code, Status};

use crate::names::{SubscriptionName, TopicName};
use crate::subscriptions::Subscription;
use crate::topics::Topic;

/// If a read takes longer, as during an election, the earlier value is used.
pub(crate) const REFRESH_WAIT: Duration = Duration::from_millis(500);
/// How long a change through another gateway may go unnoticed.
const AGE_MAX: Duration = Duration::from_secs(1);
/// Most cached entries of each kind.
const ENTRIES_MAX: usize = 20_000;

type Cache<Name, T> = LookupCache<Name, Result<Arc<T>, Status>>;

/// All callers share them, so they are read in the gateway's own name.
pub(crate) struct Lookups {
    pub(crate) topics: Cache<TopicName, Topic>,
    pub(crate) subscriptions: Cache<SubscriptionName, Subscription>,
}

impl Default for Lookups {
    fn default() -> Self {
        Self { topics: cache(), subscriptions: cache() }
    }
}

fn cache<Name: Hash + Eq, T>() -> Cache<Name, T> {
    let retention = |read: &Result<Arc<T>, Status>| match read.as_ref().map_err(Status::code) {
        Ok(_) => Retention::Keep,
        Err(Code::NotFound | Code::FailedPrecondition) => Retention::Discard,
        Err(_) => Retention::KeepEarlier,
    };
    LookupCache::new(ENTRIES_MAX, AGE_MAX, retention).counting_age_from_response()
}
