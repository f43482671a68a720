//! Checks the requests of a stream.

use std::mem::take;
use std::time::Duration;

use phalanx_client::limits::CONSUMER_WINDOW_MESSAGES_MAX;
use tonic::Status;

use crate::acks::{self, Change, DEADLINE_SECONDS_MAX, Settlement};
use crate::api;
use crate::grpc::Requests;
use crate::names::SubscriptionName;

const FIRST_REQUEST_TIMEOUT: Duration = Duration::from_secs(60);
const DEADLINE_SECONDS_MIN: i32 = 10;
/// Most bytes of a client id that go into the name of its consumer.
const CLIENT_ID_BYTES_MAX: usize = 128;

/// What only the first request says.
pub(super) struct Opening {
    pub(super) name: SubscriptionName,
    pub(super) consumer_name: String,
    /// Libraries that extend each message as it arrives also give a client id. A program that calls the API
    /// itself seldom does, and may extend only some.
    pub(super) sends_receipts: bool,
    /// Whether the client expects responses without messages, as from protocol version 1 on. With
    /// exactly-once, an older client for .NET waits forever for its own receipt of such a response.
    pub(super) takes_empty_responses: bool,
    pub(super) lease: Duration,
    /// The client's limit of outstanding messages, which may exceed the window.
    pub(super) wanted_count: Option<u64>,
    pub(super) window_messages: u32,
    pub(super) window_bytes: u64,
}

/// What any request may say.
pub(super) struct Update {
    pub(super) lease: Option<Duration>,
    pub(super) settlements: Vec<Settlement>,
    /// Total size of the ack ids.
    pub(super) bytes: usize,
    /// A client that takes empty responses ends the stream unless one follows.
    pub(super) is_ping: bool,
}

impl Opening {
    pub(super) async fn read(requests: &mut Requests) -> Result<(Self, Update), Status> {
        let first = tokio::time::timeout(FIRST_REQUEST_TIMEOUT, requests.next()).await;
        let first = first.map_err(|_| Status::unavailable("The first request did not come in time."))??;
        let mut first = first.ok_or_else(|| Status::invalid_argument("The stream has no request."))?;
        let client_id = &first.client_id[..first.client_id.floor_char_boundary(CLIENT_ID_BYTES_MAX)];
        let opening = Self {
            name: SubscriptionName::parse(&take(&mut first.subscription))?,
            consumer_name: format!("pubsub {client_id}").trim_end().to_owned(),
            sends_receipts: !client_id.is_empty(),
            takes_empty_responses: take(&mut first.protocol_version) > 0,
            lease: lease(first.stream_ack_deadline_seconds)?,
            wanted_count: u64::try_from(first.max_outstanding_messages).ok().filter(|count| *count > 0),
            window_messages: match take(&mut first.max_outstanding_messages) {
                ..=0 => CONSUMER_WINDOW_MESSAGES_MAX,
                limit => limit.min(CONSUMER_WINDOW_MESSAGES_MAX.into()) as u32,
            },
            window_bytes: match take(&mut first.max_outstanding_bytes) {
                ..=0 => u64::MAX,
                limit => limit as u64,
            },
        };
        Ok((opening, Update { is_ping: true, ..Update::read(first)? }))
    }
}

impl Update {
    pub(super) fn read(request: api::StreamingPullRequest) -> Result<Self, Status> {
        for (field, is_set) in [
            ("subscription", !request.subscription.is_empty()),
            ("max_outstanding_messages", request.max_outstanding_messages != 0),
            ("max_outstanding_bytes", request.max_outstanding_bytes != 0),
            ("protocol_version", request.protocol_version != 0),
        ] {
            if is_set {
                return Err(Status::invalid_argument(format!("Only the first request may set {field}.")));
            }
        }
        if request.modify_deadline_ack_ids.len() != request.modify_deadline_seconds.len() {
            let text = "modify_deadline_ack_ids and modify_deadline_seconds must have the same length.";
            return Err(Status::invalid_argument(text));
        }
        let bytes =
            acks::checked_bytes(&request.ack_ids)? + acks::checked_bytes(&request.modify_deadline_ack_ids)?;
        let acks = request.ack_ids.into_iter().map(|ack_id| Settlement { ack_id, change: Change::Ack });
        let mut settlements: Vec<_> = acks.collect();
        for (ack_id, seconds) in
            request.modify_deadline_ack_ids.into_iter().zip(request.modify_deadline_seconds)
        {
            settlements.push(Settlement { ack_id, change: Change::of_deadline(seconds)? });
        }
        let seconds = Some(request.stream_ack_deadline_seconds).filter(|seconds| *seconds != 0);
        Ok(Self {
            lease: seconds.map(lease).transpose()?,
            is_ping: settlements.is_empty(),
            settlements,
            bytes,
        })
    }
}

fn lease(seconds: i32) -> Result<Duration, Status> {
    if (DEADLINE_SECONDS_MIN..=DEADLINE_SECONDS_MAX).contains(&seconds) {
        return Ok(Duration::from_secs(seconds as u64));
    }
    Err(Status::invalid_argument(format!(
        "stream_ack_deadline_seconds is {seconds}, not {DEADLINE_SECONDS_MIN} to {DEADLINE_SECONDS_MAX}."
    )))
}
