//! The plan of `apply` for one namespace: the steps for native resources, and those for gateway objects.

use std::collections::{BTreeMap, BTreeSet};

use futures::stream::{self, StreamExt as _};
use phalanx_client::{Client, Trait};
use phalanx_formats::escape::escape_line;
use phalanx_formats::format::listed;
use phalanx_gateway::Protocol;
use phalanx_gateway::objects::{Change, Definition, ObjectError, ObjectId, Objects, Section};
use phalanx_host::PROTOCOLS;

use super::added_settings::keep_added;
use super::memory;
use super::object_steps::{CONCURRENT_REQUESTS_MAX, ObjectStep};
use super::widened_filters::keep_widened;
use crate::command::export;
use crate::gateway_data::Ownership;
use crate::object_kinds::{self, title};
use crate::resources::{
    AppliedSettings, DeclaredPolicy, DeclaredSchedule, KNOWN_LEVEL, KeptSetting, Observed, POLICY, Plan,
    Resource, ResourceChange, ResourceFile, SCHEDULE, plan,
};
use crate::terminal::output::{Failure, Outcome, note};

pub(super) struct NamespacePlan {
    pub(super) client: Client,
    /// The native plan. Its counts and lists of names include the gateway objects.
    pub(super) native: Plan,
    pub(super) objects: Vec<ObjectStep>,
    /// Errors that the steps would run into.
    pub(super) refusals: Vec<String>,
    /// The queues and topics that exist, or that native steps create.
    pub(super) known: BTreeSet<String>,
    /// The native resources that exist, except for bindings whose target was deleted.
    pub(super) existing: Vec<Resource>,
    /// Whether the file is an export.
    pub(super) is_export: bool,
    /// The native names whose steps run after all others, because of [their spellings](super::spellings).
    pub(super) postponed: BTreeSet<String>,
    /// The settings that stay although the file omits them.
    pub(super) kept: Vec<KeptSetting>,
    /// What the cluster is to remember of the file. `None`: nothing new, or it says which settings it knows.
    pub(super) declared_settings: Option<AppliedSettings>,
}

/// The native steps, by when they run.
pub(super) struct Stages {
    pub(super) early: Vec<ResourceChange>,
    /// Steps that depend on something which a gateway or another namespace may create.
    pub(super) late: Vec<ResourceChange>,
    pub(super) pruned: Vec<ResourceChange>,
}

impl NamespacePlan {
    pub(super) async fn of(client: Client, file: &ResourceFile, prune: bool) -> Result<Self, Failure> {
        let admin = client.admin();
        let policies =
            if file.covers.contains(POLICY) { DeclaredPolicy::read_all(&admin).await? } else { Vec::new() };
        let (mut current, mut observed) = ResourceFile::of(&client, policies).await?;
        if file.covers.contains(SCHEDULE) {
            current.schedules = DeclaredSchedule::read_all(&admin).await.map_err(object_kinds::failure)?;
        }
        let mut existing = current.resources();
        let owned = existing.iter().filter(|one| Ownership::of(one) != Ownership::Native);
        observed.of_gateways = owned.map(Resource::name).collect();
        observed.of_gateways.extend(existing.iter().flat_map(route_names));
        let mut defined = Vec::new();
        for protocol in PROTOCOLS.0 {
            defined.push((protocol, current_definitions(&client, protocol, file, prune).await?));
        }
        let stored = defined.iter().flat_map(|(_, definitions)| definitions).flat_map(|one| &one.stored);
        let mut of_objects: BTreeSet<_> = stored.map(|stored| stored.name().to_owned()).collect();
        let (applied, declared_settings) = recall(&client, file, &existing).await?;
        let (file, kept) = completed(file, &current, &mut observed, &of_objects, &defined, &applied);
        let file = &file;
        for (protocol, _) in &defined {
            of_objects.extend(adoptable_names(protocol, file));
        }
        observed.of_gateways.extend(of_objects.iter().cloned());
        let mut native = plan(file, &current, &observed, prune).map_err(Failure::new)?;
        if let Some(names) = export::some_of(native.declared_otherwise.clone()) {
            note(&format!("kept, since it is fixed at creation: the declaration of {}", escape_line(&names)));
        }
        // An empty file prunes nothing at all, and fails with a single line.
        if prune && file.spares_stored && !file.is_empty() {
            note("native queues and topics are not pruned: the file has no section queue or topic");
        }
        // These resources are counted with the objects that they belong to.
        native.of_gateways.retain(|name| !of_objects.contains(name));

        let declared = file.resources();
        let mut named = stored_names(&declared);
        let known =
            stored_names(&existing).into_iter().chain(named.clone()).chain(observed.temporary).collect();
        named.extend(file.topics.iter().map(|topic| topic.name.clone()));
        existing.retain(|one| !observed.deleted_targets.contains(&one.name()));
        let mut plan = Self {
            client,
            native,
            objects: Vec::new(),
            refusals: Vec::new(),
            known,
            existing,
            is_export: file.is_export,
            postponed: BTreeSet::new(),
            kept,
            declared_settings,
        };
        for (protocol, definitions) in defined {
            let mut others = plan.add_declared(protocol, file, definitions, prune).await?;
            // Older files name an object by its queues and topics.
            others.retain(|other| other.stored.iter().all(|stored| !named.contains(stored.name())));
            plan.add_unnamed(protocol, file, others, prune);
        }
        plan.waive_outdated_versions();
        Ok(plan)
    }

    /// Drops version checks that this plan itself would break. The catalog gives a queue a new version when
    /// its target is created or its policy changes. The queue's update would mistake that for a concurrent
    /// change, and abort the run halfway.
    fn waive_outdated_versions(&mut self) {
        let moves_target = |step: &&ResourceChange| match step {
            ResourceChange::Create(_) => true,
            ResourceChange::Update { differences, .. } => {
                differences.iter().any(|one| one.setting == "refuses_forwarded")
            }
            ResourceChange::Delete(_) => false,
        };
        let steps = &self.native.steps;
        let targets: BTreeSet<String> =
            steps.iter().filter(moves_target).map(|step| step.resource().name()).collect();
        let may_move =
            |name: &str| targets.contains(name) || (!self.objects.is_empty() && !self.known.contains(name));
        let sources = self
            .existing
            .iter()
            .filter(|one| one.forward_target().into_iter().chain(one.dead_letter()).any(may_move));
        let mut outdated: BTreeSet<String> = sources.map(Resource::name).collect();
        if steps.iter().any(|step| matches!(step.resource(), Resource::Policy(_))) {
            outdated.extend(self.stages().late.iter().map(|step| step.resource().name()));
        }
        for step in &mut self.native.steps {
            if let ResourceChange::Update { wanted, if_version, .. } = step
                && outdated.contains(&wanted.name())
            {
                *if_version = None;
            }
        }
    }

    pub(super) fn deletion_count(&self) -> usize {
        self.native.steps.iter().filter(|step| step.is_deletion()).count()
            + self.objects.iter().filter(|step| step.is_deletion()).count()
    }

    pub(super) fn stages(&self) -> Stages {
        let mut steps = self.native.steps.clone();
        let pruned =
            steps.split_off(steps.iter().rposition(|step| !step.is_deletion()).map_or(0, |last| last + 1));
        let mut dependents = BTreeMap::<&str, Vec<String>>::new();
        let mut pending = Vec::new();
        for resource in steps.iter().map(ResourceChange::resource) {
            let references = resource.references();
            let is_foreign =
                matches!(resource, Resource::Standalone(source, _) if !source.namespace.is_empty());
            if is_foreign || references.iter().any(|name| !self.known.contains(*name)) {
                pending.push(resource.name());
            }
            references.into_iter().for_each(|name| dependents.entry(name).or_default().push(resource.name()));
        }
        let mut late_names = BTreeSet::new();
        while let Some(name) = pending.pop() {
            pending.extend(dependents.remove(name.as_str()).unwrap_or_default());
            late_names.insert(name);
        }
        let (late, early) = steps.into_iter().partition(|step| late_names.contains(&step.resource().name()));
        Stages { early, late, pruned }
    }

    /// Plans the declared objects with a dry run on their gateway. Returns the definitions in `current` that
    /// the file does not declare.
    async fn add_declared(
        &mut self,
        protocol: &Protocol,
        file: &ResourceFile,
        mut current: Vec<Definition>,
        prune: bool,
    ) -> Result<Vec<Definition>, Failure> {
        let specs: BTreeMap<_, _> = current.iter().map(|one| (self.id(protocol, one), &one.spec)).collect();
        let mut declared = BTreeSet::new();
        let mut differing = Vec::new();
        for definition in file.definitions(protocol) {
            let id = self.id(protocol, &definition);
            if !declared.insert(id.clone()) {
                return Err(Failure::new(format!("{} is declared twice", title(&id))));
            } else if specs.get(&id) == Some(&&definition.spec) {
                self.native.unchanged += 1;
            } else {
                differing.push((id, definition));
            }
        }
        let objects = &Objects::new(self.client.clone());
        let dry_runs = differing.into_iter().map(|(id, definition)| async move {
            (objects.apply(&id.protocol, &id.namespace, &definition, true).await, id, definition)
        });
        let mut responses = stream::iter(dry_runs).buffered(CONCURRENT_REQUESTS_MAX);
        let mut aliased_kinds = BTreeSet::new();
        while let Some((response, id, definition)) = responses.next().await {
            if matches!(response, Ok(Change::Unchanged | Change::Updated(_))) && !specs.contains_key(&id) {
                aliased_kinds.insert(id.kind.clone());
            }
            self.add_dry_run_result(id, definition, response)?;
        }
        current.retain(|one| !declared.contains(&self.id(protocol, one)));
        // The gateway knows a declared object under another name, for example in another case. It could be
        // any object of that kind, so none is safe to prune.
        for other in current.extract_if(.., |other| aliased_kinds.contains(&other.kind)) {
            let other = title(&self.id(protocol, &other));
            if prune {
                note(&format!("not pruned: {other}: name all of its kind as `export` does"));
            }
            self.native.of_gateways.push(other);
        }
        Ok(current)
    }

    fn add_dry_run_result(
        &mut self,
        id: ObjectId,
        definition: Definition,
        response: Result<Change, ObjectError>,
    ) -> Outcome {
        match response {
            Ok(Change::Unchanged) => self.native.unchanged += 1,
            Ok(change) => self.objects.push(ObjectStep { id, definition, change, footprint: None }),
            Err(ObjectError::NotServed(why) | ObjectError::Unavailable(why)) => {
                return Err(Failure::new(format!("{}: {why} (nothing was changed)", title(&id))));
            }
            Err(refusal) => self.refusals.push(format!("{}: {refusal}", title(&id))),
        }
        Ok(())
    }

    fn add_unnamed(
        &mut self,
        protocol: &Protocol,
        file: &ResourceFile,
        others: Vec<Definition>,
        prune: bool,
    ) {
        for definition in others.into_iter().rev() {
            let id = self.id(protocol, &definition);
            if !file.covers_kind(protocol.name, &id.kind) {
                self.native.of_gateways.push(title(&id));
            } else if prune {
                self.objects.push(ObjectStep { id, definition, change: Change::Deleted, footprint: None });
            } else {
                self.native.unnamed.push(title(&id));
            }
        }
    }

    fn id(&self, protocol: &Protocol, definition: &Definition) -> ObjectId {
        ObjectId::new(protocol.name, &definition.kind, self.client.namespace(), &definition.name)
    }
}

/// The settings that earlier files have set, and [`NamespacePlan::declared_settings`].
async fn recall(
    client: &Client,
    file: &ResourceFile,
    existing: &[Resource],
) -> Result<(AppliedSettings, Option<AppliedSettings>), Failure> {
    if !file.is_level_inferred {
        return Ok(Default::default());
    }
    let (applied, _) = memory::read(client).await?;
    let mut declared = AppliedSettings::of(file);
    // A caller with narrow rights may neither write the record nor see all queues, so it must not tidy up.
    if applied.agrees_with(&declared) {
        return Ok((applied, None));
    }
    declared.forget_deleted(&applied, existing);
    Ok((applied, Some(declared)))
}

/// Returns `file` completed with the settings and secrets that it cannot contain, and the settings that are
/// kept. Also fills in [`Observed::unexported`]. `defined` has the native names that gateway objects consist
/// of.
fn completed(
    file: &ResourceFile,
    current: &ResourceFile,
    observed: &mut Observed,
    defined: &BTreeSet<String>,
    objects: &[(&Protocol, Vec<Definition>)],
    applied: &AppliedSettings,
) -> (ResourceFile, Vec<KeptSetting>) {
    let mut exported = ResourceFile { covers: file.covers.clone(), ..current.clone() };
    export::trim(&mut exported, observed.clone(), defined, &[]);
    observed.unexported = current.resources().iter().map(|one| (one.kind(), one.name())).collect();
    for one in exported.resources() {
        observed.unexported.remove(&(one.kind(), one.name()));
    }
    let mut file = file.clone();
    export::unmask_native(&mut file, current);
    let mut kept = keep_added(&mut file, current, &observed.of_gateways);
    kept.extend(keep_widened(&mut file, current));
    let mut unknown = file.keep_unknown(current.clone(), exported, &observed.of_gateways, applied);
    for (protocol, definitions) in objects {
        export::unmask_objects(&mut file, protocol.name, definitions);
        unknown.extend(file.keep_unknown_overlays(protocol.name, definitions, applied));
    }
    if let Some(level) = unknown.iter().map(|(_, level)| level).max() {
        let keys = listed(unknown.iter().map(|(one, _)| one.key).collect::<BTreeSet<_>>());
        note(&format!("kept, since the file may be older: {keys} (`{KNOWN_LEVEL} = {level}` resets them)"));
    }
    kept.extend(unknown.into_iter().map(|(one, _)| one));
    (file, kept)
}

fn stored_names(resources: &[Resource]) -> BTreeSet<String> {
    resources.iter().filter(|one| one.stored().is_some()).map(Resource::name).collect()
}

/// A gateway may take over the native queue or topic that has the name of a declared one.
fn adoptable_names(protocol: &Protocol, file: &ResourceFile) -> Vec<String> {
    let holds_messages = |kind| {
        protocol.kind(kind).is_some_and(|kind| matches!(kind.section, Section::Queues | Section::Topics))
    };
    let kinds = file.objects.get(protocol.name).into_iter().flatten();
    kinds
        .filter(|(kind, _)| holds_messages(kind))
        .flat_map(|(_, objects)| objects)
        .map(|one| one.name.clone())
        .collect()
}

/// The current definitions of a protocol. Pruning queries even the gateways that the file does not cover, so
/// that it can spare their resources.
async fn current_definitions(
    client: &Client,
    protocol: &Protocol,
    file: &ResourceFile,
    prune: bool,
) -> Result<Vec<Definition>, Failure> {
    let is_covered = protocol.kinds.iter().any(|kind| file.covers_kind(protocol.name, kind.name));
    if !is_covered && !prune {
        return Ok(Vec::new());
    }
    match Objects::new(client.clone()).export(protocol.name, client.namespace()).await {
        Ok(export) => Ok(export.definitions),
        Err(ObjectError::NotServed(_)) => Ok(Vec::new()),
        Err(_) if !(is_covered && prune) => Ok(Vec::new()),
        Err(error) => Err(Failure::new(format!("the objects of {}: {error}", protocol.system))),
    }
}

/// The names of a route that a gateway has made unasked, and of its topic. A file does not know of them, and
/// pruning them would delete the dead letters of queues that it keeps.
fn route_names(resource: &Resource) -> Vec<String> {
    match resource {
        _ if !resource.declaration().is_some_and(|one| one.traits.has(Trait::AwaitsTarget)) => Vec::new(),
        Resource::Subscription(topic, _) => vec![resource.name(), topic.clone()],
        _ => vec![resource.name()],
    }
}
