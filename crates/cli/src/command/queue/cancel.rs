//! `phalanx queue cancel`.

use phalanx_client::Client;
use serde_json::json;

use crate::args::CommonArgs;
use crate::terminal::output::{Failure, Outcome, messages, show};

/// Runs `phalanx queue cancel`.
pub async fn run(client: &Client, name: &str, mut sequences: Vec<u64>, common: &CommonArgs) -> Outcome {
    let mut cancelled = client.cancel_scheduled(name, &sequences).await?;
    cancelled.sort_unstable();
    show(common.output, &json!({ "queue": name, "cancelled": cancelled }), || {
        format!("{} cancelled in {name}", messages(cancelled.len() as u64))
    })?;
    sequences.retain(|sequence| cancelled.binary_search(sequence).is_err());
    if sequences.is_empty() {
        return Ok(());
    }
    Err(Failure::new(format!("due or gone, and not cancelled: {sequences:?}")))
}
