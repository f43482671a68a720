//! Lists the settings that this gateway adds to the queue of another protocol, so that the creations and
//! updates of the queue's owner leave them alone. Pure.

use phalanx_client::{Annotations, Extended, Queue, QueueSettings};
use phalanx_gateway::catalog_objects::SettingValues;
use phalanx_levels::added_settings::{ANNOTATION, keys};

/// The annotations for an update that gives `queue` these settings.
pub(in crate::topology) fn listing_added(
    queue: &Extended<Queue>,
    settings: &Extended<QueueSettings>,
) -> Annotations {
    let before = SettingValues::of(&queue.settings());
    let mut listed: Vec<_> = added_keys(queue).collect();
    for (setting, value) in SettingValues::of(settings).iter() {
        if before.get(setting.key) != Some(value) && !listed.contains(&setting.key) {
            listed.push(setting.key);
        }
    }
    let mut annotations = queue.annotations.clone();
    if !listed.is_empty() {
        annotations.insert(ANNOTATION.to_owned(), listed.join(",").into());
    }
    annotations
}

/// Whether the queue has any other annotation than the list.
pub(in crate::topology) fn is_annotated(queue: &Queue) -> bool {
    queue.annotations.keys().any(|key| key != ANNOTATION)
}

fn added_keys(queue: &Queue) -> impl Iterator<Item = &str> {
    queue.annotations.get(ANNOTATION).into_iter().flat_map(|list| keys(list))
}
