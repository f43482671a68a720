//! Clients of a partitioned queue. Consumers change between windows, credit and single calls. Once the faults
//! are over they stay with what they have, so a part that they forget keeps the run from ending.

use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use phalanx_client::{
    Annotations, CreditEvent, Error, Extended, Id, Message, QueueSettings, ReceiveOptions, ReceivedMessage,
    SettleItem,
};
use tokio::time::timeout;

use super::{Actor, CALL_DEADLINE, DEDUP_WINDOW, NEVER_PARKED, Phase, RESUME, number_of};
use crate::history::EventKind;

const PARTS: u32 = 3;
const GROUPS: u64 = 6;
/// How long a consumer waits for a message before it looks at the phase.
const WAIT: Duration = Duration::from_millis(300);

pub(super) async fn send(mut actor: Actor) {
    while actor.shared.phase() == Phase::Work && create(&actor).await.is_err() {
        actor.pause(50..150).await;
    }
    let mut counts = [0_u64; GROUPS as usize];
    while actor.shared.phase() == Phase::Work {
        let group = actor.random.within(0..GROUPS) as u8;
        let number = counts[usize::from(group)] + 1;
        // All groups use the same ids. After a failure, and now and then, the next send repeats this one.
        let message = Message::new(number.to_be_bytes().to_vec())
            .group(vec![group])
            .deduplication_id(number.to_string());
        if let Ok(sent) = actor.client.send(actor.queue.name(), [message]).await {
            counts[usize::from(group)] += u64::from(actor.random.chance(85));
            actor.recorder.add(EventKind::InPart {
                group,
                number,
                sequence: sent[0].sequence,
                is_delivered: false,
            });
        }
        actor.pause(10..120).await;
    }
    actor.shared.sending.fetch_sub(1, Relaxed);
}

async fn create(actor: &Actor) -> Result<(), Error> {
    let mut settings = Extended::from(QueueSettings {
        lease: Some(actor.queue.lease),
        resume: Some(RESUME),
        max_deliveries: Some(NEVER_PARKED),
        dedup_window: Some(DEDUP_WINDOW),
        ..QueueSettings::default()
    });
    settings.extra.parts = Some(PARTS);
    let admin = actor.client.admin();
    admin.extended().create_queue(&actor.queue.name(), "", settings, Annotations::new()).await.map(drop)
}

pub(super) async fn consume(mut actor: Actor) {
    while actor.shared.phase() != Phase::Stopped {
        let result = match actor.random.within(0..3) {
            0 => by_window(&mut actor).await,
            1 => by_credit(&mut actor).await,
            _ => by_calls(&mut actor).await,
        };
        if let Err(error) = result {
            crate::trace::record(&format!("a consumer of parts: {error}"));
        }
        actor.pause(10..80).await;
    }
}

fn goes_on(actor: &mut Actor) -> bool {
    match actor.shared.phase() {
        Phase::Work => actor.random.chance(95),
        phase => phase != Phase::Stopped,
    }
}

async fn by_window(actor: &mut Actor) -> Result<(), Error> {
    let builder = actor.client.consumer(actor.queue.name()).window(*actor.random.pick(&[1, 8]));
    let mut consumer = builder.open_deadline(CALL_DEADLINE).open().await?;
    while goes_on(actor) {
        let Ok(next) = timeout(WAIT, consumer.next()).await else { continue };
        let delivery = next.ok_or(Error::Closed)??;
        record(actor, delivery.message(), delivery.sequence());
        drop(if actor.random.chance(10) { delivery.nack(Duration::ZERO) } else { delivery.ack() });
    }
    consumer.close().await
}

async fn by_credit(actor: &mut Actor) -> Result<(), Error> {
    let builder = actor.client.consumer(actor.queue.name());
    let mut stream = builder.open_deadline(CALL_DEADLINE).open_with_credit().await?;
    while goes_on(actor) {
        let credit = actor.random.within(1..5) as u32;
        stream.set_credit(credit);
        if actor.shared.phase() == Phase::Work && actor.random.chance(20) {
            stream.drain();
        }
        let Ok(event) = timeout(WAIT, stream.next()).await else { continue };
        if let CreditEvent::Deliveries(messages) = event? {
            assert!(messages.len() <= credit as usize, "the parts have delivered more than the credit");
            acknowledge(actor, stream.id(), &messages).await?;
        }
    }
    stream.close().await
}

async fn by_calls(actor: &mut Actor) -> Result<(), Error> {
    let id = actor.client.random_id();
    let mut options = ReceiveOptions::default();
    options.messages = 4;
    options.wait = WAIT;
    while goes_on(actor) {
        let messages = actor.client.receive_as(actor.queue.name(), id, options.clone()).await?;
        acknowledge(actor, id, &messages).await?;
    }
    Ok(())
}

async fn acknowledge(actor: &mut Actor, consumer: Id, messages: &[ReceivedMessage]) -> Result<(), Error> {
    messages.iter().for_each(|one| record(actor, &one.message, one.sequence));
    let acks: Vec<_> = messages.iter().map(|one| SettleItem::ack(one.token)).collect();
    actor.client.settle_as(actor.queue.name(), consumer, &acks).await.map(drop)
}

fn record(actor: &Actor, message: &Message, sequence: u64) {
    let number = number_of(&message.body);
    actor.recorder.add(EventKind::InPart { group: message.group[0], number, sequence, is_delivered: true });
}
