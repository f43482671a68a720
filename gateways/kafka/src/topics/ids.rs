//! Topic ids (KIP-516).
//!
//! An id is a hash of the name, followed by a number that distinguishes the topic from earlier ones of that
//! name. So nothing extra is stored, and the name found for an id never becomes stale.

use std::collections::HashMap;
use std::time::Duration;

use parking_lot::RwLock;
use ring::digest::{SHA256, digest};
use tokio::sync::Mutex;
use tokio::time::timeout;

use super::cache::TOPICS_MAX;
use super::{KafkaTopic, Topics};
use crate::codec::{ErrorCode, Uuid};
use crate::error::Refusal;

/// Timeout for listing the topics. The other topics of a request must not be delayed for long.
const LIST_WAIT_MAX: Duration = Duration::from_secs(3);

/// The names of topics by their hash. It is filled from changes of catalog records, so only native topics
/// have to be found by listing.
#[derive(Default)]
pub(super) struct TopicNames {
    by_hash: RwLock<HashMap<u64, String>>,
    /// Held while topics are listed, so that all consumers of a new topic share one listing.
    listing: Mutex<()>,
}

pub(crate) fn uuid_of(name: &str, id: u64) -> Uuid {
    // The top bit is 0, so the id's Base64 never begins with a dash, which tools would parse as an option.
    Uuid::from(hash(name) >> 1) << 64 | Uuid::from(id)
}

fn name_hash(id: Uuid) -> u64 {
    (id >> 64) as u64
}

impl TopicNames {
    pub(super) fn note(&self, name: &str) {
        let mut by_hash = self.by_hash.write();
        if by_hash.len() < TOPICS_MAX {
            by_hash.insert(name_hash(uuid_of(name, 0)), name.to_owned());
        }
    }

    /// Without this, deleted topics would use up the places, and new ones would go unnoted.
    pub(super) fn remove(&self, name: &str) {
        self.by_hash.write().remove(&name_hash(uuid_of(name, 0)));
    }

    #[cfg(test)]
    pub(super) fn len(&self) -> usize {
        self.by_hash.read().len()
    }

    pub(super) fn replace<'a>(&self, all: impl Iterator<Item = &'a KafkaTopic>) {
        *self.by_hash.write() = all.map(|topic| (name_hash(topic.uuid), topic.name.clone())).collect();
    }
}

impl Topics {
    /// Rejects a name such as `a_b` if `a.b` exists, as Kafka does because their metrics would collide.
    pub(crate) async fn check_collision(&self, name: &str) -> Result<(), Refusal> {
        if !name.contains(['.', '_']) {
            return Ok(());
        }
        self.mirror.sync().await.map_err(|_| ErrorCode::RequestTimedOut)?;
        let unify = |letter| if letter == b'.' { b'_' } else { letter };
        let collides =
            |other: &&String| *other != name && other.bytes().map(unify).eq(name.bytes().map(unify));
        let similar: Vec<String> =
            self.cache.names.by_hash.read().values().filter(collides).cloned().collect();
        for other in similar {
            // The cache also has the names of native topics, and of those that are being deleted.
            if self.read_row(&other).await?.is_some_and(|(row, _)| !row.deleting) {
                let message = format!("Topic '{name}' collides with existing topic: {other}");
                return Err(Refusal::new(ErrorCode::InvalidTopic, message));
            }
        }
        Ok(())
    }

    /// For each id, the only name that its topic can have. Lists the topics at most once.
    pub(crate) async fn names_of(&self, ids: &[Uuid]) -> Vec<Result<String, ErrorCode>> {
        let is_known = |id: &Uuid| *id == 0 || self.cache.names.by_hash.read().contains_key(&name_hash(*id));
        let learn = async {
            let _alone = self.cache.names.listing.lock().await;
            ids.iter().all(is_known) || Box::pin(self.list()).await.is_ok()
        };
        let is_sure = ids.iter().all(is_known) || timeout(LIST_WAIT_MAX, learn).await == Ok(true);
        let error = if is_sure { ErrorCode::UnknownTopicId } else { ErrorCode::NotLeaderOrFollower };
        let by_hash = self.cache.names.by_hash.read();
        ids.iter().map(|id| by_hash.get(&name_hash(*id)).cloned().ok_or(error)).collect()
    }
}

/// The hash of a name in stored ids.
pub(crate) fn hash(text: &str) -> u64 {
    u64::from_be_bytes(
        *digest(&SHA256, text.as_bytes()).as_ref().first_chunk().expect("a digest has 32 bytes"),
    )
}

#[cfg(test)]
mod tests {
    #[test]
    fn the_id_of_a_topic_stays_the_same() {
        assert_eq!(super::uuid_of("abc", 7), 0x5d3c_0b5f_c780_e7f5_0000_0000_0000_0007);
    }
}
