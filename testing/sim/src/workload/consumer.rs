//! A streaming consumer. It acknowledges most of what it gets, nacks some, is too slow for some, and detaches
//! now and then.

use std::time::Duration;

use phalanx_client::{Consumer, Delivery, Id, ReturnReason};

use super::{Actor, Phase, number_of, outcome};
use crate::history::{Action, DeliveryRecord, EventKind, LeaseEnd};

/// Deadline of `open`.
const OPEN_DEADLINE: Duration = Duration::from_secs(3);
/// Deadline of a settle.
const SETTLE_DEADLINE: Duration = Duration::from_secs(4);
/// Number of priorities. A consumer's id decides which one it has.
const PRIORITIES: u64 = 3;
/// Interval at which the phase is checked.
const PHASE_CHECK_INTERVAL: Duration = Duration::from_millis(100);

pub(super) async fn run(mut actor: Actor) {
    let mut holder = actor.shared.new_id();
    while actor.shared.phase() != Phase::Stopped {
        if actor.random.chance(40) {
            holder = actor.shared.new_id();
        }
        consume_until_detached(&mut actor, holder).await;
        actor.pause(10..200).await;
    }
}

/// Attaches once, and handles deliveries until the stream ends or the consumer leaves.
async fn consume_until_detached(actor: &mut Actor, holder: u64) {
    let window = actor.random.within(1..16) as u32;
    let extends = actor.random.chance(50).then_some(Duration::from_secs(60));
    let builder = actor.client.consumer(actor.queue.name()).consumer_id(Id::from_u128(u128::from(holder)));
    let builder = builder.window(window).max_processing(extends).settle_deadline(SETTLE_DEADLINE);
    // Where one consumer is active, one with a higher priority may take over.
    let builder = builder.priority((holder % PRIORITIES) as u32);
    let Ok(mut consumer) = builder.open_deadline(OPEN_DEADLINE).open().await else { return };
    let mut left = actor.random.within(5..80);
    while actor.shared.phase() != Phase::Stopped {
        let delivery = match tokio::time::timeout(PHASE_CHECK_INTERVAL, consumer.next()).await {
            Err(_) => continue,
            Ok(Some(Ok(delivery))) => delivery,
            Ok(Some(Err(_)) | None) => return,
        };
        handle(actor, holder, delivery).await;
        left = left.saturating_sub(1);
        if left == 0 && actor.shared.phase() == Phase::Work {
            break;
        }
    }
    leave(actor, consumer).await;
}

async fn leave(actor: &mut Actor, consumer: Consumer) {
    // Half of them leave without closing.
    if actor.random.chance(50)
        && let Err(error) = consumer.close().await
    {
        crate::trace::record(&format!("a consumer's goodbye: {error}"));
    }
}

async fn handle(actor: &mut Actor, holder: u64, delivery: Delivery) {
    actor.recorder.add(EventKind::Deliver(DeliveryRecord {
        queue: actor.queue.number,
        holder,
        token: delivery.token(),
        sequence: delivery.sequence(),
        message: number_of(delivery.body()),
        attempt: delivery.attempt(),
        redelivery: delivery.redelivery().map(reason),
        left_ms: delivery.lease_left().as_millis() as u64,
    }));
    let dice = if actor.shared.phase() == Phase::Work { actor.random.within(0..100) } else { 0 };
    match dice {
        0..75 => settle(actor, holder, delivery, Action::Ack).await,
        75..85 => {
            let delay_ms = if actor.random.chance(60) { 0 } else { actor.random.within(10..1_500) };
            settle(actor, holder, delivery, Action::Nack { delay_ms }).await;
        }
        85..88 => settle(actor, holder, delivery, Action::Reject).await,
        88..93 => {
            extend(actor, holder, &delivery).await;
            actor.pause(10..600).await;
            settle(actor, holder, delivery, Action::Ack).await;
        }
        93..96 => {
            // Settles when the lease may be over. The server decides whether it is.
            let beyond = actor.queue.lease + Duration::from_millis(actor.random.within(0..1_500));
            tokio::time::sleep(beyond).await;
            settle(actor, holder, delivery, Action::Ack).await;
        }
        _ => drop(delivery),
    }
    if actor.shared.phase() == Phase::Work {
        actor.pause(0..60).await;
    }
}

fn left_ms(delivery: &Delivery) -> u64 {
    if delivery.is_lost() { 0 } else { delivery.lease_left().as_millis() as u64 }
}

async fn extend(actor: &mut Actor, holder: u64, delivery: &Delivery) {
    let (queue, token, left_ms) = (actor.queue.number, delivery.token(), left_ms(delivery));
    let op = actor.recorder.begin(|op| EventKind::Settle {
        op,
        queue,
        holder,
        token,
        action: Action::Extend,
        left_ms,
    });
    let end = outcome::of_settle(delivery.extend(None).await);
    actor.recorder.add(EventKind::SettleEnd { op, end });
}

async fn settle(actor: &mut Actor, holder: u64, delivery: Delivery, action: Action) {
    let (queue, token, left_ms) = (actor.queue.number, delivery.token(), left_ms(&delivery));
    let op = actor.recorder.begin(|op| EventKind::Settle { op, queue, holder, token, action, left_ms });
    let settlement = match action {
        Action::Nack { delay_ms } => delivery.nack(Duration::from_millis(delay_ms)),
        Action::Reject => delivery.reject(),
        Action::Defer => delivery.defer(),
        Action::Ack | Action::Extend => delivery.ack(),
    };
    let end = outcome::of_settle(settlement.await);
    actor.recorder.add(EventKind::SettleEnd { op, end });
}

fn reason(reason: ReturnReason) -> LeaseEnd {
    match reason {
        ReturnReason::Nacked => LeaseEnd::Nacked,
        ReturnReason::Expired => LeaseEnd::Expired,
        ReturnReason::ConsumerLost => LeaseEnd::ConsumerLost,
        ReturnReason::GroupReturned => LeaseEnd::GroupReturned,
        ReturnReason::ConsumerClosed => LeaseEnd::ConsumerClosed,
        _ => LeaseEnd::Other,
    }
}
