//! Keeps the settings that a client of a gateway has added to a native queue. The file's author need not know
//! of them, and without them the client would reject messages into nothing, or wait for them to expire.

use std::collections::{BTreeMap, BTreeSet};

use phalanx_formats::escape::escape_line;
use phalanx_levels::added_settings::{ANNOTATION, keys};

use crate::annotations::DeclaredAnnotations;
use crate::command::export;
use crate::gateway_data::is_internal;
use crate::resources::{DEAD_LETTER, DeclaredQueue, KeptSetting, ResourceFile, ResourceKind};
use crate::terminal::output::note;

const DEAD_LETTER_ON: &str = "dead_letter_on";

/// Copies from `current` the added settings that `file` does not name, and returns them.
pub(super) fn keep_added(
    file: &mut ResourceFile,
    current: &ResourceFile,
    of_gateways: &BTreeSet<String>,
) -> Vec<KeptSetting> {
    let current: BTreeMap<_, _> = current.queues.iter().map(|queue| (&queue.name, queue)).collect();
    let mut kept = Vec::new();
    let mut all = Vec::new();
    for wanted in file.queues.iter_mut().filter(|wanted| !of_gateways.contains(&wanted.name)) {
        let Some(queue) = current.get(&wanted.name) else { continue };
        let kept_keys = keep_settings(wanted, queue);
        if !kept_keys.is_empty() {
            kept.push(format!("{} ({})", wanted.name, kept_keys.join(", ")));
        }
        let (kind, name) = (ResourceKind::Queue.noun(), &wanted.name);
        all.extend(kept_keys.into_iter().map(|key| KeptSetting {
            kind: kind.to_owned(),
            name: name.clone(),
            key,
        }));
        keep_list(wanted, queue);
    }
    if let Some(names) = export::some_of(kept) {
        note(&format!(
            "kept, since a gateway has added them: settings of {} (`queue update` removes them)",
            escape_line(&names)
        ));
    }
    all
}

/// Returns the keys that it has copied.
fn keep_settings(wanted: &mut DeclaredQueue, queue: &DeclaredQueue) -> Vec<&'static str> {
    // An export lists the added settings of its time, so its author has removed one of those on purpose.
    let is_unknown = |key: &str| lists(queue, key) && !lists(wanted, key);
    let has_other_target = wanted.dead_letter().is_some_and(|target| Some(target) != queue.dead_letter());
    // Below feature level 11 there is no list.
    let is_routed = wanted.dead_letter().is_none() && queue.dead_letter().is_some_and(is_internal);
    let is_kept = |key: &str| match key {
        DEAD_LETTER | DEAD_LETTER_ON => !has_other_target && (is_routed || is_unknown(key)),
        _ => is_unknown(key),
    };
    let omitted = queue.settings.iter().filter(|(setting, _)| wanted.settings.get(setting.key).is_none());
    let kept: Vec<_> = omitted.map(|(setting, _)| setting.key).filter(|key| is_kept(key)).collect();
    for key in &kept {
        wanted.settings.set(key, queue.settings.get(key).cloned());
    }
    kept
}

/// Sends the queue's own list back, so that the cluster makes exactly the change that the plan shows.
fn keep_list(wanted: &mut DeclaredQueue, queue: &DeclaredQueue) {
    match (&mut wanted.annotations, list(queue)) {
        (Some(DeclaredAnnotations(all)), Some(list)) => _ = all.insert(ANNOTATION.to_owned(), list.clone()),
        (Some(DeclaredAnnotations(all)), None) => _ = all.remove(ANNOTATION),
        (None, Some(_)) => wanted.annotations.clone_from(&queue.annotations),
        (None, None) => {}
    }
}

fn list(queue: &DeclaredQueue) -> Option<&bytes::Bytes> {
    queue.annotations.as_ref()?.0.get(ANNOTATION)
}

fn lists(queue: &DeclaredQueue, key: &str) -> bool {
    list(queue).is_some_and(|list| keys(list).any(|listed| listed == key))
}
