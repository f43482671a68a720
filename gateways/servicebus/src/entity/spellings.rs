//! Keeps a new object from taking the spelling under which clients use the queue of another protocol.
//!
//! The catalog reserves all spellings of a queue that has a dead-letter queue of this gateway (ADR 0097).
//! That is created here without becoming the queue's target, so the queue keeps its owner's rules.

use std::time::Duration;

use phalanx_gateway::{LogLimit, LookupCache, Retention};

use super::{EngineSettings, Entity, dead_letter, require_level};
use crate::Scope;

/// Each send over HTTP comes here, so the outcome is remembered this long.
const AGE_MAX: Duration = Duration::from_secs(60);
const ENTRIES_MAX: usize = 20_000;

/// By the uid of a queue, whether an attempt to hold its spellings has had a lasting outcome.
pub(super) type HeldSpellings = LookupCache<u64, bool>;

pub(super) fn held_spellings() -> HeldSpellings {
    let retention = |is_lasting: &bool| if *is_lasting { Retention::Keep } else { Retention::Discard };
    LookupCache::new(ENTRIES_MAX, AGE_MAX, retention)
}

/// A failure does not keep the client from its queue.
pub(super) async fn hold_spellings(scope: &Scope, queue: &Entity) {
    let EngineSettings::Queue(settings) = &queue.settings else { return };
    // Each temporary queue would leave a dead-letter queue behind.
    let is_temporary = settings.auto_delete || settings.expires.is_some();
    if queue.is_of_service_bus() || is_temporary || require_level(scope).is_err() {
        return;
    }
    let hold = || async {
        static LOG_LIMIT: LogLimit = LogLimit::new();
        let Entity { address, name, properties, .. } = queue;
        let Err(error) = dead_letter::ensure(scope, &address.entity, name, name, properties, None).await
        else {
            return true;
        };
        if let Some(silent) = LOG_LIMIT.admit() {
            let why = &error.description;
            tracing::warn!(
                name,
                why,
                silent,
                "a new object could take the spelling that clients use for a queue"
            );
        }
        !error.is_transient()
    };
    scope.state.entities.held_spellings.get(&queue.uid, hold).await;
}
