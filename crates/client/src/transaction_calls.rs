//! The RPCs of one commit: staging its messages, committing, and waiting for the messages to arrive.

use std::time::Duration;

use phalanx_levels::Feature;
use phalanx_proto::v1;
use prost::Message as _;
use tokio::time::Instant;

use crate::call::Idempotency;
use crate::client::{Client, messages_client};
use crate::error::Error;
use crate::limits::BATCH_BYTES_MAX;
use crate::message::{Sent, sent_results};
use crate::router::QueueKey;

/// Maximum size of the messages of one staging call, in bytes. A single message may be larger.
const STAGE_BYTES_MAX: usize = 2 * 1024 * 1024;
/// How often the messages of one transaction are staged.
const STAGE_ATTEMPTS_MAX: u32 = 3;
/// The words with which nodes of all versions refuse a commit whose messages are on another shard.
const NOT_STAGED: &str = "nothing is staged";
/// How long a commit waits for its messages. The SDKs of Service Bus give up after a minute.
const ARRIVAL_WAIT_MAX: Duration = Duration::from_secs(50);

impl Client {
    /// Waits until `target` has the messages of all committed transactions whose first queue is `source`, so
    /// that a plain send cannot overtake them. It needs the permissions to receive from `source` and to send
    /// to `target`. Nodes up to version 0.3 do not wait.
    ///
    /// # Errors
    /// Returns [`Error::QueueFull`] if those messages wait for room, and [`Error::QueueNotFound`] if one of
    /// the queues does not exist.
    pub async fn await_transactions(&self, source: &str, target: &str) -> Result<(), Error> {
        let request = v1::TransactRequest {
            namespace: self.namespace().to_owned(),
            settles: vec![v1::TransactSettle { queue: source.to_owned(), ..Default::default() }],
            sends: vec![v1::TransactSend { queue: target.to_owned(), ..Default::default() }],
            arriving: Some(v1::PendingArrival::default()),
            ..Default::default()
        };
        let home = self.key(source);
        let call = self.shared.call(self.shared.to_queue(&home, Idempotency::ReadOnly), |target, _| {
            let request = request.clone();
            async move { messages_client(&target).transact(request).await }
        });
        match call.await {
            // Older nodes reject the request, and commit nothing.
            Ok(_) | Err(Error::Invalid { .. }) => Ok(()),
            Err(error) => Err(error),
        }
    }

    /// Commits a request that names no partitioned queue.
    pub(crate) async fn transact_as_named(
        &self,
        request: &v1::TransactRequest,
        stage_above_bytes: Option<usize>,
    ) -> Result<Vec<Sent>, Error> {
        let Some(home) = queue_names(request).first().map(|first| self.key(first)) else {
            return Ok(Vec::new());
        };
        let bytes_max = stage_above_bytes.map(|bytes| bytes.min(BATCH_BYTES_MAX));
        let responses = match bytes_max.filter(|bytes_max| request.encoded_len() > *bytes_max) {
            None => self.commit_transaction(&home, request).await?,
            Some(bytes_max) => {
                Box::pin(self.stage_and_commit(&home, request, bytes_max)).await?;
                vec![v1::SendResponse::default(); request.sends.len()]
            }
        };
        let sends = responses.iter().zip(&request.sends);
        Ok(sends.flat_map(|(sent, send)| sent_results(sent, send.messages.len())).collect())
    }

    /// Staged messages stay on their shard, so they are staged again if `home` moves before the commit.
    async fn stage_and_commit(
        &self,
        home: &QueueKey,
        request: &v1::TransactRequest,
        bytes_max: usize,
    ) -> Result<(), Error> {
        let mut attempts_left = STAGE_ATTEMPTS_MAX;
        loop {
            attempts_left -= 1;
            let staged = self.stage_sends(home, request.clone(), bytes_max).await?;
            match self.commit_transaction(home, &staged).await {
                Err(Error::Invalid { message }) if message.contains(NOT_STAGED) && attempts_left > 0 => {}
                committed => return committed.map(drop),
            }
        }
    }

    /// Returns the request with the ids of the staging calls in place of its messages.
    async fn stage_sends(
        &self,
        home: &QueueKey,
        mut request: v1::TransactRequest,
        bytes_max: usize,
    ) -> Result<v1::TransactRequest, Error> {
        self.shared
            .require_level(home, Feature::LargeTransactions, "a transaction that exceeds one request")
            .await?;
        let template = v1::TransactRequest { stage: true, ..request_for_shard(&request, &home.name) };
        for send in &mut request.sends {
            while !send.messages.is_empty() {
                // The other half is for names and framing.
                let count = count_within(&send.messages, STAGE_BYTES_MAX.min(bytes_max / 2));
                let messages = send.messages.drain(..count).collect();
                let mut stage =
                    v1::TransactRequest { request_id: self.random_id().to_bytes(), ..template.clone() };
                stage.sends.push(v1::TransactSend {
                    queue: send.queue.clone(),
                    messages,
                    ..Default::default()
                });
                self.call_transact(home, &stage).await.map_err(|error| match error {
                    // Whatever the outcome of this staging call, the transaction has not committed.
                    Error::OutcomeUnknown { message } => Error::Unavailable { message },
                    other => other,
                })?;
                send.staged.push(stage.request_id);
            }
        }
        Ok(request)
    }

    async fn commit_transaction(
        &self,
        home: &QueueKey,
        request: &v1::TransactRequest,
    ) -> Result<Vec<v1::SendResponse>, Error> {
        let wait_until = Instant::now() + ARRIVAL_WAIT_MAX;
        // A recreated queue rejects the settles of a retry, but would accept its sends.
        let response = if request.settles.is_empty() {
            self.commit_at_same_home(home, request).await?
        } else {
            self.call_transact(home, request).await?
        };
        let mut arriving = response.arriving;
        while arriving.is_some() {
            if Instant::now() >= wait_until {
                return Err(not_arrived("a target is not accepting messages"));
            }
            let wait = v1::TransactRequest { arriving, ..request_for_shard(request, &home.name) };
            let waited = self.call_transact(home, &wait).await;
            arriving = waited.map_err(|error| not_arrived(&error.to_string()))?.arriving;
        }
        Ok(response.sent)
    }

    async fn call_transact(
        &self,
        home: &QueueKey,
        request: &v1::TransactRequest,
    ) -> Result<v1::TransactResponse, Error> {
        let call = self.shared.call(self.shared.to_queue(home, Idempotency::Idempotent), |target, _| {
            let request = request.clone();
            async move { messages_client(&target).transact(request).await }
        });
        call.await
    }
}

/// The queues that a transaction names. The first one determines the shard.
pub(crate) fn queue_names(request: &v1::TransactRequest) -> Vec<&str> {
    let settled = request.settles.iter().map(|settle| settle.queue.as_str());
    let cancelled = request.cancels.iter().map(|cancel| cancel.queue.as_str());
    settled.chain(cancelled).chain(request.sends.iter().map(|send| send.queue.as_str())).collect()
}

/// The error for messages that are still in transit. Success would promise their order, and any other error
/// would claim that the commit had no effect.
fn not_arrived(why: &str) -> Error {
    let message =
        format!("the transaction has committed, but later messages may overtake those in transit: {why}");
    Error::OutcomeUnknown { message }
}

/// A request that is routed to the shard of `commit`. It names the first queue in a settle or a send, as the
/// commit does, so that it needs the same permission.
fn request_for_shard(commit: &v1::TransactRequest, home: &str) -> v1::TransactRequest {
    let queue = home.to_owned();
    let mut request = v1::TransactRequest { namespace: commit.namespace.clone(), ..Default::default() };
    if commit.settles.is_empty() {
        request.sends.push(v1::TransactSend { queue, ..Default::default() });
    } else {
        request.settles.push(v1::TransactSettle { queue, ..Default::default() });
    }
    request
}

/// How many of the first messages fit; at least one.
fn count_within(messages: &[v1::Message], bytes_max: usize) -> usize {
    let mut bytes = 0;
    let fits = |message: &&v1::Message| {
        bytes += message.encoded_len();
        bytes <= bytes_max
    };
    messages.iter().take_while(fits).count().max(1)
}
