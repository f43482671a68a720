//! Attributes that protect messages in AWS, but are only stored here. Version 0.1 accepts them and tools set
//! them by default, so they are not rejected.

use std::sync::Once;

use serde_json::Value;

/// Warns if the attribute asks for such a protection: once for each kind, since programs set their attributes
/// at each start.
pub(crate) fn warn_if_asked_for(attribute: &str, value: &str) {
    static DENIAL: Once = Once::new();
    static ENCRYPTION: Once = Once::new();
    let (warned, advice) = match (attribute, value) {
        (_, "") => return,
        ("Policy", policy) if has_denial(policy) => (&DENIAL, "use `phalanx access deny`"),
        ("KmsMasterKeyId", _) | ("SqsManagedSseEnabled", "true") => (&ENCRYPTION, "encrypt the disks"),
        _ => return,
    };
    warned.call_once(|| {
        tracing::warn!(attribute, "a client of SQS or SNS asks for a protection without effect: {advice}");
    });
}

fn has_denial(policy: &str) -> bool {
    let policy: Value = serde_json::from_str(policy).unwrap_or_default();
    let is_denial = |statement: &Value| statement["Effect"] == "Deny";
    match &policy["Statement"] {
        Value::Array(statements) => statements.iter().any(is_denial),
        statement => is_denial(statement),
    }
}
