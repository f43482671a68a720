//! Receives and settles by single calls, with only the generated protocol code. Every call may be repeated,
//! at any node.

use std::time::Duration;

use bytes::Bytes;
use phalanx_proto::v1;
use phalanx_proto::v1::messages_client::MessagesClient;
use prost::Message as _;
use tokio::time::Instant;

use super::nodes::Nodes;
use super::{Actor, Phase, number_of};
use crate::history::{Action, DeliveryRecord, EventKind, LeaseEnd, Outcome, SettleResult};

/// Deadline of one attempt, beyond the time for which it asks the server to wait.
const ATTEMPT_DEADLINE: Duration = Duration::from_millis(1_500);
/// Most attempts of one call.
const ATTEMPTS_MAX: u64 = 6;

/// Its consumer id, and its channels.
struct Receiver {
    holder: u64,
    nodes: Nodes,
}

pub(super) async fn run(mut actor: Actor) {
    let mut receiver = Receiver { holder: actor.shared.new_id(), nodes: Nodes::of(&actor, ATTEMPT_DEADLINE) };
    while actor.shared.phase() != Phase::Stopped {
        let deliveries = receive(&mut actor, &mut receiver).await;
        for (delivery, arrived) in deliveries {
            handle(&mut actor, &mut receiver, delivery, arrived).await;
        }
        if actor.shared.phase() == Phase::Work {
            actor.pause(0..250).await;
        }
    }
}

impl Receiver {
    fn id(&self) -> bytes::Bytes {
        bytes::Bytes::copy_from_slice(&u128::from(self.holder).to_be_bytes())
    }

    fn node(&mut self, actor: &mut Actor) -> MessagesClient {
        MessagesClient::new(self.nodes.pick(&mut actor.random))
    }
}

async fn receive(actor: &mut Actor, receiver: &mut Receiver) -> Vec<(v1::Delivery, Instant)> {
    let request = actor.shared.new_id();
    let wait_ms = actor.random.within(0..600);
    let ask = v1::ReceiveRequest {
        namespace: String::new(),
        queue: actor.queue.name(),
        consumer_id: receiver.id(),
        request_id: bytes::Bytes::copy_from_slice(&(u128::from(request) << 64 | 2).to_be_bytes()),
        max_messages: actor.random.within(1..5) as u32,
        wait_ms,
        ..Default::default()
    };
    let (queue, holder) = (actor.queue.number, receiver.holder);
    let mut given = Vec::new();
    for attempt in 0..ATTEMPTS_MAX {
        let ask = v1::ReceiveRequest { repeated: attempt > 0, ..ask.clone() };
        let op = actor.recorder.begin(|op| EventKind::Receive { op, queue, holder, request });
        let mut node = receiver.node(actor);
        let answer =
            tokio::time::timeout(ATTEMPT_DEADLINE + Duration::from_millis(wait_ms), node.receive(ask)).await;
        let mut again = actor.random.chance(20) && actor.shared.phase() == Phase::Work;
        let end = match answer {
            Ok(Ok(response)) => {
                let arrived = response.into_inner().deliveries;
                arrived.iter().for_each(|delivery| record_delivery(actor, holder, delivery));
                let tokens = arrived.iter().map(|delivery| delivery.token).collect();
                given = arrived.into_iter().map(|delivery| (delivery, Instant::now())).collect();
                Outcome::Known(tokens)
            }
            failed => {
                receiver.nodes.failed();
                again = actor.shared.phase() != Phase::Stopped;
                Outcome::Unknown(
                    failed.map_or_else(|_| "no answer".to_owned(), |status| format!("{:?}", status.err())),
                )
            }
        };
        actor.recorder.add(EventKind::ReceiveEnd { op, end });
        if !again {
            break;
        }
        actor.pause(10..300).await;
    }
    given
}

/// The body of a delivery, or nothing if it cannot be decoded.
pub(super) fn body_of(delivery: &v1::Delivery) -> Bytes {
    let message = v1::Message::decode(delivery.message.clone().unwrap_or_default());
    message.map(|message| message.body).unwrap_or_default()
}

fn record_delivery(actor: &Actor, holder: u64, delivery: &v1::Delivery) {
    let redelivery = match v1::ReturnReason::try_from(delivery.redelivery) {
        Ok(v1::ReturnReason::Unspecified) => None,
        Ok(v1::ReturnReason::Nacked) => Some(LeaseEnd::Nacked),
        Ok(v1::ReturnReason::Expired) => Some(LeaseEnd::Expired),
        Ok(v1::ReturnReason::ConsumerLost) => Some(LeaseEnd::ConsumerLost),
        Ok(v1::ReturnReason::GroupReturned) => Some(LeaseEnd::GroupReturned),
        Ok(v1::ReturnReason::ConsumerClosed) => Some(LeaseEnd::ConsumerClosed),
        Err(_) => Some(LeaseEnd::Other),
    };
    actor.recorder.add(EventKind::Deliver(DeliveryRecord {
        queue: actor.queue.number,
        holder,
        token: delivery.token,
        sequence: delivery.sequence,
        message: number_of(&body_of(delivery)),
        attempt: delivery.attempt,
        redelivery,
        left_ms: delivery.lease_left_ms,
    }));
}

async fn handle(actor: &mut Actor, receiver: &mut Receiver, delivery: v1::Delivery, arrived: Instant) {
    let dice = if actor.shared.phase() == Phase::Work { actor.random.within(0..100) } else { 0 };
    let action = match dice {
        0..75 => Action::Ack,
        75..85 => Action::Nack { delay_ms: *actor.random.pick(&[0, 0, 300]) },
        85..88 => Action::Reject,
        88..92 => {
            settle(actor, receiver, &delivery, Action::Extend, arrived).await;
            Action::Ack
        }
        92..96 => {
            let beyond = actor.queue.lease + Duration::from_millis(actor.random.within(0..1_500));
            tokio::time::sleep(beyond).await;
            Action::Ack
        }
        _ => return,
    };
    settle(actor, receiver, &delivery, action, arrived).await;
}

async fn settle(
    actor: &mut Actor,
    receiver: &mut Receiver,
    delivery: &v1::Delivery,
    action: Action,
    arrived: Instant,
) {
    let (kind, delay_ms) = protocol_action(action);
    let token = delivery.token;
    let item = v1::SettleItem {
        action: kind as i32,
        tokens: vec![v1::TokenRange { first: token, last: token }],
        delay_ms,
        ..v1::SettleItem::default()
    };
    let ask = v1::SettleRequest {
        namespace: String::new(),
        queue: actor.queue.name(),
        consumer_id: receiver.id(),
        items: vec![item],
        relayed_to: None,
    };
    let (queue, holder) = (actor.queue.number, receiver.holder);
    for _ in 0..ATTEMPTS_MAX {
        let left_ms = delivery.lease_left_ms.saturating_sub(arrived.elapsed().as_millis() as u64);
        let op = actor.recorder.begin(|op| EventKind::Settle { op, queue, holder, token, action, left_ms });
        let mut node = receiver.node(actor);
        let answer = tokio::time::timeout(ATTEMPT_DEADLINE, node.settle(ask.clone())).await;
        let mut again = actor.random.chance(20) && actor.shared.phase() == Phase::Work;
        let end = match answer {
            Ok(Ok(response)) => settle_outcome(&response.into_inner(), token, kind),
            failed => {
                receiver.nodes.failed();
                again = actor.shared.phase() != Phase::Stopped;
                Outcome::Unknown(
                    failed.map_or_else(|_| "no answer".to_owned(), |status| format!("{:?}", status.err())),
                )
            }
        };
        actor.recorder.add(EventKind::SettleEnd { op, end });
        if !again {
            return;
        }
        actor.pause(5..200).await;
    }
}

/// What a settle response says about one token.
pub(super) fn settle_outcome(
    response: &v1::SettleResponse,
    token: u64,
    asked: v1::SettleAction,
) -> Outcome<SettleResult> {
    let about = response.outcomes.iter().find(|outcome| {
        outcome.tokens.as_ref().is_some_and(|range| (range.first..=range.last).contains(&token))
    });
    let Some(outcome) = about else {
        return Outcome::Unknown("the answer does not name the token".to_owned());
    };
    let done = match asked {
        v1::SettleAction::Ack => v1::SettleResult::Acked,
        v1::SettleAction::Nack | v1::SettleAction::Release | v1::SettleAction::Defer => {
            v1::SettleResult::Nacked
        }
        v1::SettleAction::Reject => v1::SettleResult::Rejected,
        v1::SettleAction::Extend | v1::SettleAction::Unspecified => v1::SettleResult::Extended,
    };
    if outcome.result == done as i32 {
        Outcome::Known(SettleResult::Done)
    } else if outcome.result == v1::SettleResult::LeaseOver as i32 {
        Outcome::Known(SettleResult::LeaseOver)
    } else {
        // Another result than the one asked for. Only an extension that comes after the end of its lease may
        // be answered with how the lease ended.
        Outcome::Unknown(format!("answered {}", outcome.result))
    }
}

/// The action in the protocol's terms, with the delay of a nack, ms.
pub(super) fn protocol_action(action: Action) -> (v1::SettleAction, u64) {
    match action {
        Action::Ack => (v1::SettleAction::Ack, 0),
        Action::Nack { delay_ms } => (v1::SettleAction::Nack, delay_ms),
        Action::Reject => (v1::SettleAction::Reject, 0),
        Action::Extend => (v1::SettleAction::Extend, 0),
        Action::Defer => (v1::SettleAction::Defer, 0),
    }
}
