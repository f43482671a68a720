//! Masks endpoint credentials in an export, and restores the stored ones when the export is applied.
//!
//! A mask that matches no stored value stays in the file, and the gateway or the node rejects it.

use std::collections::BTreeMap;

use phalanx_gateway::objects::{Definition, Spec};
use phalanx_proto::secrets::{
    ENDPOINT_ANNOTATION, ENDPOINT_FIELDS, has_mask, mask_annotation, mask_url, unmask_annotation,
};
use serde_json::Value;

use crate::resources::{DeclaredStandalone, ResourceFile};

/// The subscriptions of these protocols have endpoints.
const PUSHING_PROTOCOLS: [&str; 2] = ["pubsub", "sqs"];
const SUBSCRIPTION: &str = "subscription";

/// Masks a definition unless `with_secrets`. Returns whether it now contains a mask; for a caller who may
/// only observe, definitions arrive already masked.
pub(super) fn mask_definition(protocol: &str, definition: &mut Definition, with_secrets: bool) -> bool {
    if !PUSHING_PROTOCOLS.contains(&protocol) || definition.kind != SUBSCRIPTION {
        return false;
    }
    if !with_secrets {
        definition.name = masked_name(definition);
    }
    mask_spec(&mut definition.spec, with_secrets) || has_mask(&definition.name)
}

/// Like [`mask_definition`], for a subscription in the native form that it has while its gateway is off.
pub(super) fn mask_native(one: &mut DeclaredStandalone, with_secrets: bool) -> bool {
    let Some(json) = annotation_of(one) else { return false };
    let json = if with_secrets { json } else { mask_annotation(&json) };
    let is_masked = unmask_annotation(&json, "").is_none();
    if is_masked {
        set_annotation(one, json);
    }
    is_masked
}

/// Orders the subscriptions of SNS by the names in the file. The gateway orders them by what the caller may
/// read, so the masked exports of a manager and an observer would differ.
pub(super) fn sort_masked(file: &mut ResourceFile) {
    if let Some(declared) = file.objects.get_mut("sqs").and_then(|kinds| kinds.get_mut(SUBSCRIPTION)) {
        declared.sort_by(|one, other| one.name.cmp(&other.name));
    }
}

/// Gives the subscriptions of a protocol the secrets of the `current` ones.
pub fn unmask_objects(file: &mut ResourceFile, protocol: &str, current: &[Definition]) {
    let kinds = file.objects.get_mut(protocol).filter(|_| PUSHING_PROTOCOLS.contains(&protocol));
    let Some(declared) = kinds.and_then(|kinds| kinds.get_mut(SUBSCRIPTION)) else { return };
    let subscriptions = current.iter().filter(|one| one.kind == SUBSCRIPTION);
    let by_name: BTreeMap<_, _> = subscriptions.map(|one| (masked_name(one), one)).collect();
    for object in declared {
        if let Some(stored) = by_name.get(&object.name) {
            object.name.clone_from(&stored.name);
            unmask_spec(&mut object.spec, &stored.spec);
        }
    }
}

/// Like [`unmask_objects`], for subscriptions in their native form.
pub fn unmask_native(file: &mut ResourceFile, current: &ResourceFile) {
    let by_name: BTreeMap<_, _> =
        current.standalone.iter().map(|one| (&one.subscription.name, one)).collect();
    for one in &mut file.standalone {
        if let Some(json) = annotation_of(one)
            && let Some(stored) = by_name.get(&one.subscription.name).copied().and_then(annotation_of)
            && let Some(unmasked) = unmask_annotation(&json, &stored).filter(|unmasked| *unmasked != json)
        {
            set_annotation(one, unmasked);
        }
    }
}

/// A subscription of SNS is named after its URL. Two may differ only in a token, so the name of the backlog
/// tells them apart, as it does in what the gateway shows to observers.
fn masked_name(definition: &Definition) -> String {
    let masked = mask_url(&definition.name);
    match definition.stored.first().and_then(|stored| stored.name().rsplit('/').next()) {
        Some(backlog) if masked != definition.name => format!("{masked}#{backlog}"),
        _ => masked,
    }
}

fn mask_spec(spec: &mut Spec, with_secrets: bool) -> bool {
    let mut is_masked = false;
    for (key, value) in spec {
        match value {
            Value::Object(inner) => is_masked |= mask_spec(inner, with_secrets),
            Value::String(url) if ENDPOINT_FIELDS.contains(&key.as_str()) => {
                if !with_secrets {
                    *url = mask_url(url);
                }
                is_masked |= has_mask(url);
            }
            _ => {}
        }
    }
    is_masked
}

fn unmask_spec(spec: &mut Spec, stored: &Spec) {
    for (key, value) in spec {
        match (value, stored.get(key)) {
            (Value::Object(inner), Some(Value::Object(stored))) => unmask_spec(inner, stored),
            (Value::String(url), Some(Value::String(stored))) if *url == mask_url(stored) => {
                url.clone_from(stored);
            }
            _ => {}
        }
    }
}

fn annotation_of(one: &DeclaredStandalone) -> Option<String> {
    let value = one.subscription.annotations.as_ref()?.0.get(ENDPOINT_ANNOTATION)?;
    Some(String::from_utf8_lossy(value).into_owned())
}

fn set_annotation(one: &mut DeclaredStandalone, json: String) {
    if let Some(annotations) = &mut one.subscription.annotations {
        annotations.0.insert(ENDPOINT_ANNOTATION.to_owned(), json.into());
    }
}
