//! Tells a topic from a queue, for protocols whose clients declare the queues that they use.

use phalanx_client::{Admin, Error, ResourceKind};

/// Whether the declaration of a queue must be refused because a topic has its name. Reads of a queue also
/// find topics, but no consumer could receive what is sent to one.
///
/// A topic from below feature level 11 passes for a queue, because released programs may publish to it so.
///
/// # Errors
/// Those that any call can return.
pub async fn is_name_of_topic(admin: &Admin, name: &str) -> Result<bool, Error> {
    match admin.declaration_of(name).await {
        Ok((kind, declaration)) => Ok(kind == ResourceKind::Topic && !declaration.is_recognised),
        Err(error) if error.is_queue_missing() => Ok(false),
        Err(error) => Err(error),
    }
}
