//! `phalanx queue replace`: replaces the body of a message and resends it, in one transaction.

use phalanx_client::{Client, Peek};
use phalanx_formats::escape::escape_line;
use serde_json::json;

use super::selection_job::inspect;
use crate::args::{OutputFormat, ReplaceArgs};
use crate::terminal::output::{Failure, Outcome, show};

/// Runs `phalanx queue replace`.
pub async fn run(client: &Client, args: ReplaceArgs, output: OutputFormat) -> Outcome {
    let ReplaceArgs { name, sequence, to, body } = args;
    let queue = inspect(client, &name).await?;
    let peek = Peek { sequences: vec![sequence], body_bytes_max: Some(0), ..Peek::default() };
    let Some(old) = queue.peek(peek).await?.messages.pop() else {
        return Err(Failure::new(format!("queue {name} has no message {sequence}")));
    };
    let to = queue.edit(queue.info.queue.uid, &old, body.into(), to.as_deref()).await?;
    show(output, &json!({ "queue": name, "replaced": sequence, "to": to }), || {
        format!("message {sequence} of queue {name} is replaced by a new one in {}", escape_line(&to))
    })
}
