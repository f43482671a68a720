//! Questions from a gateway to all gateways of its protocol, about what exists only in their memory.
//!
//! They take the way of operators' questions (docs/adr/0066), which every version serves. So a gateway that is
//! too old to understand one is told apart from a node that has no such gateway.

use bytes::Bytes;
use phalanx_client::gateways::{self, AskGatewayRequest, AskGatewayResponse};
use phalanx_client::{Client, Error};

/// Begins both question and answer. It cannot begin the JSON of an operator's question, or of its reply.
pub(super) const PREFIX: &[u8] = b"peer:";

/// What the gateways of a protocol have answered. The asking gateway is among them, if it is attached.
#[derive(Debug, Default)]
#[non_exhaustive]
pub struct PeerAnswers {
    /// The results of [`ObjectSource::answer_peer`](crate::ObjectSource::answer_peer).
    pub bodies: Vec<Bytes>,
    /// Nodes that gave no answer, and may still serve clients. Those that are known to be stopped do not count.
    pub silent_nodes: Vec<u64>,
    /// Nodes whose gateway does not know such questions.
    pub older_nodes: Vec<u64>,
}

/// Sends a question through `client`, which is [`Callers::own`](crate::Callers::own). It may arrive twice.
///
/// # Errors
/// No node took the question.
pub async fn ask_peers(client: &Client, protocol: &str, question: &[u8]) -> Result<PeerAnswers, Error> {
    let request = AskGatewayRequest {
        protocol: protocol.to_owned(),
        body: [PREFIX, question].concat().into(),
        to_all: true,
        change: None,
    };
    let AskGatewayResponse { answers, mut silent_nodes, stopped_nodes } =
        gateways::ask(client, &request).await?;
    silent_nodes.retain(|node| !stopped_nodes.contains(node));
    let mut all = PeerAnswers { silent_nodes, ..PeerAnswers::default() };
    for answer in answers {
        if answer.body.starts_with(PREFIX) {
            all.bodies.push(answer.body.slice(PREFIX.len()..));
        } else if answer.body.is_empty() {
            all.silent_nodes.push(answer.node);
        } else {
            all.older_nodes.push(answer.node);
        }
    }
    Ok(all)
}
