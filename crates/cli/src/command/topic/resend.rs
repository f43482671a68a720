//! `phalanx topic resend`: publishes an entry of a log again.

use phalanx_client::Client;
use phalanx_host::PROTOCOLS;
use phalanx_operator::messages::MessageReader;
use serde_json::json;

use crate::args::OutputFormat;
use crate::terminal::output::{Failure, Outcome, show};

/// Runs `phalanx topic resend`.
pub(super) async fn run(
    client: &Client,
    name: &str,
    position: u64,
    partition: Option<usize>,
    output: OutputFormat,
) -> Outcome {
    let reader = MessageReader::new(client, PROTOCOLS);
    let logs = reader.stored_topics(client, "", name).await?;
    let last = logs.len().checked_sub(1).ok_or_else(|| Failure::new(format!("topic {name} has no log")))?;
    let Some(log) = partition.or((last == 0).then_some(0)).and_then(|number| logs.get(number)) else {
        return Err(Failure::usage(format!("topic {name} needs a --partition from 0 to {last}")));
    };
    let topic = reader.topic(client, log).await?;
    let copy = Box::pin(topic.send_again(position, client.random_id())).await?;
    let noun = if topic.has_offsets { "offset" } else { "sequence" };
    show(output, &json!({ "topic": log, "resent": position, "position": copy }), || {
        format!("{noun} {position} was sent again, as {noun} {copy}")
    })
}
