//! Requests from any gateway to the coordinator: to verify that a transaction may write to partitions, to
//! abort a transaction, and to report records that groups have missed.
//!
//! The nodes relay these requests as they do those of operators (ADR 0066). Gateways of different versions
//! exchange them, so fields may only be added.

use std::time::Duration;

use futures::StreamExt as _;
use phalanx_client::gateways::{self, AskGatewayRequest, Attachment, GatewayOutcome, GatewayQuestion};
use phalanx_levels::Feature;
use prost::Message as _;
use tokio::time::{sleep, timeout};

use super::ProducerClaim;
use crate::codec::ErrorCode;
use crate::coordinator::{Coordinator, TransactionTopicRow};
use crate::gateway::GatewayState;

/// The protocol name under which the coordinator receives these requests.
const PROTOCOL: &str = "~kafka.coordinator";
/// Maximum requests handled concurrently: as many as a node relays.
const QUESTIONS_MAX: usize = 256;
/// Timeout for the coordinator's response. Later requests on the client's connection wait, too.
const ANSWER_WAIT_MAX: Duration = Duration::from_secs(5);
/// The same for the report on a topic that is about to be deleted. Nothing can repeat that report later, and
/// it takes several commits, which may be slow.
pub(in crate::coordinator) const DELETION_WAIT_MAX: Duration = Duration::from_secs(15);
/// Delay between attempts to attach to the node's relay.
const ATTACH_PAUSE: Duration = Duration::from_millis(200);

/// A request to the coordinator. The sending gateway has already authorized its client.
#[derive(prost::Message)]
pub(crate) struct PeerQuestion {
    #[prost(string, tag = "1")]
    pub(crate) transactional_id: String,
    #[prost(int64, tag = "2")]
    pub(crate) producer_id: i64,
    #[prost(int32, tag = "3")]
    pub(crate) epoch: i32,
    /// The partitions that the producer is about to write to.
    #[prost(message, repeated, tag = "4")]
    pub(crate) topics: Vec<TransactionTopicRow>,
    /// Whether to add `topics` to the transaction, and begin it if necessary (KIP-890). Otherwise they are
    /// only verified.
    #[prost(bool, tag = "5")]
    pub(crate) adds: bool,
    /// If set, the request instead aborts the transaction that the producer has open in this log.
    #[prost(string, optional, tag = "6")]
    pub(crate) aborts_in: Option<String>,
    /// If not empty, the request instead reports the records that groups have missed in these partitions.
    #[prost(message, repeated, tag = "7")]
    pub(crate) gaps: Vec<TransactionTopicRow>,
    /// If set, the request instead reports the groups' unread records to the partitions of this topic.
    #[prost(string, optional, tag = "8")]
    pub(crate) topic_to_delete: Option<String>,
}

#[derive(prost::Message)]
struct PeerAnswer {
    /// An [`ErrorCode`]. Absent if the coordinator did not respond, since the body is empty then.
    #[prost(int32, optional, tag = "1")]
    error: Option<i32>,
    #[prost(uint64, tag = "2")]
    number: u64,
}

/// Sends a request to the coordinator. Returns the producer's transaction number, or 0 if it is staged.
pub(crate) async fn ask(gateway: &GatewayState, question: &PeerQuestion) -> Result<u64, ErrorCode> {
    match gateway.coordinator().await {
        Err(ErrorCode::NotCoordinator) => {}
        local => return local?.answer(gateway, question).await,
    }
    let request = AskGatewayRequest {
        protocol: PROTOCOL.to_owned(),
        body: question.encode_to_vec().into(),
        ..Default::default()
    };
    let wait_max = if question.topic_to_delete.is_some() { DELETION_WAIT_MAX } else { ANSWER_WAIT_MAX };
    let response = timeout(wait_max, gateways::ask(&gateway.own, &request)).await;
    let answer =
        response.ok().and_then(|response| PeerAnswer::decode(response.ok()?.answers.pop()?.body).ok());
    let PeerAnswer { error, number } = answer.unwrap_or_default();
    match error.and_then(|error| ErrorCode::from_number(error as i16)) {
        Some(ErrorCode::None) => Ok(number),
        error => Err(error.unwrap_or(ErrorCode::CoordinatorNotAvailable)),
    }
}

impl Coordinator {
    /// Serves the requests of other gateways. Never returns.
    pub(in crate::coordinator) async fn answer_peers(&self, gateway: &GatewayState) {
        loop {
            // The console of an older node would show the name as a protocol.
            if gateway.features.has(Feature::Markers)
                && let Ok(Attachment { questions, answers }) =
                    gateways::attach(&gateway.own, &[PROTOCOL.to_owned()]).await
            {
                let answers = &answers;
                let answer = |question: GatewayQuestion| async move {
                    let id = question.id;
                    let outcome = self.answer_relayed(gateway, question).await;
                    let error = Some(outcome.err().unwrap_or_default() as i32);
                    let body = PeerAnswer { error, number: outcome.unwrap_or(0) }.encode_to_vec();
                    // If the stream has ended, the node has already told the sender.
                    let _ = answers.send((id, GatewayOutcome::Unknown, body.into())).await;
                };
                questions.for_each_concurrent(QUESTIONS_MAX, answer).await;
            }
            sleep(ATTACH_PAUSE).await;
        }
    }

    async fn answer_relayed(
        &self,
        gateway: &GatewayState,
        relayed: GatewayQuestion,
    ) -> Result<u64, ErrorCode> {
        if !gateway.callers.is_own(&relayed.caller) {
            return Err(ErrorCode::ClusterAuthorizationFailed);
        }
        let question = PeerQuestion::decode(relayed.request.unwrap_or_default().body);
        self.answer(gateway, &question.map_err(|_| ErrorCode::InvalidRequest)?).await
    }

    async fn answer(&self, gateway: &GatewayState, question: &PeerQuestion) -> Result<u64, ErrorCode> {
        if let Some(name) = &question.topic_to_delete {
            Box::pin(self.report_lags(gateway, name)).await;
            return Ok(0);
        }
        if !question.gaps.is_empty() {
            let mut partitions = Vec::new();
            for topic in &question.gaps {
                partitions.extend(topic.partitions.iter().map(|index| (topic.name.clone(), *index)));
            }
            self.book_missed(gateway, partitions).await;
            return Ok(0);
        }
        let &PeerQuestion { producer_id, epoch, .. } = question;
        if let Some(log) = &question.aborts_in {
            return Box::pin(self.end_open(gateway, log, Some((producer_id, epoch)))).await.map(|()| 0);
        }
        let claim = ProducerClaim { id: &question.transactional_id, producer_id, epoch: epoch as i16 };
        let mut outcome = self.verify(claim, &question.topics).await;
        if question.adds && outcome == Err(ErrorCode::InvalidTxnState) {
            outcome = Box::pin(self.begin_transaction(gateway, claim, &question.topics, 0)).await;
        }
        self.confirm_fatal(outcome).await
    }
}
