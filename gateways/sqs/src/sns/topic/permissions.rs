//! `AddPermission` and `RemovePermission`. They edit the attribute `Policy`; access rules decide who may call.

use serde_json::{Value, json};

use super::attributes::POLICY;
use crate::call::{Answer, Call};
use crate::queue::Arn;
use crate::queue::policy::{self, Permission};
use crate::sns::errors::invalid;
use crate::sns::{TopicAddress, read_attributes, topic_address, write_attributes};
use crate::wire::{ApiError, Input};

/// What the owner of a new topic may do.
const OWNER_ACTIONS: [&str; 8] = [
    "GetTopicAttributes",
    "SetTopicAttributes",
    "AddPermission",
    "RemovePermission",
    "DeleteTopic",
    "Subscribe",
    "ListSubscriptionsByTopic",
    "Publish",
];
/// What else a permission may name.
const OTHER_ACTIONS: [&str; 2] = ["Receive", "ListTagsForResource"];

pub(in crate::sns) async fn add(call: &Call, mut input: Input) -> Result<Answer, ApiError> {
    let topic = topic_address(call, &mut input, "TopicArn").await?;
    let permission = Permission::read(&mut input)?;
    let is_known = |action: &String| OWNER_ACTIONS.iter().chain(&OTHER_ACTIONS).any(|known| known == action);
    if !permission.actions.iter().all(is_known) {
        return Err(invalid("Policy statement action out of service scope!"));
    }
    edit(&topic, |statements| {
        if statements.iter().any(|statement| statement["Sid"] == *permission.label) {
            return Err(invalid("Statement already exists"));
        }
        statements.push(permission.to_statement("SNS", &topic.arn.to_string()));
        Ok(())
    })
    .await
}

pub(in crate::sns) async fn remove(call: &Call, mut input: Input) -> Result<Answer, ApiError> {
    let topic = topic_address(call, &mut input, "TopicArn").await?;
    let label = input.required("Label")?;
    edit(&topic, |statements| {
        statements.retain(|statement| statement["Sid"] != *label);
        Ok(())
    })
    .await
}

/// Returns the default policy. In SNS every topic has one, and tools parse it.
pub(super) fn default_policy(arn: &Arn) -> Value {
    json!({
        "Version": "2008-10-17",
        "Id": "__default_policy_ID",
        "Statement": [{
            "Sid": "__default_statement_ID",
            "Effect": "Allow",
            "Principal": { "AWS": "*" },
            "Action": OWNER_ACTIONS.map(|action| format!("SNS:{action}")),
            "Resource": arn.to_string(),
            "Condition": { "StringEquals": { "AWS:SourceOwner": arn.account } },
        }],
    })
}

async fn edit(
    topic: &TopicAddress,
    change: impl FnOnce(&mut Vec<Value>) -> Result<(), ApiError> + Send,
) -> Result<Answer, ApiError> {
    super::edit(topic, |annotations| {
        let stored = read_attributes(annotations).get(POLICY).and_then(|text| policy::read(text));
        let mut policy = stored.unwrap_or_else(|| default_policy(&topic.arn));
        change(policy::statements(&mut policy))?;
        write_attributes(&[(POLICY.to_owned(), policy.to_string())].into(), annotations);
        Ok(())
    })
    .await
}
