//! What the management API asks the gateways of all nodes, and their answers (docs/adr/0105).
//!
//! The asking gateway has authorized its client. Gateways of different versions exchange these types as JSON,
//! so a new field needs a default.

use std::collections::BTreeMap;
use std::time::Duration;

use http::StatusCode;
use phalanx_gateway::{Gateway as _, ask_peers};
use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::call::Call;
use super::listed::{self, Filter, Items, Listed};
use super::nodes;
use super::reply::{ApiError, Result};
use crate::AmqpGateway;
use crate::statistics::{Shares, Subject};

/// Questions of one kind from a gateway at a time. A node relays 64 for all gateways together, including
/// Kafka's.
pub(crate) const QUESTIONS_MAX: usize = 8;
/// How long a question waits for its turn and for the node's relay, which gives up on a silent node earlier.
const QUESTION_WAIT: Duration = Duration::from_secs(10);
const INCOMPLETE: &str = "the figures lack a node that is not running, or that runs an older version";

#[derive(Serialize, Deserialize)]
pub(super) enum Question {
    /// The first page without `after`. Otherwise the next one, from the gateways that it has a position for.
    List {
        items: Items,
        filter: Filter,
        after: Option<BTreeMap<u64, u64>>,
    },
    Close {
        filter: Filter,
        reason: String,
    },
    /// Counts the connections of `user`, or all.
    Status {
        user: Option<String>,
    },
    /// Counts the connections that match, and their channels.
    Usage(Filter),
    /// Each side learns the counts that the other knows.
    Counts(Vec<(Subject, Shares)>),
}

/// A gateway fills in only the fields for its question.
#[derive(Default, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct Answer {
    /// Tells the gateway from all others, also from one on the same node.
    pub(super) gateway: u64,
    pub(super) node: u64,
    pub(super) items: Vec<Listed>,
    /// The position for the next page, if there is one.
    pub(super) next: Option<u64>,
    /// The connections that were counted or closed.
    pub(super) connection_count: usize,
    pub(super) channel_count: usize,
    /// The number of consumers of each stream, by its uid.
    pub(super) stream_consumers: BTreeMap<u64, u32>,
    pub(super) blocks_publishers: bool,
    pub(super) listeners: Vec<Value>,
    /// In the order of the question.
    pub(super) shares: Vec<Shares>,
}

/// The nodes that may have clients, and whose answers are missing.
#[derive(Default)]
pub(super) struct Gaps {
    silent_nodes: Vec<u64>,
    older_nodes: Vec<u64>,
    /// Why no other node could be asked.
    failure: Option<String>,
}

impl AmqpGateway {
    /// Serves [`ObjectSource::answer_peer`](phalanx_gateway::ObjectSource::answer_peer).
    pub(crate) fn answer_peer(&self, caller_name: &str, body: &[u8]) -> Option<Vec<u8>> {
        if !self.callers().is_own(caller_name) {
            return None;
        }
        let (asker, question): (u64, Question) = serde_json::from_slice(body).ok()?;
        let answer = (asker != self.state().id).then(|| self.answer_question(&question));
        serde_json::to_vec(&answer).ok()
    }

    pub(super) fn answer_question(&self, question: &Question) -> Answer {
        let node = self.settings().node_id;
        let mut answer = Answer { gateway: self.state().id, node, ..Answer::default() };
        match question {
            Question::List { items, filter, after } => {
                if let Some(after) = after.as_ref().map_or(Some(&0), |all| all.get(&answer.gateway)) {
                    (answer.items, answer.next) = listed::page(self, *items, filter, *after);
                }
            }
            Question::Close { filter, reason } => {
                let connections = filter.connections(self);
                connections.iter().for_each(|connection| connection.close(reason));
                answer.connection_count = connections.len();
            }
            Question::Status { user } => {
                let connections = Filter { only_user: user.clone(), ..Filter::default() }.connections(self);
                answer.connection_count = connections.len();
                answer.channel_count = connections.iter().map(|connection| connection.channel_count()).sum();
                for uid in connections.iter().flat_map(|connection| connection.consumed_streams()) {
                    *answer.stream_consumers.entry(uid).or_default() += 1;
                }
                answer.blocks_publishers = self.registry().blocks_publishers();
                answer.listeners = nodes::listeners(self.settings());
            }
            Question::Usage(filter) => {
                let connections = filter.connections(self);
                answer.connection_count = connections.len();
                answer.channel_count = connections.iter().map(|connection| connection.channel_count()).sum();
            }
            Question::Counts(subjects) => {
                let merge =
                    |(subject, shares): &(Subject, Shares)| self.merge_shares(subject, shares.clone());
                answer.shares = subjects.iter().map(merge).collect();
            }
        }
        answer
    }

    /// Learns another gateway's counts of a subject, and returns all that are known then.
    pub(super) fn merge_shares(&self, subject: &Subject, heard: Shares) -> Shares {
        let tally = self.topology().tally_of(subject, !heard.is_empty());
        tally.map(|tally| tally.merge(self.settings().node_id, heard)).unwrap_or_default()
    }
}

/// Returns the answers of all gateways, ordered by node. That of this gateway needs no call.
pub(super) async fn ask(call: &Call<'_>, question: &Question) -> (Vec<Answer>, Gaps) {
    let mut answers = vec![call.gateway.answer_question(question)];
    // `phalanx dev` has one gateway for all its nodes.
    if call.gateway.settings().is_dev {
        return (answers, Gaps::default());
    }
    let asking = async {
        let _turn = call.gateway.0.questions.acquire().await;
        ask_others(call.gateway, question).await
    };
    let gaps = match tokio::time::timeout(QUESTION_WAIT, Box::pin(asking)).await {
        Ok(Ok((others, gaps))) => {
            answers.extend(others);
            gaps
        }
        Ok(Err(error)) => Gaps { failure: Some(error.reason), ..Gaps::default() },
        Err(elapsed) => Gaps { failure: Some(elapsed.to_string()), ..Gaps::default() },
    };
    answers.sort_by_key(|answer| answer.node);
    (answers, gaps)
}

pub(super) async fn ask_others(gateway: &AmqpGateway, question: &Question) -> Result<(Vec<Answer>, Gaps)> {
    let state = gateway.state();
    let body = serde_json::to_vec(&(state.id, question)).expect("all keys are numbers or text");
    let found = ask_peers(&gateway.callers().own(), AmqpGateway::NAME, &body).await?;
    let mut answers = Vec::new();
    for body in found.bodies {
        let answer: Option<Answer> = serde_json::from_slice(&body)
            .map_err(|error| unavailable(format!("an answer cannot be read: {error}")))?;
        answers.extend(answer);
    }
    Ok((answers, Gaps { silent_nodes: found.silent_nodes, older_nodes: found.older_nodes, failure: None }))
}

impl Gaps {
    pub(super) fn add(&mut self, other: Self) {
        self.silent_nodes.extend(other.silent_nodes);
        self.older_nodes.extend(other.older_nodes);
        self.failure = self.failure.take().or(other.failure);
    }

    /// For an action, which must have reached every node.
    pub(super) fn require_none(&self) -> Result<()> {
        self.require_no_silence()?;
        match self.older_nodes.first() {
            Some(node) => Err(incomplete(&format!("node {node} runs an older version"))),
            None => Ok(()),
        }
    }

    /// For a list. It is still served during an upgrade, as the older nodes serve theirs.
    pub(super) fn require_no_silence_for(&self, call: &Call<'_>) -> Result<()> {
        self.warn(call);
        self.require_no_silence()
    }

    /// For a response that programs need while a node is down. As in RabbitMQ, it may lack the nodes that
    /// `/api/nodes` shows as not running.
    pub(super) async fn require_running_nodes(mut self, call: &Call<'_>) -> Result<()> {
        self.warn(call);
        if !self.silent_nodes.is_empty() {
            let nodes = call.gateway.callers().own().admin().status().await?.nodes;
            self.silent_nodes.retain(|id| nodes.iter().any(|node| node.node == *id && node.reachable));
        }
        self.require_no_silence()
    }

    pub(super) fn warn(&self, call: &Call<'_>) {
        if !self.silent_nodes.is_empty() || !self.older_nodes.is_empty() || self.failure.is_some() {
            call.warn(INCOMPLETE);
        }
    }

    fn require_no_silence(&self) -> Result<()> {
        match (&self.failure, self.silent_nodes.first()) {
            (Some(failure), _) => Err(incomplete(&format!("the other nodes cannot be asked ({failure})"))),
            (None, Some(node)) => Err(incomplete(&format!("node {node} does not answer"))),
            (None, None) => Ok(()),
        }
    }
}

fn incomplete(cause: &str) -> ApiError {
    unavailable(format!(
        "{cause}, so the request does not cover all connections. `phalanx connection list` shows the others"
    ))
}

fn unavailable(reason: String) -> ApiError {
    ApiError::new(StatusCode::SERVICE_UNAVAILABLE, reason)
}
