//! Fast-ingest batches of JetStream (ADR-50 of NATS, since server 2.14). async-nats has no call for them.
//!
//! The reply subject of a message names its batch and its place in it. The last message commits the batch,
//! and one response confirms all its messages. A producer's window does the work of the flow control.

use std::collections::VecDeque;
use std::time::Duration;

use async_nats::Client;
use futures::StreamExt as _;
use phalanx_bench::Error;
use serde::Deserialize;
use tokio::sync::{mpsc, oneshot};

use super::SendError;
use super::nats::failed;

/// The operations of a reply subject.
const START: u8 = 0;
const APPEND: u8 = 1;
const COMMIT: u8 = 2;
/// Batches that share a window, so that one is sent while the other is stored.
const BATCHES_IN_FLIGHT_MAX: usize = 2;

type Confirm = oneshot::Sender<Result<(), SendError>>;
/// A body, and the receiver of its outcome.
pub(super) type UnsentNatsMessage = (Vec<u8>, Confirm);

#[derive(Deserialize)]
struct NatsBatchResponse {
    /// `ack` for flow control. The response to a commit has none.
    r#type: Option<String>,
    batch: Option<String>,
    count: Option<usize>,
    error: Option<serde_json::Value>,
}

/// The task of a producer that sends batches.
pub(super) struct NatsBatcher {
    client: Client,
    subject: String,
    timeout: Duration,
    /// The id and the messages of each unconfirmed batch, oldest first.
    in_flight: VecDeque<(String, Vec<Confirm>)>,
}

impl NatsBatcher {
    /// The task ends with the returned sender, or with the first batch that fails.
    pub(super) fn spawn(
        client: Client,
        subject: String,
        window: usize,
        timeout: Duration,
    ) -> mpsc::Sender<UnsentNatsMessage> {
        let (sender, unsent) = mpsc::channel(window);
        let mut batcher = Self { client, subject, timeout, in_flight: VecDeque::new() };
        tokio::spawn(async move {
            if let Err(error) = batcher.run(unsent, window.div_ceil(BATCHES_IN_FLIGHT_MAX)).await {
                for confirm in batcher.in_flight.into_iter().flat_map(|(_, confirms)| confirms) {
                    let _ = confirm.send(Err(SendError::Broken { message: error.to_string() }));
                }
            }
        });
        sender
    }

    async fn run(
        &mut self,
        mut unsent: mpsc::Receiver<UnsentNatsMessage>,
        count_max: usize,
    ) -> Result<(), Error> {
        let inbox = self.client.new_inbox();
        let mut responses = self.client.subscribe(format!("{inbox}.>")).await.map_err(failed)?;
        loop {
            let mut messages = Vec::new();
            let has_room = self.in_flight.len() < BATCHES_IN_FLIGHT_MAX;
            let is_waiting = !self.in_flight.is_empty();
            tokio::select! {
                count = unsent.recv_many(&mut messages, count_max), if has_room => {
                    if count == 0 {
                        return Ok(());
                    }
                    self.publish(&inbox, messages).await?;
                }
                next = tokio::time::timeout(self.timeout, responses.next()), if is_waiting => {
                    let response = next.map_err(failed)?.ok_or_else(|| failed("the connection has ended"))?;
                    self.confirm(&response.payload)?;
                }
            }
        }
    }

    async fn publish(&mut self, inbox: &str, messages: Vec<UnsentNatsMessage>) -> Result<(), Error> {
        // An id must be a single token of a subject, and unique among all producers.
        let id = self.client.new_inbox().replace('.', "");
        let count = messages.len();
        let (bodies, confirms): (Vec<Vec<u8>>, Vec<Confirm>) = messages.into_iter().unzip();
        self.in_flight.push_back((id.clone(), confirms));
        for (sequence, body) in (1..=count).zip(bodies) {
            let operation = match sequence {
                _ if sequence == count => COMMIT,
                1 => START,
                _ => APPEND,
            };
            let reply = format!("{inbox}.{id}.{count}.fail.{sequence}.{operation}.$FI");
            self.client.publish_with_reply(self.subject.clone(), reply, body.into()).await.map_err(failed)?;
        }
        Ok(())
    }

    fn confirm(&mut self, payload: &[u8]) -> Result<(), Error> {
        let response: NatsBatchResponse = serde_json::from_slice(payload).map_err(failed)?;
        if response.r#type.as_deref() == Some("ack") {
            return Ok(());
        }
        let stored = self.in_flight.iter().position(|(id, confirms)| {
            response.error.is_none()
                && response.batch.as_ref() == Some(id)
                && response.count == Some(confirms.len())
        });
        let Some((_, confirms)) = stored.and_then(|index| self.in_flight.remove(index)) else {
            return Err(failed(String::from_utf8_lossy(payload)));
        };
        for confirm in confirms {
            let _ = confirm.send(Ok(()));
        }
        Ok(())
    }
}
