//! The `Policy` of a queue, as `AddPermission` and `RemovePermission` edit it. It is kept for tools that
//! compare it, and has no effect: Phalanx has access rules of its own.

use serde_json::{Value, json};

use crate::wire::errors::ApiError;
use crate::wire::input::{Input, invalid_value, missing};

/// Actions that a permission may name.
const ACTIONS: [&str; 8] = [
    "*",
    "SendMessage",
    "ReceiveMessage",
    "DeleteMessage",
    "ChangeMessageVisibility",
    "GetQueueAttributes",
    "GetQueueUrl",
    "ListDeadLetterSourceQueues",
];

/// A permission for accounts.
#[derive(Clone, Debug)]
pub struct Permission {
    /// The statement's label, unique in the policy.
    pub label: String,
    /// The accounts.
    pub accounts: Vec<String>,
    /// What they may do.
    pub actions: Vec<String>,
}

impl Permission {
    pub(crate) fn read(input: &mut Input) -> Result<Self, ApiError> {
        let permission = Self {
            label: input.required("Label")?,
            accounts: input.texts("AWSAccountIds")?,
            actions: input.texts("Actions")?,
        };
        if permission.accounts.is_empty() {
            return Err(missing("AWSAccountIds"));
        }
        if permission.actions.is_empty() {
            return Err(missing("Actions"));
        }
        Ok(permission)
    }

    pub(crate) fn to_statement(&self, service: &str, resource: &str) -> Value {
        let principals = self.accounts.iter().map(|account| format!("arn:aws:iam::{account}:root"));
        let actions = self.actions.iter().map(|action| format!("{service}:{action}"));
        json!({
            "Sid": self.label,
            "Effect": "Allow",
            "Principal": { "AWS": one_or_all(principals.collect()) },
            "Action": one_or_all(actions.collect()),
            "Resource": resource,
        })
    }
}

/// The policy with one more permission. `policy` is empty if there is none.
///
/// # Errors
/// If the label is taken, or an action unknown.
pub fn add(policy: &str, queue_arn: &str, permission: &Permission) -> Result<String, ApiError> {
    let mut policy = read(policy).unwrap_or_else(
        || json!({ "Version": "2008-10-17", "Id": format!("{queue_arn}/SQSDefaultPolicy"), "Statement": [] }),
    );
    if let Some(action) = permission.actions.iter().find(|action| !ACTIONS.contains(&action.as_str())) {
        let reason = format!(
            "Only the queue owner is allowed to invoke this action, or it does not exist: {ACTIONS:?}."
        );
        return Err(invalid_value("ActionName", action, &reason));
    }
    let statements = statements(&mut policy);
    if statements.iter().any(|statement| statement["Sid"] == *permission.label) {
        return Err(invalid_value("Label", &permission.label, "Already exists."));
    }
    statements.push(permission.to_statement("SQS", queue_arn));
    Ok(policy.to_string())
}

/// The policy without a permission; empty if it was the last one.
///
/// # Errors
/// If there is no such permission.
pub fn remove(policy: &str, label: &str) -> Result<String, ApiError> {
    let mut policy = read(policy).unwrap_or_else(|| json!({}));
    let statements = statements(&mut policy);
    let before = statements.len();
    statements.retain(|statement| statement["Sid"] != *label);
    if statements.len() == before {
        return Err(invalid_value("Label", label, "can't find label."));
    }
    Ok(if statements.is_empty() { String::new() } else { policy.to_string() })
}

pub(crate) fn read(policy: &str) -> Option<Value> {
    serde_json::from_str(policy).ok().filter(Value::is_object)
}

/// The statements of a policy, which may have one without a list.
pub(crate) fn statements(policy: &mut Value) -> &mut Vec<Value> {
    let statements = &mut policy["Statement"];
    if !statements.is_array() {
        let single = statements.take();
        *statements = Value::Array(if single.is_null() { Vec::new() } else { vec![single] });
    }
    statements.as_array_mut().expect("it was made a list above")
}

/// The service writes a list of one as a string.
fn one_or_all(mut texts: Vec<String>) -> Value {
    if texts.len() == 1 { Value::String(texts.remove(0)) } else { json!(texts) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn permissions_are_added_and_removed_by_label() {
        let permission = |label: &str| Permission {
            label: label.into(),
            accounts: vec!["111111111111".into()],
            actions: vec!["ReceiveMessage".into()],
        };
        let one = add("", "arn", &permission("a")).unwrap();
        let statement = &read(&one).unwrap()["Statement"][0];
        assert_eq!(statement["Principal"]["AWS"], "arn:aws:iam::111111111111:root");
        assert_eq!(statement["Action"], "SQS:ReceiveMessage");
        assert!(add(&one, "arn", &permission("a")).unwrap_err().message.contains("Already exists"));
        let two = add(&one, "arn", &permission("b")).unwrap();
        assert_eq!(remove(&two, "b").unwrap(), one);
        assert_eq!(remove(&one, "a").unwrap(), "");
        assert!(remove(&one, "b").unwrap_err().message.contains("can't find label"));
        let unknown = Permission { actions: vec!["Fly".into()], ..permission("c") };
        assert!(add("", "arn", &unknown).is_err());
    }
}
