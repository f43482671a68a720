//! Sends a stream of messages that stops at the first rejection, and reports exactly which messages were
//! stored.

use std::io::{self, Read};

use phalanx_client::{Client, Confirmation, Error, Message, Producer, Sent};
use tokio::sync::mpsc;
use tokio::task::JoinHandle;

use crate::terminal::messages::message_input;
use crate::terminal::output::progress;
use crate::terminal::output::{Failure, thousands};

/// Maximum number of unconfirmed sends.
const WINDOW: usize = 4_096;

/// Position of a message in its source: its first and last line, or its sequence twice.
pub type SourcePosition = (u64, u64);

/// A stream of messages that is being sent.
pub struct StreamSend {
    producer: Producer,
    confirmations: mpsc::Sender<(Confirmation, SourcePosition)>,
    ended: JoinHandle<StreamResult>,
    /// The message that the client rejected before sending it, if there is one.
    refusal: Option<(Error, SourcePosition)>,
}

/// Result of a stream.
#[derive(Default)]
pub struct StreamResult {
    /// Number of stored messages. They are the first ones of the stream.
    pub count: u64,
    /// Position of the last stored message.
    pub last: Option<SourcePosition>,
    /// Position of the last message after them that may be stored.
    pub last_unknown: Option<SourcePosition>,
    /// Messages that the queue had already, by their deduplication id.
    pub duplicates: u64,
    /// The first message that was not stored, or may not be: the reason and its position.
    pub refusal: Option<(Failure, SourcePosition)>,
}

impl StreamSend {
    /// Opens a stream to a queue or topic. With `is_mandatory`, a message that matches no subscription is
    /// rejected.
    ///
    /// # Errors
    /// If the queue or topic does not accept producers.
    pub async fn open(client: &Client, queue: &str, is_mandatory: bool) -> Result<Self, Error> {
        let producer = client.producer(queue).window(WINDOW).stop_on_refusal();
        let producer = if is_mandatory { producer.mandatory() } else { producer };
        let producer = producer.open().await?;
        let (confirmations, waiting) = mpsc::channel(WINDOW);
        Ok(Self {
            producer,
            confirmations,
            ended: tokio::spawn(collect_confirmations(waiting)),
            refusal: None,
        })
    }

    /// Sends the next message. `false`: the stream has ended, and [`finish`](Self::finish) returns the
    /// reason.
    pub async fn send(&mut self, message: Message, position: SourcePosition) -> bool {
        match self.producer.enqueue(message).await {
            Ok(confirmation) => self.confirmations.send((confirmation, position)).await.is_ok(),
            Err(error) => {
                self.refusal = Some((error, position));
                false
            }
        }
    }

    /// Sends the lines or JSON objects of `input`, until it ends or one is rejected. A message gets each
    /// field of `defaults` that it does not set. Returns why the input is invalid, if it is.
    ///
    /// # Errors
    /// If no thread can be started.
    pub async fn send_input(
        &mut self,
        input: Box<dyn Read + Send>,
        is_json: bool,
        defaults: Message,
    ) -> io::Result<Option<String>> {
        let mut chunks = message_input::read(input, is_json)?;
        while let Some(chunk) = chunks.recv().await {
            for read in chunk {
                let read = match read {
                    Ok(read) => read,
                    Err(why) => return Ok(Some(why)),
                };
                let lines = (read.first_line, read.last_line);
                if !self.send(with_defaults(read.message, &defaults), lines).await {
                    return Ok(None);
                }
            }
        }
        Ok(None)
    }

    /// Waits until the outcome of all messages is known.
    pub async fn finish(self) -> StreamResult {
        drop(self.confirmations);
        // The confirmations report the same errors.
        let _ = self.producer.close().await;
        let lost = |error: tokio::task::JoinError| StreamResult {
            refusal: Some((Failure::new(error.to_string()), (0, 0))),
            ..StreamResult::default()
        };
        let mut ended = self.ended.await.unwrap_or_else(lost);
        if ended.refusal.is_none() {
            ended.refusal = self.refusal.map(|(error, place)| (without_advice(error), place));
        }
        ended
    }
}

fn with_defaults(mut message: Message, defaults: &Message) -> Message {
    if message.group.is_empty() {
        message.group = defaults.group.clone();
    }
    for (own, default) in [
        (&mut message.content_type, &defaults.content_type),
        (&mut message.routing_key, &defaults.routing_key),
        (&mut message.correlation_id, &defaults.correlation_id),
        (&mut message.reply_to, &defaults.reply_to),
    ] {
        if own.is_empty() {
            own.clone_from(default);
        }
    }
    if message.priority == 0 {
        message.priority = defaults.priority;
    }
    message.ttl = message.ttl.or(defaults.ttl);
    if message.delay.is_none() && message.deliver_at.is_none() {
        message.delay = defaults.delay;
        message.deliver_at = defaults.deliver_at;
    }
    for (name, value) in &defaults.headers {
        message.headers.entry(name.clone()).or_insert_with(|| value.clone());
    }
    message
}

async fn collect_confirmations(mut waiting: mpsc::Receiver<(Confirmation, SourcePosition)>) -> StreamResult {
    let bar = progress::bar(None, "sent");
    let mut ended = StreamResult::default();
    while let Some((confirmation, place)) = waiting.recv().await {
        match confirmation.await {
            Ok(Sent { duplicate, .. }) if ended.refusal.is_none() => {
                ended.count += 1;
                ended.duplicates += u64::from(duplicate);
                ended.last = Some(place);
                bar.set_position(ended.count);
            }
            // This message's batch was already sent when the previous batch was rejected.
            Ok(_) => ended.last_unknown = Some(place),
            Err(Error::OutcomeUnknown { .. }) if ended.refusal.is_some() => ended.last_unknown = Some(place),
            Err(error) if ended.refusal.is_none() => {
                ended.last_unknown = error.is_outcome_unknown().then_some(place);
                ended.refusal = Some((without_advice(error), place));
            }
            // Not sent, because an earlier message was rejected.
            Err(_) => {}
        }
    }
    bar.finish_and_clear();
    ended
}

/// Removes advice that only fits a single send. The caller adds what is stored of the stream.
fn without_advice(error: Error) -> Failure {
    let failure = Failure::from(error);
    Failure { message: failure.message.replace("nothing was sent; ", ""), ..failure }
}

impl StreamResult {
    /// Describes which messages are stored, so that the user knows where to continue.
    pub fn stored(&self) -> String {
        let stored = match self.last {
            None => "nothing is stored".to_owned(),
            Some((_, 1)) if self.count == 1 => "line 1 is stored, nothing after it".to_owned(),
            Some((_, last)) if self.count == last => {
                format!("lines 1 to {} are stored, nothing after them", thousands(last))
            }
            Some((_, last)) => {
                let count = thousands(self.count);
                format!(
                    "the first {count} messages, up to line {}, are stored, nothing after them",
                    thousands(last)
                )
            }
        };
        match self.last_unknown {
            None => stored,
            Some((_, last)) => {
                format!("{stored} for certain; what follows up to line {} may be", thousands(last))
            }
        }
    }
}
