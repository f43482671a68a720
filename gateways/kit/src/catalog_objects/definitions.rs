//! `export` and `apply`. The gateway writes an object first, and then its overlays. If that is interrupted,
//! the next `apply` finds the difference.

use futures::future::try_join_all;
use phalanx_client::{Annotations, QueueSettings, SubscriptionSettings, TopicSettings};
use phalanx_formats::settings::{Setting, SettingValues};
use phalanx_objects::{Change, Definition, Export, Footprint, ObjectError, Section, Spec, Stored};

use super::{
    CONCURRENT_READS_MAX, CatalogObjects, Entry, FileForm, OVERLAY_KEY, Overlay, Selection, Viewer,
    unless_missing,
};
use crate::push::mask_url;

/// The keys of the overlays, in the order of [`Entry::implied`].
const OVERLAY_KEYS: [&str; 2] = [OVERLAY_KEY, "phalanx_dead_letters"];

/// A queue, topic or subscription as the catalog has it.
struct NativeRow {
    settings: SettingValues,
    annotations: Annotations,
    version: u64,
    /// The settings that policies decide, and a file does not.
    of_policies: Vec<&'static str>,
}

/// The keys in which an object differs from what is wanted. Empty if there is no object.
#[must_use]
pub fn changed_keys(current: Option<&Spec>, wanted: &Spec) -> Vec<String> {
    let Some(current) = current else { return Vec::new() };
    let keys = wanted.keys().chain(current.keys().filter(|key| !wanted.contains_key(*key)));
    keys.filter(|key| current.get(*key) != wanted.get(*key)).cloned().collect()
}

/// A misspelled key would silently leave something out.
///
/// # Errors
/// [`ObjectError::Invalid`] for a key that is not `known`.
pub fn check_keys(spec: &Spec, known: &[&str]) -> Result<(), ObjectError> {
    let Some(key) = spec.keys().find(|key| !known.contains(&key.as_str())) else { return Ok(()) };
    Err(ObjectError::Invalid(format!("there is no key {key:?}, only {}", known.join(", "))))
}

impl CatalogObjects {
    pub(super) async fn definitions(&self, viewer: Viewer) -> Result<Export, ObjectError> {
        let mut export = Export::default();
        for kind in self.kinds.iter().filter(|kind| self.other_source(kind.name).is_none()) {
            let selection = Selection { kind: kind.name, name: None, query: None };
            let mut entries = self.catalog.entries(&viewer, selection).await?;
            for some in entries.chunks_mut(CONCURRENT_READS_MAX) {
                try_join_all(some.iter_mut().map(|entry| self.add_overlays(&viewer, entry))).await?;
            }
            for Entry { object, spec, file_form, left_out, .. } in entries {
                export.left_out.extend(
                    left_out.map(|why| format!("{} {}: {why}", kind.title, mask_url(&object.id.name))),
                );
                if file_form == FileForm::Definition {
                    let mut definition = Definition::new(kind.name, object.id.name, spec);
                    definition.stored = object.stored;
                    export.definitions.push(definition);
                }
            }
        }
        Ok(export)
    }

    pub(super) async fn define(
        &self,
        viewer: Viewer,
        mut definition: Definition,
        is_dry_run: bool,
    ) -> Result<Change, ObjectError> {
        let overlays = self.take_overlays(&mut definition)?;
        let id = viewer.id(&definition.kind, &definition.name);
        let current = self.find(&viewer, &id.kind, &id.name).await?;
        let current = current.filter(|entry| !is_namesake(entry, &definition));
        // `--prune` would not know the object by this definition, and delete it.
        if let Some(Entry { object, file_form, .. }) = &current {
            if *file_form == FileForm::Native {
                let why = "it exists as a native object: declare it as `phalanx export` does";
                return Err(ObjectError::Conflict(why.to_owned()));
            }
            if object.id != id {
                return Err(ObjectError::Conflict(format!(
                    "it exists as {:?}: use that name",
                    object.id.name
                )));
            }
        }
        let plan = self.catalog.plan(&viewer, &definition, current.as_ref().map(|entry| &entry.spec)).await?;
        let mut changed = plan.changed;
        let is_written = current.is_none() || !changed.is_empty();
        if let Some(current) = &current {
            changed.extend(self.reconcile(&viewer, current, &overlays, is_dry_run || is_written).await?);
        }
        if is_written && !is_dry_run {
            plan.write.await?;
            self.reconcile(&viewer, &self.get(&viewer, &id).await?, &overlays, false).await?;
        }
        Ok(match &current {
            None => Change::Created,
            Some(_) if changed.is_empty() => Change::Unchanged,
            Some(_) => Change::Updated(changed),
        })
    }

    pub(super) async fn planned_footprint(
        &self,
        viewer: Viewer,
        mut definition: Definition,
    ) -> Result<Footprint, ObjectError> {
        let mut overlays = self.take_overlays(&mut definition)?.into_iter();
        let current = self.find(&viewer, &definition.kind, &definition.name).await?;
        let plan = self.catalog.plan(&viewer, &definition, current.as_ref().map(|entry| &entry.spec)).await?;
        let mut footprint = Footprint::default();
        for (stored, implied) in plan.rows {
            let overlay = overlays.next().unwrap_or_default();
            footprint.rows.extend(overlay.planned_rows(stored, implied, current.is_none()));
        }
        for row in &mut footprint.rows {
            row.may_exist |= plan.adopts;
        }
        footprint.excludes = plan.excludes;
        footprint.needs = plan.needs;
        Ok(footprint)
    }

    async fn add_overlays(&self, viewer: &Viewer, entry: &mut Entry) -> Result<(), ObjectError> {
        for ((stored, implied), key) in entry.object.stored.iter().zip(&entry.implied).zip(OVERLAY_KEYS) {
            let Some(row) = NativeRow::read(viewer, stored).await? else { continue };
            let overlay = row.overlay_on(implied.clone(), self.catalog.annotation_prefixes());
            if overlay.settings().any(|setting| setting.is_fixed) {
                entry.file_form = FileForm::Native;
            }
            entry.spec.extend(overlay.to_json().map(|json| (key.to_owned(), json)));
        }
        Ok(())
    }

    fn take_overlays(&self, definition: &mut Definition) -> Result<Vec<Overlay>, ObjectError> {
        let section = self.kinds.iter().find(|kind| kind.name == definition.kind).map(|kind| kind.section);
        let mut overlays = Vec::new();
        for key in &OVERLAY_KEYS[..self.catalog.overlay_count(&definition.kind)] {
            let has: fn(&Setting) -> bool = match section.filter(|_| *key == OVERLAY_KEY) {
                Some(Section::Topics) => Setting::is_of::<TopicSettings>,
                Some(Section::Subscriptions) => Setting::is_of::<SubscriptionSettings>,
                _ => Setting::is_of::<QueueSettings>,
            };
            let overlay = definition.spec.remove(*key).map(|json| Overlay::parse(&json, has));
            let overlay = overlay.transpose()?.unwrap_or_default();
            let fixed = overlay.settings().find(|setting| setting.is_fixed).map(|setting| setting.key);
            if let Some(name) = fixed.or(overlay.own_annotation(self.catalog.annotation_prefixes())) {
                return Err(ObjectError::Invalid(format!("{key}: only the gateway sets {name}")));
            }
            overlays.push(overlay);
        }
        Ok(overlays)
    }

    /// Makes the native settings those of the spec and the overlays. Returns the keys that differed.
    async fn reconcile(
        &self,
        viewer: &Viewer,
        entry: &Entry,
        overlays: &[Overlay],
        is_dry_run: bool,
    ) -> Result<Vec<String>, ObjectError> {
        let mut changed = Vec::new();
        for (index, (implied, overlay)) in entry.implied.iter().zip(overlays).enumerate() {
            let stored = &entry.object.stored[index];
            let key = OVERLAY_KEYS[index];
            let Some(row) = NativeRow::read(viewer, stored).await? else { continue };
            let mut settings = implied.clone();
            let mut annotations = row.annotations.clone();
            overlay.apply_to(&mut settings, &mut annotations, self.catalog.annotation_prefixes());
            let mut names: Vec<_> =
                row.overlay_on(settings.clone(), &[]).settings().map(|one| one.key).collect();
            names.extend((annotations != row.annotations).then_some("annotations"));
            changed.extend(names.iter().map(|name| format!("{key}.{name}")));
            if !names.is_empty() && !is_dry_run {
                NativeRow { settings, annotations, ..row }.write(viewer, stored).await?;
            }
        }
        Ok(changed)
    }
}

/// Whether the definition says that it is stored under another spelling than the object which its name finds.
fn is_namesake(found: &Entry, definition: &Definition) -> bool {
    let rows = found.object.stored.first().zip(definition.stored.first());
    rows.is_some_and(|(found, meant)| {
        found.name() != meant.name() && found.name().to_lowercase() == meant.name()
    })
}

impl NativeRow {
    async fn read(viewer: &Viewer, stored: &Stored) -> Result<Option<Self>, ObjectError> {
        let new =
            |settings, annotations, version| Self { settings, annotations, version, of_policies: Vec::new() };
        // Who manages a topic defines its subscriptions and their dead letters, without a rule for them.
        let admin = viewer.own_client().admin();
        let admin = admin.extended();
        Ok(match stored {
            Stored::Queue(name) => unless_missing(admin.queue_info(name).await)?.map(|info| {
                let queue = info.queue();
                let mut row =
                    new(SettingValues::of(&queue.settings()), queue.annotations.clone(), queue.version);
                for policy in queue.policies() {
                    row.of_policies
                        .extend(SettingValues::of(&policy.settings()).iter().map(|(one, _)| one.key));
                }
                row
            }),
            Stored::Topic(name) => unless_missing(admin.topic_info(name).await)?.map(|info| {
                let topic = info.topic();
                new(SettingValues::of(&topic.settings()), topic.base.annotations, topic.base.version)
            }),
            Stored::Subscription(name) => {
                let (topic, own) = name.rsplit_once('/').unwrap_or_default();
                let found = unless_missing(admin.subscription(topic, own).await)?;
                found.map(|one| {
                    new(SettingValues::of(&one.settings()), one.base.annotations, one.base.version)
                })
            }
        })
    }

    async fn write(self, viewer: &Viewer, stored: &Stored) -> Result<(), ObjectError> {
        let admin = viewer.client.admin();
        let admin = admin.extended();
        let annotations = Some(self.annotations);
        let version = Some(self.version);
        match stored {
            Stored::Queue(name) => {
                drop(admin.update_queue(name, self.settings.to(), annotations, version).await?)
            }
            Stored::Topic(name) => {
                drop(admin.update_topic(name, self.settings.to(), annotations, version).await?)
            }
            Stored::Subscription(name) => {
                let (topic, own) = name.rsplit_once('/').unwrap_or_default();
                admin.update_subscription(topic, own, self.settings.to(), annotations, version).await?;
            }
        }
        Ok(())
    }

    fn overlay_on(&self, mut implied: SettingValues, own_prefixes: &[&str]) -> Overlay {
        for key in &self.of_policies {
            implied.set(key, self.settings.get(key).cloned());
        }
        Overlay::between(&implied, &self.settings, &self.annotations, own_prefixes)
    }
}
