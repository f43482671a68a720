//! Reduces the native part of an export to what users created and `apply` can recreate.

use std::collections::{BTreeMap, BTreeSet};

use phalanx_levels::added_settings;

use super::some_of;
use crate::gateway_data::{Ownership, is_internal};
use crate::resources::{DeclaredQueue, DeclaredTopic, Observed, Resource, ResourceFile, TEMPORARY_PREFIX};

type Names = BTreeSet<String>;

/// Removes from `file` what should not be exported, and returns notes on the omissions that users might miss.
/// `defined` has the native names that applying the objects creates. `apply` calls this too, so that it keeps
/// what an export omits.
pub fn trim(
    file: &mut ResourceFile,
    mut observed: Observed,
    defined: &Names,
    colocations: &[Vec<String>],
) -> Vec<String> {
    let mut dropped = defined.clone();
    let mut internal = Names::new();
    let mut needed = Names::new();
    let mut parts = Vec::new();
    for resource in file.resources() {
        let name = resource.name();
        let was_updated = observed.versions.get(&(resource.kind(), name.clone())) > Some(&1);
        match Ownership::of(&resource) {
            _ if resource.stored().is_some() && defined.contains(&name) => {}
            // Users may tune an internal resource that has no reserved name, so export it if it was updated.
            Ownership::Internal if was_updated && !is_internal(&name) => {}
            Ownership::Internal => drop(internal.insert(name)),
            Ownership::Transient => observed.temporary.push(name),
            Ownership::Part(protocol) if file.covers.contains(protocol) => parts.push(name),
            Ownership::Native | Ownership::Defined(_) | Ownership::Part(_) => {
                needed.extend(resource.references().into_iter().map(str::to_owned))
            }
        }
    }
    dropped.extend(observed.temporary.iter().chain(&parts).cloned());
    let is_exported = |name: &String| !dropped.contains(name) && !internal.contains(name);
    let neighbours = colocations.iter().filter(|names| names.iter().any(is_exported)).flatten();
    needed.extend(neighbours.filter(|name| !is_internal(name)).cloned());
    // Gateways create their internal resources on demand, which is too late for resources that refer to them.
    // So those that are needed stay in the export.
    dropped.extend(internal.difference(&needed).cloned());
    remove(file, &dropped, defined);

    let exported: Names =
        file.resources().iter().filter(|one| one.stored().is_some()).map(Resource::name).collect();
    colocate(file, colocations, &exported, defined);
    let is_lost = |name: &str| !exported.contains(name) && !defined.contains(name);
    let mut left_out = remove_orphans(file, &observed, &is_lost);
    left_out.extend(unset_lost_targets(file, &is_lost));
    left_out.extend(unrouted_dead_letters(file));
    left_out.extend(some_of(parts).map(|names| format!("parts that no definition makes: {names}")));
    observed.temporary.retain(|name| !name.starts_with(TEMPORARY_PREFIX) && !defined.contains(name));
    left_out.extend(
        some_of(observed.temporary).map(|names| format!("what is temporary or has an owner: {names}")),
    );
    left_out
}

/// A gateway can route the dead letters of a queue that it did not create, by a record that no file has. The
/// target stays in the file, so that a copy keeps its dead letters instead of dropping them.
fn unrouted_dead_letters(file: &ResourceFile) -> Option<String> {
    let is_unrouted = |one: &Resource| {
        one.dead_letter().is_some_and(is_internal) && Ownership::of(one) == Ownership::Native
    };
    // Only a gateway's policy adds reasons, and that routes the copy too.
    let follows_policy = |one: &Resource| {
        let list = one.annotations().and_then(|mut all| all.remove(added_settings::ANNOTATION));
        list.is_some_and(|list| added_settings::keys(&list).any(|key| key == "dead_letter_on"))
    };
    let unrouted = file.resources().into_iter().filter(|one| is_unrouted(one) && !follows_policy(one));
    let names = some_of(unrouted.map(|one| one.name()).collect())?;
    Some(format!(
        "where a gateway routes the dead letters of {names} (they wait until a client says it again)"
    ))
}

fn remove(file: &mut ResourceFile, dropped: &Names, defined: &Names) {
    file.queues.retain(|queue| !dropped.contains(&queue.name));
    file.standalone.retain(|one| !dropped.contains(&format!("/{}", one.subscription.name)));
    for mut topic in std::mem::take(&mut file.topics) {
        let stays = |name: &str| !dropped.contains(&format!("{}/{name}", topic.name));
        topic.subscriptions.retain(|one| stays(&one.name));
        topic.bindings.retain(|one| stays(&one.name));
        if !dropped.contains(&topic.name) {
            file.topics.push(topic);
        } else if defined.contains(&topic.name) && topic.subscriptions.len() + topic.bindings.len() > 0 {
            let DeclaredTopic { name, subscriptions, bindings, .. } = topic;
            file.topics.push(DeclaredTopic {
                name,
                subscriptions,
                bindings,
                is_external: true,
                ..DeclaredTopic::default()
            });
        }
    }
}

/// Sets `colocate_with`. A gateway chooses the shard of its object, so the other resources follow that one.
fn colocate(file: &mut ResourceFile, colocations: &[Vec<String>], exported: &Names, defined: &Names) {
    let topics: Names = file.topics.iter().map(|topic| topic.name.clone()).collect();
    let mut neighbours = BTreeMap::new();
    for names in colocations {
        let first_in = |set: &Names| names.iter().find(|name| set.contains(*name));
        if let Some(first) = first_in(defined).or_else(|| first_in(&topics)).or_else(|| first_in(exported)) {
            let others = names.iter().filter(|name| *name != first && exported.contains(*name));
            neighbours.extend(others.map(|name| (name, first.clone())));
        }
    }
    file.queues.iter_mut().for_each(|queue| queue.colocate_with = neighbours.get(&queue.name).cloned());
    file.topics.iter_mut().for_each(|topic| topic.colocate_with = neighbours.get(&topic.name).cloned());
}

fn remove_orphans(
    file: &mut ResourceFile,
    observed: &Observed,
    is_lost: &dyn Fn(&str) -> bool,
) -> Vec<String> {
    let mut left_out = Vec::new();
    for topic in &mut file.topics {
        topic.bindings.retain(|one| {
            let name = format!("{}/{}", topic.name, one.name);
            let is_orphan = observed.deleted_targets.contains(&name) || is_lost(&one.to);
            left_out.extend(
                is_orphan.then(|| format!("binding {name}, whose target was deleted or is temporary")),
            );
            !is_orphan
        });
    }
    for one in file.standalone.extract_if(.., |one| one.source.topic.is_empty()) {
        left_out.push(format!("subscription /{}, whose topic was deleted", one.subscription.name));
    }
    for one in file.schedules.extract_if(.., |one| is_lost(&one.queue)) {
        left_out.push(format!("schedule {}/{}, whose queue is temporary", one.queue, one.name));
    }
    left_out
}

fn unset_lost_targets(file: &mut ResourceFile, is_lost: &dyn Fn(&str) -> bool) -> Vec<String> {
    let mut left_out = Vec::new();
    let mut note = |name: &str, target: &str| {
        left_out.push(format!("dead letters of {name} to {target}, which is missing or temporary"))
    };
    for policy in &mut file.policies {
        if let Some(target) = policy.take_dead_letter_if(is_lost) {
            note(&format!("policy {}", policy.name), &target);
        }
    }
    file.policies.retain(|policy| policy.settings.iter().next().is_some());
    let mut unset = |prefix: &str, declared: &mut DeclaredQueue| {
        if let Some(target) = declared.dead_letter().filter(|target| is_lost(target)) {
            note(&format!("{prefix}{}", declared.name), target);
            declared.unset_dead_letter();
        }
    };
    file.queues.iter_mut().for_each(|queue| unset("", queue));
    file.standalone.iter_mut().for_each(|one| unset("/", &mut one.subscription));
    for topic in &mut file.topics {
        topic.subscriptions.iter_mut().for_each(|one| unset(&format!("{}/", topic.name), one));
    }
    left_out
}
