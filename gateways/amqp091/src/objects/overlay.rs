//! The native settings and annotations that operators have given a declared queue.

use std::time::Duration;

use phalanx_client::{Annotations, Extended, Queue, QueueSettings, TopicSettings};
use phalanx_gateway::catalog_objects::{OVERLAY_KEY, Overlay, SettingValues};
use phalanx_gateway::objects::ObjectError;
use serde_json::Value;

use super::{Result, streams};
use crate::management::fields::Fields;
use crate::topology::{ANNOTATION, DeclaredQueue, Session};

/// `None`: all follows from the declaration and the policies.
pub(super) fn of(session: &Session, queue: &Extended<Queue>, declared: &DeclaredQueue) -> Option<Value> {
    let mut annotations = queue.annotations.clone();
    annotations.remove(ANNOTATION);
    difference(implied(session, queue, declared), queue, &annotations)
}

pub(super) fn read(fields: &Fields, is_stream: bool) -> Result<Overlay> {
    let Some(json) = fields.0.get(OVERLAY_KEY) else { return Ok(Overlay::default()) };
    if json["annotations"].get(ANNOTATION).is_some() {
        return Err(ObjectError::Invalid(format!("only the gateway sets the annotation {ANNOTATION}")));
    }
    if is_stream {
        return Overlay::parse(json, |setting| setting.is_of::<TopicSettings>() && !setting.is_fixed);
    }
    Overlay::parse(json, |setting| setting.is_of::<QueueSettings>() && !setting.is_fixed)
}

/// Returns the keys that differed.
pub(super) async fn apply(
    session: &Session,
    queue: &Extended<Queue>,
    overlay: &Overlay,
    is_dry_run: bool,
) -> Result<Vec<String>> {
    if DeclaredQueue::is_stream(queue) {
        return Box::pin(streams::apply_overlay(session, &queue.name, overlay, is_dry_run)).await;
    }
    let replaced = || ObjectError::Conflict("another protocol has just created the queue".to_owned());
    let mut settings = implied(session, queue, &DeclaredQueue::of(queue).ok_or_else(replaced)?);
    let mut annotations = queue.annotations.clone();
    let own = annotations.remove_entry(ANNOTATION);
    overlay.apply_to(&mut settings, &mut annotations, &[]);
    annotations.extend(own);
    let differing = difference(settings.clone(), queue, &Annotations::new()).unwrap_or_default();
    let mut keys: Vec<_> = differing.as_object().into_iter().flatten().map(|(key, _)| key.as_str()).collect();
    keys.extend((annotations != queue.annotations).then_some("annotations"));
    if !keys.is_empty() {
        let client = session.client_for_settings(&queue.name)?;
        if !is_dry_run {
            let version = Some(queue.version);
            client
                .admin()
                .extended()
                .update_queue(&queue.name, settings.to(), Some(annotations), version)
                .await?;
        }
    }
    Ok(keys.into_iter().map(|key| format!("{OVERLAY_KEY}.{key}")).collect())
}

/// The settings as the cluster would report them if only the gateway had set any.
pub(super) fn implied(session: &Session, queue: &Extended<Queue>, declared: &DeclaredQueue) -> SettingValues {
    let mut settings = session.queues().implied_settings(&queue.name, declared);
    // To the cluster, a time to live of 0 would be none.
    settings.ttl = settings.ttl.map(|ttl| ttl.max(Duration::from_millis(1)));
    // So the queue was created under a quota.
    let can_grow = queue.settings().extra.evicts_only_ready;
    if let (Some(limit), Some(bytes)) = (settings.extra.ready_bytes_max, queue.settings.bytes_max)
        && (can_grow || bytes == limit)
    {
        settings.extra.evicts_only_ready = can_grow;
        settings.bytes_max = Some(bytes);
        settings.body_bytes_max = settings.body_bytes_max.min(Some(bytes));
    }
    SettingValues::of(&settings)
}

/// Leaves out the settings that policies of Phalanx decide.
fn difference(
    mut expected: SettingValues,
    queue: &Extended<Queue>,
    annotations: &Annotations,
) -> Option<Value> {
    let actual = SettingValues::of(&queue.settings());
    for policy in queue.policies() {
        for (setting, _) in SettingValues::of(&policy.settings()).iter() {
            expected.set(setting.key, actual.get(setting.key).cloned());
        }
    }
    Overlay::between(&expected, &actual, annotations, &[]).to_json()
}
