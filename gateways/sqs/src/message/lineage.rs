//! The ids that messages had before their backup was restored.

use std::time::Duration;

use phalanx_client::lineage::{KIND, Lineage};
use phalanx_client::{Client, Error};
use phalanx_gateway::{LookupCache, Retention};

use super::id::message_id;
use super::origin::Origin;

/// Queues whose past is known. It never changes: a restore writes it before they get their names.
const QUEUES_MAX: usize = 100_000;
const AGE_MAX: Duration = Duration::from_secs(365 * 24 * 3_600);

/// A queue or topic among those of all clusters.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
struct Place {
    cluster: u64,
    uid: u64,
}

/// Where the messages of a restored queue come from.
#[derive(Clone, Copy)]
struct Past {
    place: Place,
    sequence_end: u64,
}

pub(crate) struct MessageIds {
    own: Client,
    cluster: u64,
    pasts: LookupCache<Place, Result<Option<Past>, Error>>,
}

impl MessageIds {
    pub(crate) fn new(own: &Client, cluster: u64) -> Self {
        let retention = |past: &Result<_, _>| if past.is_ok() { Retention::Keep } else { Retention::Discard };
        Self {
            own: own.in_namespace("default"),
            cluster,
            pasts: LookupCache::new(QUEUES_MAX, AGE_MAX, retention),
        }
    }

    /// The id of a message that was just stored. It differs between clusters, because programs keep ids in
    /// databases.
    pub(crate) fn of_new(&self, uid: u64, sequence: u64) -> String {
        message_id(uid ^ self.cluster, sequence)
    }

    /// The id of any message of a queue or topic. A dead letter has that of its `origin`.
    pub(crate) async fn of_stored(
        &self,
        uid: u64,
        sequence: u64,
        origin: Option<Origin>,
    ) -> Result<String, Error> {
        let mut place = self.first_place(Place { cluster: self.cluster, uid }, sequence).await?;
        if let Some(origin) = origin {
            // Its uid is one of the cluster in which the message became a dead letter.
            place = self.first_place(Place { uid: origin.queue_uid, ..place }, origin.sequence).await?;
        }
        Ok(message_id(place.uid ^ place.cluster, origin.map_or(sequence, |origin| origin.sequence)))
    }

    /// Each restore raises the uid, so the way back ends.
    async fn first_place(&self, mut place: Place, sequence: u64) -> Result<Place, Error> {
        loop {
            match self.pasts.get(&place, || self.read(place)).await? {
                Some(past) if sequence < past.sequence_end && past.place.uid < place.uid => {
                    place = past.place
                }
                _ => return Ok(place),
            }
        }
    }

    async fn read(&self, place: Place) -> Result<Option<Past>, Error> {
        let prefix = Lineage::key_prefix(place.cluster, place.uid);
        let records = match self.own.records().list(KIND, &prefix).await {
            Err(error) if error.needs_feature_level() => return Ok(None),
            records => records?,
        };
        Ok(records.iter().filter_map(|record| Lineage::read(&record.value)).find_map(|lineage| {
            let sequence_end = *lineage.sequence_ends.get(&place.uid)?;
            let uid = place.uid.checked_sub(lineage.uid_shift)?;
            Some(Past { place: Place { cluster: lineage.former_cluster, uid }, sequence_end })
        }))
    }
}
