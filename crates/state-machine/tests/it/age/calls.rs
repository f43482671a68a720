//! The calls that all protocols make.

use bytes::Bytes;
use phalanx_state_machine::command::{
    Append, AppendBatch, CommandKind, CreateQueue, MessageRecords, NewMessage, ProducerSequence, QueueKind,
    QueueSettings, Receive, Send, Settle, SettleAction, SettleItem, TokenRange,
};
use phalanx_state_machine::ids::{Id128, QueueUid, Token};
use phalanx_state_machine::reply::Reply;
use prost::Message as _;

use super::cluster::Cluster;
use crate::topics::Shown;

pub const NAMESPACE: &str = "default";
pub const TENANT_HEADER: &str = "tenant";

pub fn queue(name: impl Into<String>, settings: QueueSettings) -> CreateQueue {
    CreateQueue { namespace: NAMESPACE.into(), name: name.into(), settings, ..CreateQueue::default() }
}

pub fn topic(name: impl Into<String>, settings: QueueSettings) -> CreateQueue {
    CreateQueue { kind: QueueKind::Topic.into(), ..queue(name, settings) }
}

/// A message whose ordering key is also its tenant.
pub fn message(group: &str) -> NewMessage {
    let group = Bytes::copy_from_slice(group.as_bytes());
    let shown = Shown { headers: [(TENANT_HEADER.to_owned(), group.clone())].into(), ..Shown::default() };
    NewMessage { payload: shown.encode_to_vec().into(), group, ..NewMessage::default() }
}

pub fn send(cluster: &mut Cluster, uid: QueueUid, messages: Vec<NewMessage>) {
    let request = Some(cluster.new_id());
    cluster.call(CommandKind::Send(Send { uid, request, messages, ..Send::default() }));
}

/// A send of a native producer.
pub fn produce(uid: QueueUid, producer: Id128, producer_sequence: u64) -> CommandKind {
    let messages = vec![message("")];
    CommandKind::Send(Send { uid, producer: Some(producer), producer_sequence, messages, ..Send::default() })
}

/// A batch of one record, of one of Kafka's producers.
pub fn batch(id: u64, first: u32) -> AppendBatch {
    AppendBatch {
        send: Send { messages: vec![message("")], ..Send::default() },
        contents: vec![MessageRecords { count: 1, ..MessageRecords::default() }],
        producer: Some(ProducerSequence { id, epoch: 0, first }),
        ..AppendBatch::default()
    }
}

pub fn append(uid: QueueUid, batch: AppendBatch) -> CommandKind {
    CommandKind::Append(Append { uid, batches: vec![batch] })
}

/// Receives all that waits, as a consumer that is never seen again.
pub fn receive(cluster: &mut Cluster, uid: QueueUid) -> (Id128, Vec<Token>) {
    let consumer = cluster.new_id();
    (consumer, receive_with(cluster, Receive { uid, consumer, ..Receive::default() }))
}

pub fn receive_with(cluster: &mut Cluster, receive: Receive) -> Vec<Token> {
    let receive = Receive { request: cluster.new_id(), messages_max: 1_024, bytes_max: u64::MAX, ..receive };
    match cluster.call(CommandKind::Receive(receive)).replies.remove(0) {
        Reply::Received { deliveries, .. } => deliveries.iter().map(|delivery| delivery.token).collect(),
        other => panic!("{other:?}"),
    }
}

pub fn settle(uid: QueueUid, consumer: Id128, action: SettleAction, tokens: &[Token]) -> Settle {
    let tokens = tokens.iter().map(|token| TokenRange { first: *token, last: *token }).collect();
    Settle {
        uid,
        consumer,
        items: vec![SettleItem { action: action.into(), tokens, ..SettleItem::default() }],
    }
}

/// Receives and acknowledges all that waits. Returns the number of messages.
pub fn drain(cluster: &mut Cluster, uid: QueueUid) -> usize {
    let (consumer, tokens) = receive(cluster, uid);
    cluster.call(CommandKind::Settle(settle(uid, consumer, SettleAction::Ack, &tokens)));
    tokens.len()
}
