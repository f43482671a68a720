//! The numbered messages of `phalanx demo`: sent behind a progress bar, and counted as they arrive.

use std::time::{Duration, Instant};

use phalanx_client::{Consumer, Error, Message, Producer};
use tokio::sync::{mpsc, watch};
use tokio::task::JoinHandle;

use crate::terminal::output::progress;

/// Size of a body, bytes: the number of the message, and padding.
pub const BODY_BYTES: usize = 256;
/// Maximum number of unconfirmed sends.
pub const WINDOW: usize = 1024;
/// Time without a delivery after which missing messages count as lost.
const STALL_DEADLINE: Duration = Duration::from_secs(60);

/// What the consumer received.
#[derive(Default)]
pub struct ArrivalLog {
    /// Numbers that arrived.
    pub consumed: u64,
    /// Deliveries of a number that had arrived before.
    pub redelivered: u64,
    /// Numbers that first arrived after a higher one.
    pub out_of_order: u64,
}

/// Sends numbered messages without waiting for each. Returns the time of each confirmation, after that of the
/// start.
pub fn send(
    producer: Producer,
    messages: u64,
    halfway: watch::Sender<bool>,
) -> JoinHandle<Result<Vec<Instant>, Error>> {
    tokio::spawn(send_all(producer, messages, halfway))
}

async fn send_all(
    producer: Producer,
    messages: u64,
    halfway: watch::Sender<bool>,
) -> Result<Vec<Instant>, Error> {
    let (confirmations, mut waiting) = mpsc::channel(WINDOW);
    let sender = async move {
        for number in 0..messages {
            let mut body = vec![b'.'; BODY_BYTES];
            body[..8].copy_from_slice(&number.to_be_bytes());
            let confirmation = producer.enqueue(Message::new(body)).await?;
            if confirmations.send(confirmation).await.is_err() {
                break;
            }
        }
        drop(confirmations);
        producer.close().await
    };
    let receiver = async move {
        let bar = progress::bar(Some(messages), "confirmed");
        let mut times = vec![Instant::now()];
        while let Some(confirmation) = waiting.recv().await {
            confirmation.await?;
            times.push(Instant::now());
            bar.inc(1);
            if times.len() as u64 > messages / 2 {
                halfway.send_replace(true);
            }
        }
        bar.finish_and_clear();
        Ok(times)
    };
    let (times, ()) = tokio::try_join!(receiver, sender)?;
    Ok(times)
}

/// Consumes until every number has arrived once.
pub fn consume(consumer: Consumer, messages: u64) -> JoinHandle<Result<ArrivalLog, Error>> {
    tokio::spawn(consume_all(consumer, messages))
}

async fn consume_all(mut consumer: Consumer, messages: u64) -> Result<ArrivalLog, Error> {
    let mut arrivals = ArrivalLog::default();
    let mut first_time = vec![true; usize::try_from(messages).unwrap_or(usize::MAX)];
    let mut highest = None;
    while arrivals.consumed < messages {
        // Messages that are still missing are reported as lost.
        let Ok(Some(delivery)) = tokio::time::timeout(STALL_DEADLINE, consumer.next()).await else { break };
        let delivery = delivery?;
        let number = delivery
            .body()
            .get(..8)
            .and_then(|bytes| bytes.try_into().ok())
            .map_or(u64::MAX, u64::from_be_bytes);
        match first_time.get_mut(usize::try_from(number).unwrap_or(usize::MAX)) {
            Some(first) if *first => {
                *first = false;
                arrivals.consumed += 1;
                arrivals.out_of_order += u64::from(highest.is_some_and(|highest| number < highest));
                highest = Some(number);
            }
            _ => arrivals.redelivered += 1,
        }
        // No need to wait for the response: the client retries an acknowledgement that is lost.
        drop(delivery.ack());
    }
    consumer.close().await?;
    Ok(arrivals)
}
