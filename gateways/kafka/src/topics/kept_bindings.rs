//! Keeps the bindings of a whole topic from its deletion until the next topic of its name is created.
//!
//! Whoever recreates a topic with Kafka's tools knows of no binding, and the consumers of its target would
//! notice nothing. Subscriptions end with their topic, which their consumers are told.

use phalanx_client::Error;
use phalanx_levels::Feature;
use phalanx_operator::whole_topics::{Coverage, KeptBinding};

use super::coverage::{Reader, ReaderKind, Readers};
use super::partition::for_each_partition;
use super::{TopicRow, Topics, partition_name};

/// What the deletion of a topic does with the bindings of the whole topic.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum BindingsAfter {
    /// They wait for the next topic of that name.
    Kept,
    /// They end, as the operator who deletes the topic was told.
    Ended,
}

impl Topics {
    /// Stores what is to outlast a topic whose row has this version. Call it before the deletion begins.
    pub(super) async fn keep_bindings(
        &self,
        topic: &str,
        (row, version): (&TopicRow, u64),
        after: BindingsAfter,
    ) -> Result<(), Error> {
        let mut readers = Readers::new();
        if after == BindingsAfter::Kept {
            readers = self.readers_of_whole(topic, &Vec::from_iter(0..row.ready)).await?;
            // Another deletion may have removed some partitions already. It has kept their bindings.
            if row.ready == 0 || self.read_row(topic).await?.is_none_or(|(_, now)| now != version) {
                return Ok(());
            }
        }
        // An interrupted deletion may have left bindings that the topic has lost since.
        for stale in self.kept_bindings(topic).await?.iter().filter(|one| !readers.contains_key(&one.name)) {
            stale.delete(&self.own).await?;
        }
        for (name, Reader { kind, annotations }) in readers {
            let reason = match kind {
                ReaderKind::Subscription(_) => "it is a subscription".to_owned(),
                _ if !self.features.has(Feature::WholeTopics) => "the feature level is too low".to_owned(),
                ReaderKind::Binding { target, conditions } => {
                    let annotations = Coverage::WholeTopic.added_to(annotations);
                    let topic = topic.to_owned();
                    let kept = KeptBinding { topic, name: name.clone(), target, conditions, annotations };
                    match kept.put(&self.own).await {
                        Err(Error::Invalid { message }) => message,
                        outcome => {
                            outcome?;
                            continue;
                        }
                    }
                }
            };
            tracing::warn!(topic, name, reason, "a reader of a whole topic ends with the topic");
        }
        Ok(())
    }

    /// Gives all partitions of a new topic the bindings that have waited for it.
    pub(super) async fn restore_bindings(&self, topic: &str, partition_count: i32) -> Result<(), Error> {
        let all = self.kept_bindings(topic).await?;
        if all.is_empty() {
            return Ok(());
        }
        let mut wanted = Readers::new();
        for KeptBinding { name, target, conditions, annotations, .. } in all.iter().cloned() {
            match self.own.admin().kind_of(&target).await {
                Err(error) if error.is_queue_missing() => {
                    tracing::warn!(topic, name, target, "a binding ends, because its target was deleted");
                }
                found => {
                    found?;
                    wanted.insert(
                        name,
                        Reader { kind: ReaderKind::Binding { target, conditions }, annotations },
                    );
                }
            }
        }
        let none = Readers::new();
        let create = |index| self.replace_readers(partition_name(topic, index), &none, &wanted);
        for_each_partition(0..partition_count, create).await?;
        for kept in all {
            kept.delete(&self.own).await?;
        }
        Ok(())
    }

    async fn kept_bindings(&self, topic: &str) -> Result<Vec<KeptBinding>, Error> {
        if self.features.has(Feature::WholeTopics) {
            KeptBinding::list(&self.own, Some(topic)).await
        } else {
            Ok(Vec::new())
        }
    }
}
