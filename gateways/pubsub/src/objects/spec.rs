//! A spec is the JSON that REST has for a resource, and its IAM policy.

use phalanx_gateway::Answer;
use phalanx_gateway::objects::{ObjectError, Spec};
use prost_reflect::{DynamicMessage, MessageDescriptor};
use prost_types::FieldMask;
use serde_json::Value;

use super::{Refusal, invalid, object_error};
use crate::api::iam::{Policy, SetIamPolicyRequest};
use crate::resource::annotations::Annotated;
use crate::{Call, iam};

pub(crate) const IAM_POLICY: &str = "iamPolicy";
/// No client can set these, or none reads them back.
const NOT_KEPT: [&str; 6] = [
    "name",
    "state",
    "satisfiesPzs",
    "tags",
    "topicMessageRetentionDuration",
    "analyticsHubSubscriptionInfo",
];

pub(crate) fn write(resource: &DynamicMessage, policy: &Policy) -> Result<Spec, Refusal> {
    let mut spec = write_policy(policy)?;
    if let Value::Object(fields) = serde_json::to_value(resource).map_err(invalid)? {
        spec.extend(fields.into_iter().filter(|(key, _)| !NOT_KEPT.contains(&key.as_str())));
    }
    Ok(spec)
}

pub(crate) fn write_policy(policy: &Policy) -> Result<Spec, Refusal> {
    let mut kept = Policy { etag: bytes::Bytes::new(), version: 0, ..policy.clone() };
    kept.bindings.retain(|binding| !binding.members.is_empty());
    let mut spec = Spec::new();
    if kept != Policy::default() {
        spec.insert(IAM_POLICY.to_owned(), serde_json::to_value(kept.to_dynamic()).map_err(invalid)?);
    }
    Ok(spec)
}

/// Parses a spec. As in REST, a field may have its JSON name or its protobuf name.
pub(crate) fn read<T: Annotated>(spec: &Spec) -> Result<T, Refusal> {
    let mut fields = spec.clone();
    fields.remove(IAM_POLICY);
    let message = DynamicMessage::deserialize(T::descriptor(), Value::Object(fields)).map_err(invalid)?;
    Ok(message.transcode_to().expect("it has this descriptor"))
}

pub(crate) fn read_policy(spec: &Spec) -> Result<Policy, Refusal> {
    let Some(json) = spec.get(IAM_POLICY) else { return Ok(Policy::default()) };
    let policy = read(json.as_object().ok_or_else(|| invalid("iamPolicy must be a table"))?)?;
    iam::check(&policy)?;
    Ok(policy)
}

/// `None`: only the policy has changed, if anything.
pub(crate) fn update_mask(
    resource: &MessageDescriptor,
    changed: &[String],
    mutable: &[&str],
) -> Result<Option<FieldMask>, Refusal> {
    let mut paths = Vec::new();
    for field in changed.iter().filter_map(|key| resource.get_field_by_json_name(key)) {
        if !mutable.contains(&field.name()) {
            let why = format!("{} cannot change: delete it first, or use another name", field.json_name());
            return Err(ObjectError::Conflict(why).into());
        }
        paths.push(field.name().to_owned());
    }
    Ok((!paths.is_empty()).then_some(FieldMask { paths }))
}

/// Follows the write of a resource whose spec was `before`.
pub(crate) fn store_policy<'a>(
    call: &'a Call,
    resource: String,
    policy: Policy,
    before: Option<&'a Spec>,
) -> Answer<'a, ()> {
    Box::pin(async move {
        if write_policy(&policy)?.get(IAM_POLICY) == before.and_then(|spec| spec.get(IAM_POLICY)) {
            return Ok(());
        }
        let update_mask = Some(FieldMask { paths: vec!["bindings".to_owned(), "audit_configs".to_owned()] });
        let policy = Some(Policy { etag: bytes::Bytes::new(), ..policy });
        iam::set_iam_policy(call, SetIamPolicyRequest { resource, policy, update_mask })
            .await
            .map(drop)
            .map_err(object_error)
    })
}
