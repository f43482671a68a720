//! Keeps the conditions of a subscription that its gateway has widened to a second spelling of its topic
//! string (ADR 0102). An export from before has the narrow ones, with which it would miss the messages of its
//! address.

use std::collections::BTreeMap;

use phalanx_formats::escape::escape_line;
use phalanx_formats::settings::Value;
use phalanx_server::api::recognition::{TOPIC_TREE_NAME, WIDENED_FILTER_MARK};

use crate::command::export;
use crate::resources::{DeclaredStandalone, KeptSetting, ResourceFile, ResourceKind};
use crate::terminal::output::note;

const PATTERN: &str = "pattern";
const FILTER: &str = "filter";

/// Copies from `current` the widened conditions that `file` would narrow, and returns them.
pub(super) fn keep_widened(file: &mut ResourceFile, current: &ResourceFile) -> Vec<KeptSetting> {
    let widened = current.standalone.iter().filter(|one| is_widened(one));
    let widened: BTreeMap<_, _> = widened.map(|one| (&one.subscription.name, one)).collect();
    let mut names = Vec::new();
    for wanted in file.standalone.iter_mut().filter(|wanted| !is_widened(wanted)) {
        let Some(stored) = widened.get(&wanted.subscription.name) else { continue };
        for key in [PATTERN, FILTER] {
            wanted.subscription.settings.set(key, stored.subscription.settings.get(key).cloned());
        }
        // They name the spelling that the conditions are for.
        wanted.subscription.annotations.clone_from(&stored.subscription.annotations);
        names.push(format!("/{}", wanted.subscription.name));
    }
    if let Some(listed) = export::some_of(names.clone()) {
        note(&format!(
            "kept, since a gateway has widened them: pattern and filter of {} (export them again)",
            escape_line(&listed)
        ));
    }
    let kind = ResourceKind::Subscription.noun();
    let kept = |name: String| {
        [PATTERN, FILTER].map(|key| KeptSetting { kind: kind.to_owned(), name: name.clone(), key })
    };
    names.into_iter().flat_map(kept).collect()
}

fn is_widened(one: &DeclaredStandalone) -> bool {
    let filter = one.subscription.settings.get(FILTER);
    one.source.topic == TOPIC_TREE_NAME
        && matches!(filter, Some(Value::Text(filter)) if filter.contains(WIDENED_FILTER_MARK))
}
