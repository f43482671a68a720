//! `phalanx queue replace`: gives a message another body and sends it on, in one transaction.

use phalanx_client::{Admin, Message, Peek, headers};
use serde_json::json;

use crate::args::{OutputFormat, ReplaceArgs};
use crate::terminal::output::{Failure, Outcome, show};

/// Runs `phalanx queue replace`.
pub async fn run(admin: &Admin, args: ReplaceArgs, output: OutputFormat) -> Outcome {
    let ReplaceArgs { name, sequence, to, body } = args;
    let peek = Peek { sequences: vec![sequence], body_bytes_max: Some(0), ..Peek::default() };
    let Some(old) = admin.peek(&name, peek).await?.messages.pop() else {
        return Err(Failure::new(format!("queue {name} has no message {sequence}")));
    };
    let mut message = Message { body: body.into(), ..old.message };
    message.headers.retain(|header, _| !headers::is_of_dead_letter(header));
    admin.replace_message(&name, sequence, &to, message).await?;
    show(output, &json!({ "queue": name, "replaced": sequence, "to": to }), || {
        format!("message {sequence} of queue {name} is replaced by a new one in {to}")
    })
}
