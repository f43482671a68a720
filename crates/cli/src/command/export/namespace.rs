//! Gathers the definitions of one namespace from the cluster and from all gateways.

use std::collections::{BTreeMap, BTreeSet};

use phalanx_client::{Client, Error};
use phalanx_gateway::objects::{ObjectError, Objects};
use phalanx_host::PROTOCOLS;

use super::{native, secrets, some_of};
use crate::gateway_data::{Ownership, is_internal};
use crate::resources::{
    AppliedSettings, DeclaredObject, DeclaredPolicy, DeclaredSchedule, POLICY, Resource, ResourceFile,
    ResourceKind, SCHEDULE,
};
use crate::terminal::output::Failure;

#[derive(Default)]
pub(super) struct NamespaceExport {
    pub(super) file: ResourceFile,
    /// What a file cannot express, or the caller may not see.
    pub(super) left_out: Vec<String>,
    /// What belongs in the file, and could not be read.
    pub(super) gaps: Vec<String>,
}

impl NamespaceExport {
    pub(super) async fn read(client: &Client, with_secrets: bool) -> Result<Self, Failure> {
        let admin = client.admin();
        let mut export = Self::default();
        let policies = match DeclaredPolicy::read_all(&admin).await {
            Err(error @ Error::Denied { .. }) => {
                export.left_out.push(format!("policies, and whatever else you may not see: {error}"));
                None
            }
            policies => Some(policies?),
        };
        let covers = policies.iter().map(|_| POLICY.to_owned()).collect();
        let (file, observed) = ResourceFile::of(client, policies.unwrap_or_default()).await?;
        export.file = ResourceFile { covers, ..file };
        match DeclaredSchedule::read_all(&admin).await {
            Ok(schedules) => {
                export.file.schedules = schedules;
                export.file.covers.insert(SCHEDULE.to_owned());
            }
            Err(ObjectError::Denied(why)) => export.left_out.push(format!("schedules: {why}")),
            Err(error) => export.gaps.push(format!("schedules: {error}")),
        }
        let mut masked = Vec::new();
        let defined = export.add_objects(client, with_secrets, &mut masked).await?;
        secrets::sort_masked(&mut export.file);
        let colocations = admin.colocations().await?;
        export.left_out.extend(native::trim(&mut export.file, observed, &defined, &colocations));
        for one in &mut export.file.standalone {
            if secrets::mask_native(one, with_secrets) {
                masked.push(one.subscription.name.clone());
            }
        }
        let advice = if with_secrets { "which only their managers may read" } else { "see --with-secrets" };
        export.left_out.extend(some_of(masked).map(|names| format!("the secrets of {names} ({advice})")));
        export.file.omit_implied_declarations();
        export.file.declare_level();
        Ok(export)
    }

    /// Adds the objects of all gateways, and returns the names of the native resources that they consist of.
    /// Adds the objects with a masked secret to `masked`.
    async fn add_objects(
        &mut self,
        client: &Client,
        with_secrets: bool,
        masked: &mut Vec<String>,
    ) -> Result<BTreeSet<String>, Failure> {
        let mut record_kinds: BTreeSet<String> = match client.records().list("", "").await {
            Err(Error::Denied { .. }) => BTreeSet::new(),
            Err(error) if error.is_unsupported() || error.needs_feature_level() => BTreeSet::new(),
            records => records?.into_iter().map(|record| record.kind).collect(),
        };
        let resources = self.file.resources();
        let owners: BTreeSet<Ownership> = resources.iter().map(Ownership::of).collect();
        let objects = Objects::new(client.clone());
        let mut defined = BTreeSet::new();
        let mut taken_over = Vec::new();
        for protocol in PROTOCOLS.0 {
            let own_records =
                record_kinds.extract_if(.., |kind| protocol.record_kinds.contains(&kind.as_str()));
            let owned = [Ownership::Defined(protocol.name), Ownership::Part(protocol.name)];
            let is_in_use = own_records.count() > 0 || owned.iter().any(|one| owners.contains(one));
            let lack = |why| format!("the objects of {}: {why}", protocol.system);
            match objects.export(protocol.name, client.namespace()).await {
                Ok(export) => {
                    self.file.covers.insert(protocol.name.to_owned());
                    self.left_out
                        .extend(export.left_out.iter().map(|what| format!("{}: {what}", protocol.name)));
                    let foreign = declared_by_others(&resources, protocol.name);
                    for mut definition in export.definitions {
                        let used: Vec<&Resource> = definition
                            .stored
                            .iter()
                            .filter_map(|one| foreign.get(one.name()).copied())
                            .collect();
                        // The gateway would create these with its own declaration.
                        if !used.is_empty() && used.iter().copied().all(needs_no_definition) {
                            continue;
                        }
                        taken_over.extend(used.into_iter().map(Resource::name));
                        if secrets::mask_definition(protocol.name, &mut definition, with_secrets) {
                            masked.push(definition.name.clone());
                        }
                        defined.extend(definition.stored.iter().map(|stored| stored.name().to_owned()));
                        let kinds = self.file.objects.entry(protocol.name).or_default();
                        let object = DeclaredObject { name: definition.name, spec: definition.spec };
                        kinds.entry(definition.kind).or_default().push(object);
                    }
                }
                // While a node is down, a gateway that is turned off cannot be told from one that is
                // unavailable.
                Err(ObjectError::NotServed(_) | ObjectError::Unavailable(_)) if !is_in_use => {}
                Err(error @ ObjectError::Denied(_)) if !is_in_use => self.left_out.push(lack(error)),
                Err(error) => self.gaps.push(lack(error)),
            }
        }
        self.left_out.extend(
            some_of(taken_over)
                .map(|names| format!("the declaration of {names}, which a gateway will create")),
        );
        record_kinds.remove(AppliedSettings::RECORD_KIND);
        let of_programs = some_of(record_kinds.into_iter().filter(|kind| !is_internal(kind)).collect());
        self.left_out.extend(of_programs.map(|kinds| format!("the records of programs: {kinds}")));
        Ok(defined)
    }
}

/// The resources that were declared as native, or by another gateway than `gateway`, by name.
fn declared_by_others<'a>(resources: &'a [Resource], gateway: &str) -> BTreeMap<String, &'a Resource> {
    let is_foreign = |one: &&Resource| {
        one.declaration().is_some_and(|declared| !declared.is_recognised && declared.gateway != gateway)
    };
    resources.iter().filter(is_foreign).map(|one| (one.name(), one)).collect()
}

/// Whether a native entry describes all of a resource that a gateway also has a definition for.
fn needs_no_definition(resource: &Resource) -> bool {
    match Ownership::of(resource) {
        Ownership::Native => true,
        // The routes of dead letters and the relays of subscriptions are records, which only a gateway writes.
        // Without them, the copy's messages would wait forever.
        Ownership::Defined(_) => {
            resource.kind() != ResourceKind::Subscription && !resource.dead_letter().is_some_and(is_internal)
        }
        Ownership::Part(_) | Ownership::Internal | Ownership::Transient => false,
    }
}
