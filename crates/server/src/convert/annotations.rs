//! Converts annotations between `phalanx.v1` and the catalog.

use phalanx_proto::v1;
use phalanx_state_machine::catalog::QueueEntry;
use phalanx_state_machine::command::{
    Annotations, CommandKind, CreateAnnotated, CreateQueue, UpdateAnnotated, UpdateQueue,
};
use tonic::Status;

use super::declarations::declaration_from_proto;

/// The annotations of a row, as clients read them.
#[must_use]
pub fn annotations_to_proto(entry: &QueueEntry) -> Option<v1::Annotations> {
    let annotations = Some(&entry.annotations).filter(|annotations| !annotations.is_empty());
    annotations.map(|all| v1::Annotations { entries: all.clone().into_iter().collect() })
}

/// When a row was last changed, as clients read it.
#[must_use]
pub fn updated_ms(entry: &QueueEntry) -> u64 {
    if entry.updated_ms == 0 { entry.created_ms } else { entry.updated_ms }
}

/// The command for a request that creates something, maybe with annotations and a declaration.
///
/// # Errors
/// `INVALID_ARGUMENT` if the declaration is not valid.
pub fn create_command(
    mut queue: CreateQueue,
    annotations: Option<v1::Annotations>,
    declaration: Option<&v1::Declaration>,
) -> Result<CommandKind, Status> {
    let annotations: Annotations = annotations.unwrap_or_default().entries.into_iter().collect();
    queue.declaration = declaration_from_proto(declaration, &queue, &annotations)?;
    Ok(if annotations.is_empty() {
        CommandKind::CreateQueue(queue)
    } else {
        CommandKind::CreateAnnotated(CreateAnnotated { queue, annotations })
    })
}

/// The command for a request that updates something. Without annotations, those of the row stay.
#[must_use]
pub fn update_command(queue: UpdateQueue, annotations: Option<v1::Annotations>) -> CommandKind {
    match annotations {
        None => CommandKind::UpdateQueue(queue),
        Some(annotations) => {
            let annotations = annotations.entries.into_iter().collect();
            CommandKind::UpdateAnnotated(UpdateAnnotated { queue, annotations })
        }
    }
}
