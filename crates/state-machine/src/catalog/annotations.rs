//! Annotations: key-value pairs that programs store with a queue, topic, subscription or binding.
//!
//! Gateways use them for attributes for which Phalanx has no setting. Shards never see them, so a change to
//! annotations alone needs no confirmation from the shard.

use bytes::Bytes;
use phalanx_levels::Feature;

use super::filters::long_filter_bytes;
use super::{Catalog, QueueEntry, names};
use crate::command::{Annotations, CreateAnnotated, UpdateAnnotated};
use crate::ids::TimestampMs;
use crate::limits::{ANNOTATION_BYTES_MAX, ANNOTATION_BYTES_TOTAL_MAX};
use crate::reply::{Rejection, Reply};

/// Bytes of keys and values.
pub(super) fn annotation_bytes(annotations: &Annotations) -> u64 {
    annotations.iter().map(|(key, value)| (key.len() + value.len()) as u64).sum()
}

/// What a row counts in [`ANNOTATION_BYTES_TOTAL_MAX`].
pub(super) fn counted_bytes(entry: &QueueEntry) -> u64 {
    annotation_bytes(&entry.annotations) + long_filter_bytes(entry.source.as_ref())
}

/// Copies annotations, because slices of a command would keep its whole log entry in memory.
pub(super) fn with_own_memory(annotations: &Annotations) -> Annotations {
    annotations.iter().map(|(key, value)| (key.clone(), Bytes::copy_from_slice(value))).collect()
}

/// Validates the annotations of one row, without the cluster's total.
pub(super) fn check_annotations(annotations: &Annotations) -> Result<(), String> {
    annotations.keys().try_for_each(|key| names::check("the key of an annotation", key))?;
    let bytes = annotation_bytes(annotations);
    if bytes > ANNOTATION_BYTES_MAX {
        return Err(format!(
            "the annotations have {bytes} bytes, keys and values together: at most {ANNOTATION_BYTES_MAX} are allowed"
        ));
    }
    Ok(())
}

/// Checks that a queue which exists has the annotations that a caller wants to create it with. A caller that
/// names none accepts any.
pub(super) fn check_same_annotations(entry: &QueueEntry, wanted: &Annotations) -> Result<(), Rejection> {
    if wanted.is_empty() || entry.annotations == *wanted {
        return Ok(());
    }
    Err(Rejection::AlreadyExists(format!(
        "{} {:?} exists with other annotations (version {}): update it, or choose another name",
        entry.kind().noun(),
        entry.name,
        entry.version
    )))
}

impl Catalog {
    /// Checks that all nodes know annotations.
    ///
    /// # Errors
    /// If the cluster is below their feature level.
    pub fn check_annotations_level(&self) -> Result<(), Rejection> {
        if Feature::Annotations.is_in(self.level()) {
            return Ok(());
        }
        Err(Rejection::Invalid(format!(
            "there are annotations from feature level {needed} on, and the cluster is at {}: when all nodes \
             run this version, run `phalanx cluster upgrade`",
            self.level(),
            needed = Feature::Annotations.level()
        )))
    }

    /// Like [`Self::create_queue`], with annotations.
    pub(super) fn create_annotated(
        &mut self,
        now_ms: TimestampMs,
        command: &CreateAnnotated,
    ) -> Result<Reply, Rejection> {
        let CreateAnnotated { queue, annotations } = command;
        self.admit_annotations(&queue.namespace, &queue.name, annotations)?;
        self.create_queue(now_ms, queue, &with_own_memory(annotations))
    }

    /// Like [`Self::update_queue`], with annotations.
    pub(super) fn update_annotated(
        &mut self,
        now_ms: TimestampMs,
        command: &UpdateAnnotated,
    ) -> Result<Reply, Rejection> {
        let UpdateAnnotated { queue, annotations } = command;
        self.admit_annotations(&queue.namespace, &queue.name, annotations)?;
        self.update_queue(now_ms, queue, Some(&with_own_memory(annotations)))
    }

    /// Checks that a queue may get these annotations in place of those that it has.
    fn admit_annotations(
        &self,
        namespace: &str,
        name: &str,
        annotations: &Annotations,
    ) -> Result<(), Rejection> {
        self.check_annotations_level()?;
        check_annotations(annotations).map_err(Rejection::Invalid)?;
        let before = self.lookup(namespace, name).map_or(0, |entry| annotation_bytes(&entry.annotations));
        let after = annotation_bytes(annotations);
        if after > before && self.annotation_bytes - before + after > ANNOTATION_BYTES_TOTAL_MAX {
            return Err(Rejection::Invalid(format!(
                "the annotations of the cluster have {} bytes, and may have {ANNOTATION_BYTES_TOTAL_MAX}: remove some first",
                self.annotation_bytes
            )));
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_cluster_that_is_full_of_annotations_lets_them_shrink() {
        let mut catalog = Catalog { level: Feature::Annotations.level(), ..Catalog::new() };
        let annotations = |value: &'static [u8]| Annotations::from([("tag".into(), value.into())]);
        let (namespace, name) = ("default".to_owned(), "q".to_owned());
        let entry = QueueEntry {
            uid: 1,
            namespace,
            name,
            annotations: annotations(b"1234"),
            ..QueueEntry::default()
        };
        catalog.put_queue(entry);
        catalog.annotation_bytes = ANNOTATION_BYTES_TOTAL_MAX;
        let admit = |name, value| catalog.admit_annotations("default", name, &annotations(value));
        assert_eq!(admit("q", b"4321"), Ok(()));
        assert_eq!(admit("q", b"123"), Ok(()));
        for (name, value) in [("q", &b"12345"[..]), ("other", b"")] {
            assert!(
                matches!(admit(name, value), Err(Rejection::Invalid(why)) if why.contains("remove some"))
            );
        }
    }
}
