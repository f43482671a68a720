//! The ids that messages had before their backup was restored.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use phalanx_client::lineage::{KIND, Lineage};
use phalanx_client::{Client, Error, ReceivedMessage, Record};
use phalanx_gateway::{LookupCache, Retention};

use super::headers;
use super::id::message_id;
use super::origin::Origin;

/// A restore writes its records before its queues get their names, and those have the highest uids. This
/// age is for a queue that somebody creates in the middle of a restore.
const AGE_MAX: Duration = Duration::from_secs(60);

/// A queue or topic among those of all clusters.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Place {
    cluster: u64,
    uid: u64,
}

/// Where the messages of a restored queue come from.
struct Past {
    place: Place,
    sequence_end: u64,
}

/// Gives messages their ids. They differ between clusters, because programs keep ids in databases.
pub(crate) struct MessageIds {
    cluster: u64,
    pasts: BTreeMap<Place, Past>,
    /// A queue with this uid existed when the records were read.
    known_uid: u64,
}

pub(crate) struct LineageCache {
    own: Client,
    cluster: u64,
    cache: LookupCache<(), Result<Arc<MessageIds>, Error>>,
}

impl LineageCache {
    pub(crate) fn new(own: &Client, cluster: u64) -> Self {
        let retention = |read: &Result<_, _>| if read.is_ok() { Retention::Keep } else { Retention::Discard };
        Self { own: own.in_namespace("default"), cluster, cache: LookupCache::new(1, AGE_MAX, retention) }
    }

    /// For the messages of this queue or topic. Ask before a call takes effect: afterwards it must not fail.
    pub(crate) async fn ids(&self, uid: u64) -> Result<Arc<MessageIds>, Error> {
        match self.cache.get(&(), || self.read(uid)).await? {
            ids if uid <= ids.known_uid => Ok(ids),
            _ => self.cache.get_fresh(&(), || self.read(uid)).await,
        }
    }

    async fn read(&self, known_uid: u64) -> Result<Arc<MessageIds>, Error> {
        let records = match self.own.records().list(KIND, "").await {
            Err(error) if error.needs_feature_level() || error.is_unsupported() => Vec::new(),
            records => records?,
        };
        let pasts = records.iter().filter_map(pasts_in).flatten().collect();
        Ok(Arc::new(MessageIds { cluster: self.cluster, pasts, known_uid }))
    }
}

fn pasts_in(record: &Record) -> Option<impl Iterator<Item = (Place, Past)>> {
    let cluster = u64::from_str_radix(record.key.split_once('.')?.0, 16).ok()?;
    // Each restore raises the uid, so the way back ends.
    let lineage = Lineage::read(&record.value).filter(|lineage| lineage.uid_shift > 0)?;
    Some(lineage.sequence_ends.into_iter().filter_map(move |(uid, sequence_end)| {
        let place = Place { cluster: lineage.former_cluster, uid: uid.checked_sub(lineage.uid_shift)? };
        Some((Place { cluster, uid }, Past { place, sequence_end }))
    }))
}

impl MessageIds {
    pub(crate) fn of(&self, uid: u64, sequence: u64) -> String {
        self.at(Place { cluster: self.cluster, uid }, sequence)
    }

    /// A dead letter has the id of its origin.
    pub(crate) fn of_received(&self, uid: u64, received: &ReceivedMessage) -> String {
        let place = self.first_place(Place { cluster: self.cluster, uid }, received.sequence);
        // The uid of an origin is one of the cluster in which the message first became a dead letter. After a
        // second step, that may be an earlier cluster, and a guess might give the id of another message.
        let is_ambiguous = || {
            let history = headers::text(&received.message, headers::DEAD_LETTER_HISTORY);
            history.is_some_and(|steps| steps.contains('\n')) && self.was_restored(place.cluster)
        };
        match Origin::of_dead_letter(&received.message).filter(|_| !is_ambiguous()) {
            Some(origin) => self.at(Place { uid: origin.queue_uid, ..place }, origin.sequence),
            None => self.at(place, received.sequence),
        }
    }

    fn at(&self, place: Place, sequence: u64) -> String {
        let first = self.first_place(place, sequence);
        message_id(first.uid ^ first.cluster, sequence)
    }

    fn first_place(&self, mut place: Place, sequence: u64) -> Place {
        while let Some(past) = self.pasts.get(&place).filter(|past| sequence < past.sequence_end) {
            place = past.place;
        }
        place
    }

    fn was_restored(&self, cluster: u64) -> bool {
        self.pasts.range(Place { cluster, uid: 0 }..=Place { cluster, uid: u64::MAX }).next().is_some()
    }
}
