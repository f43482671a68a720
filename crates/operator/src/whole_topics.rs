//! Bindings and subscriptions that are made for all partitions of a gateway's topic.
//!
//! Each partition has its own, so access rules, backups and older tools need nothing new. An annotation says
//! that they stand for the whole topic, and the gateway copies them to each partition that it adds.

use phalanx_client::{Annotations, Client, Conditions, Error, Record};
use phalanx_formats::annotations::DeclaredAnnotations;
use serde_json::{Value as Json, json};

/// The annotation that holds a [`Coverage`].
const COVERAGE_KEY: &str = "phalanx.covers";
/// The kind of the records of [`KeptBinding`]s. Their keys are `TOPIC/NAME`.
const KEPT_KIND: &str = "~gateway.kept-binding";

/// What the creator of a binding or subscription on a partition has named.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Coverage {
    /// The whole topic, and so also its later partitions.
    WholeTopic,
    /// This partition alone.
    OnePartition,
}

/// A binding of a whole topic that a client of the gateway has deleted. It waits for the next topic of that
/// name, as a consumer group does. Its record is a stored format.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct KeptBinding {
    /// Name of the whole topic.
    pub topic: String,
    /// Name of the binding.
    pub name: String,
    /// The queue or topic that it feeds.
    pub target: String,
    /// Which messages it forwards.
    pub conditions: Conditions,
    /// The annotations that it had.
    pub annotations: Annotations,
}

impl Coverage {
    /// Reads the annotation. Earlier releases and programs set none.
    #[must_use]
    pub fn of(annotations: &Annotations) -> Option<Self> {
        let value = annotations.get(COVERAGE_KEY)?;
        [Self::WholeTopic, Self::OnePartition].into_iter().find(|one| value == one.text())
    }

    /// Returns `annotations` with this coverage.
    #[must_use]
    pub fn added_to(self, mut annotations: Annotations) -> Annotations {
        annotations.insert(COVERAGE_KEY.to_owned(), self.text().into());
        annotations
    }

    fn text(self) -> &'static str {
        match self {
            Self::WholeTopic => "topic",
            Self::OnePartition => "partition",
        }
    }
}

impl KeptBinding {
    /// The bindings that wait for a topic, or for any topic of the namespace.
    ///
    /// # Errors
    /// The records cannot be read.
    pub async fn list(client: &Client, topic: Option<&str>) -> Result<Vec<Self>, Error> {
        let prefix = topic.map(|topic| format!("{topic}/")).unwrap_or_default();
        Ok(client.records().list(KEPT_KIND, &prefix).await?.iter().filter_map(Self::decode).collect())
    }

    /// Stores the binding.
    ///
    /// # Errors
    /// The record cannot be written, or is too large.
    pub async fn put(&self, client: &Client) -> Result<(), Error> {
        client.records().put(KEPT_KIND, &self.key(), self.encode(), None).await.map(drop)
    }

    /// Removes the binding, if it is still stored.
    ///
    /// # Errors
    /// The record cannot be deleted.
    pub async fn delete(&self, client: &Client) -> Result<(), Error> {
        client.with_guards(false).records().delete(KEPT_KIND, &self.key(), None).await
    }

    /// The name as `TOPIC/NAME`.
    #[must_use]
    pub fn key(&self) -> String {
        format!("{}/{}", self.topic, self.name)
    }

    fn encode(&self) -> String {
        let Conditions { pattern, filter } = &self.conditions;
        let annotations = DeclaredAnnotations(self.annotations.clone());
        json!({ "annotations": annotations, "filter": filter, "pattern": pattern, "to": self.target })
            .to_string()
    }

    fn decode(record: &Record) -> Option<Self> {
        Self::from_stored(&record.key, &record.value)
    }

    fn from_stored(key: &str, value: &[u8]) -> Option<Self> {
        let (topic, name) = key.rsplit_once('/')?;
        let value: Json = serde_json::from_slice(value).ok()?;
        let text = |field| Some(value.get(field)?.as_str()?.to_owned());
        let DeclaredAnnotations(annotations) =
            serde_json::from_value(value.get("annotations")?.clone()).ok()?;
        Some(Self {
            topic: topic.to_owned(),
            name: name.to_owned(),
            target: text("to")?,
            conditions: Conditions { pattern: text("pattern")?, filter: text("filter")? },
            annotations,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_stored_form_of_a_kept_binding_stays_the_same() {
        // The record's kind, key and value.
        let golden = include_str!("../tests/golden/kept-binding-11.txt").trim_end();
        let (key, stored) = golden.split_once(' ').unwrap().1.split_once(' ').unwrap();
        let kept = KeptBinding::from_stored(key, stored.as_bytes()).unwrap();
        assert_eq!(Coverage::of(&kept.annotations), Some(Coverage::WholeTopic));
        assert_eq!([&kept.topic, &kept.name, &kept.target, &kept.conditions.pattern], ["t", "b", "q", "p"]);
        assert_eq!(format!("{KEPT_KIND} {} {}", kept.key(), kept.encode()), golden);
    }
}
