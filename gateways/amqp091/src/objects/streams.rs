//! What `export` and `apply` do differently for a stream, whose native object is a topic.

use phalanx_client::{Annotations, Extended, Topic};
use phalanx_gateway::catalog_objects::{OVERLAY_KEY, Overlay, SettingValues};
use phalanx_gateway::objects::{Definition, ObjectError, Stored};
use serde_json::{Value, json};

use super::{QUEUE, Result, spec};
use crate::topology::{ANNOTATION, DeclaredQueue, Session};

pub(super) fn definition(stream: &Extended<Topic>, declared: &DeclaredQueue) -> Definition {
    let mut annotations = stream.annotations.clone();
    annotations.remove(ANNOTATION);
    let members = json!({
        "type": declared.type_name(),
        "durable": declared.durable,
        "arguments": declared.arguments,
        OVERLAY_KEY: difference(&implied(declared), stream, &annotations),
    });
    spec::write(QUEUE, &stream.name, members).with_stored(Stored::Topic(stream.name.clone()))
}

/// Gives a stream the native settings and annotations of a file. Returns the keys that differed.
pub(super) async fn apply_overlay(
    session: &Session,
    name: &str,
    overlay: &Overlay,
    is_dry_run: bool,
) -> Result<Vec<String>> {
    let stream = session.client().admin().extended().topic_info(name).await?.topic();
    let replaced = || ObjectError::Conflict("another protocol has just created the topic".to_owned());
    let mut settings = implied(&DeclaredQueue::of_stream(&stream).ok_or_else(replaced)?);
    let mut annotations = stream.annotations.clone();
    let own = annotations.remove_entry(ANNOTATION);
    overlay.apply_to(&mut settings, &mut annotations, &[]);
    annotations.extend(own);
    let differing = difference(&settings, &stream, &Annotations::new()).unwrap_or_default();
    let mut keys: Vec<_> = differing.as_object().into_iter().flatten().map(|(key, _)| key.as_str()).collect();
    keys.extend((annotations != stream.annotations).then_some("annotations"));
    if !keys.is_empty() {
        let admin = session.client_for_settings(name)?.admin();
        if !is_dry_run {
            admin
                .extended()
                .update_topic(name, settings.to(), Some(annotations), Some(stream.version))
                .await?;
        }
    }
    Ok(keys.into_iter().map(|key| format!("{OVERLAY_KEY}.{key}")).collect())
}

/// The settings as the cluster would report them if only the gateway had set any.
pub(super) fn implied(declared: &DeclaredQueue) -> SettingValues {
    SettingValues::of(&Extended::from(declared.stream_settings()))
}

fn difference(
    expected: &SettingValues,
    stream: &Extended<Topic>,
    annotations: &Annotations,
) -> Option<Value> {
    Overlay::between(expected, &SettingValues::of(&stream.settings()), annotations, &[]).to_json()
}
