//! Keeps the settings that a gateway has added to a queue of somebody else, such as the time to live that a
//! client has declared for a delay queue. [`ANNOTATION`] lists them.

use phalanx_levels::Feature;
use phalanx_levels::added_settings::{ANNOTATION, keys};

use super::{Catalog, QueueEntry};
use crate::command::{Annotations, QueueSettings};

/// A setting that can be added.
struct Addable {
    key: &'static str,
    is_same: fn(&QueueSettings, &QueueSettings) -> bool,
    /// Copies from the second to the first.
    copy: fn(&mut QueueSettings, &QueueSettings),
}

macro_rules! addable {
    ($key:literal, $field:ident $(, $derived:ident)*) => {
        Addable {
            key: $key,
            is_same: |one, other| one.$field == other.$field,
            copy: |to, from| {
                to.$field.clone_from(&from.$field);
                $(to.$derived = from.$derived;)*
            },
        }
    };
}

const DEAD_LETTER: Addable = addable!("dead_letter", dead_letter, dead_letter_uid, dead_letter_deleted);
const DEAD_LETTER_ON: Addable = addable!("dead_letter_on", dead_letter_on);
const ADDABLE: [Addable; 11] = [
    DEAD_LETTER,
    DEAD_LETTER_ON,
    addable!("ttl", ttl_ms),
    addable!("max_deliveries", max_deliveries),
    addable!("single_active", single_active),
    addable!("overflow", overflow),
    addable!("ready_max", ready_max),
    addable!("ready_max_zero", ready_max_zero),
    addable!("ready_bytes_max", ready_bytes_max),
    addable!("ready_bytes_max_zero", ready_bytes_max_zero),
    addable!("evicts_only_ready", evicts_only_ready),
];

impl Catalog {
    /// Whether `target` is the dead-letter target that a gateway has added to this queue.
    #[must_use]
    pub fn has_added_target(&self, namespace: &str, name: &str, target: &str) -> bool {
        self.lookup(namespace, name).is_some_and(|entry| {
            entry.settings.dead_letter == target && self.added(entry).any(|one| one.key == DEAD_LETTER.key)
        })
    }

    /// The row's values for the added settings that `settings` leave unset.
    pub(super) fn with_added(&self, entry: &QueueEntry, mut settings: QueueSettings) -> QueueSettings {
        let unset = QueueSettings::default();
        for added in self.added(entry) {
            if (added.is_same)(&settings, &unset) {
                (added.copy)(&mut settings, &entry.settings);
            }
        }
        settings
    }

    /// The annotations with which a creation finds the queue as it has left it.
    pub(super) fn with_added_list(&self, entry: &QueueEntry, annotations: &Annotations) -> Annotations {
        let mut annotations = annotations.clone();
        if let Some(list) = self.added_list(entry).filter(|_| !annotations.is_empty()) {
            annotations.insert(ANNOTATION.to_owned(), list.clone());
        }
        annotations
    }

    /// The settings and annotations that an update asks for, if the row has added settings. One whose value
    /// the update changes is the owner's from then on, and leaves the list.
    pub(super) fn update_with_added(
        &self,
        entry: &QueueEntry,
        sent: &QueueSettings,
        annotations: Option<&Annotations>,
    ) -> Option<(QueueSettings, Annotations)> {
        let list = self.added_list(entry)?;
        let mut settings = match annotations.and_then(|all| all.get(ANNOTATION)) {
            None => self.with_added(entry, sent.clone()),
            Some(sent_list) if sent_list == list => sent.clone(),
            // A gateway adds further settings.
            Some(_) => return None,
        };
        // Its default would change with a `single_active` that the sender does not know of.
        if settings.single_active != sent.single_active {
            settings.resume_ms = sent.resolved().resume_ms;
        }
        // These reasons were chosen for the former target.
        if !(DEAD_LETTER.is_same)(&settings, &entry.settings)
            && (DEAD_LETTER_ON.is_same)(&settings, &entry.settings)
            && self.added(entry).any(|one| one.key == DEAD_LETTER_ON.key)
        {
            settings.dead_letter_on = 0;
        }
        let remaining = self.added(entry).filter(|one| (one.is_same)(&settings, &entry.settings));
        let remaining: Vec<_> = remaining.map(|one| one.key).collect();
        let mut annotations = annotations.unwrap_or(&entry.annotations).clone();
        if remaining.is_empty() {
            annotations.remove(ANNOTATION);
        } else {
            annotations.insert(ANNOTATION.to_owned(), remaining.join(",").into());
        }
        Some((settings, annotations))
    }

    fn added_list<'a>(&self, entry: &'a QueueEntry) -> Option<&'a bytes::Bytes> {
        entry.annotations.get(ANNOTATION).filter(|_| Feature::AddedSettings.is_in(self.level()))
    }

    /// In the order of the list, so that an update which changes none of them leaves that as it is.
    fn added<'a>(&self, entry: &'a QueueEntry) -> impl Iterator<Item = &'static Addable> + use<'a> {
        let listed = self.added_list(entry).into_iter().flat_map(|list| keys(list));
        listed.filter_map(|key| ADDABLE.iter().find(|one| one.key == key))
    }
}
