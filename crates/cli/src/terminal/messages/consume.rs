//! Prints the messages of a consumer as they arrive, or runs a command for each, and settles them.

use std::collections::VecDeque;
use std::time::Duration;

use futures::future::FutureExt as _;
use futures::stream::StreamExt as _;
use phalanx_client::{Client, Consumer, ConsumerInfo, Delivery, Error, Settlement};

use crate::terminal::messages::message_output::{self, MessageOutput};
use crate::terminal::messages::print;
use crate::terminal::output::{self, Failure, Outcome, OutputFormat, messages};
use crate::terminal::worker::{CommandExit, StopSignals, run_command};

/// With neither `--follow` nor `--count`: after this long without a message, the queue is asked whether it is
/// empty.
const IDLE: Duration = Duration::from_millis(300);
/// After a stop signal, the reader of standard output has this long to finish reading.
const STOP_PAUSE: Duration = Duration::from_millis(100);

/// What to do with the messages, and when to stop.
pub struct ConsumeOptions {
    /// The consumer's queue.
    pub queue: String,
    /// Stop after this many acknowledged messages.
    pub count: Option<u64>,
    /// Wait for more messages when the queue is empty.
    pub follow: bool,
    /// Maximum number of messages that are printed together.
    pub window: u32,
    /// Whether the server acknowledges messages when it delivers them.
    pub auto_ack: bool,
    /// The shell command that processes each message; `None`: messages are printed.
    pub exec: Option<String>,
    /// Time until a message that the command failed on is delivered again.
    pub nack_delay: Duration,
    /// Exit status with which the command rejects its message.
    pub reject_status: Option<i32>,
    /// How messages are printed.
    pub output: OutputFormat,
    /// Print headers and the other fields, too.
    pub headers: bool,
}

/// Consumes until the options or a signal say to stop, and closes the consumer.
pub async fn consume(client: Client, mut consumer: Consumer, options: ConsumeOptions) -> Outcome {
    let mut consume_run = ConsumeRun {
        stop: StopSignals::watch()?,
        output: if options.exec.is_some() { None } else { Some(MessageOutput::open()?) },
        options,
        pending_acks: VecDeque::new(),
        acked_count: 0,
        output_failed: false,
    };
    let outcome = consume_run.consume(&client, &mut consumer).await;
    let outcome = outcome.and(consume_run.collect_acks(true).await);
    let outcome = outcome.map_err(|failure| consume_run.with_message_fate(failure));
    // Closing the consumer returns the unsettled messages to the queue at once.
    let closed = consumer.close().await.map_err(Failure::from);
    if consume_run.options.output == OutputFormat::Table && outcome.is_ok() {
        output::note(&format!("{} acknowledged", messages(consume_run.acked_count)));
    }
    outcome.and(closed)
}

struct ConsumeRun {
    options: ConsumeOptions,
    stop: StopSignals,
    /// `None`: a command processes the messages.
    output: Option<MessageOutput>,
    /// Acknowledgements that are not confirmed yet. The next messages are printed in the meantime.
    pending_acks: VecDeque<Settlement>,
    /// Messages acknowledged.
    acked_count: u64,
    output_failed: bool,
}

impl ConsumeRun {
    async fn consume(&mut self, client: &Client, consumer: &mut Consumer) -> Outcome {
        while !self.stop.has_arrived() {
            if self.left() == Some(0) {
                self.collect_acks(true).await?;
                if self.left() == Some(0) {
                    return Ok(());
                }
            }
            let Some(chunk) = self.next(client, consumer).await? else { return Ok(()) };
            match &self.options.exec {
                None => self.print(chunk).await?,
                Some(command) => {
                    let command = command.clone();
                    for delivery in chunk {
                        self.execute(&command, delivery).await?;
                        if self.stop.has_arrived() {
                            break;
                        }
                    }
                }
            }
        }
        Ok(())
    }

    /// Waits for the next messages; `None` when it is time to stop.
    async fn next(
        &mut self,
        client: &Client,
        consumer: &mut Consumer,
    ) -> Result<Option<Vec<Delivery>>, Failure> {
        let bounded = self.options.count.is_some() || self.options.follow;
        let chunk_max = self.left().map_or(usize::MAX, |left| usize::try_from(left).unwrap_or(usize::MAX));
        let consumer_id = consumer.id();
        let mut chunks = consumer.ready_chunks(chunk_max.clamp(1, self.options.window as usize));
        loop {
            let chunk = tokio::select! {
                chunk = chunks.next() => chunk,
                () = self.stop.wait() => return Ok(None),
                failure = reader_gone(&mut self.output) => {
                    self.output_failed = true;
                    return Err(failure);
                }
                () = tokio::time::sleep(IDLE), if !bounded => {
                    let info = client.admin().queue_info(&self.options.queue).await?;
                    // Messages that are assigned to this consumer no longer count as ready, but are still on
                    // their way.
                    let has_undelivered = |one: &ConsumerInfo| one.consumer_id == Some(consumer_id) && one.in_hand > 0;
                    if info.ready == info.delayed && !info.consumers.iter().any(has_undelivered) {
                        return Ok(None);
                    }
                    continue;
                }
            };
            let Some(chunk) = chunk else { return Err(Failure::new("the consumer was closed")) };
            return Ok(Some(chunk.into_iter().collect::<Result<Vec<Delivery>, Error>>()?));
        }
    }

    /// Prints messages, and acknowledges each once the reader of standard output has it.
    async fn print(&mut self, chunk: Vec<Delivery>) -> Outcome {
        let Some(output) = &mut self.output else { return Ok(()) };
        let text = |delivery| print::delivery(delivery, self.options.output, self.options.headers);
        output.write(chunk.iter().map(text).collect::<Result<_, _>>()?);
        let mut untaken = chunk.into_iter();
        // Messages that the reader did not take return to the queue when the consumer is closed, and their
        // delivery does not count.
        while untaken.len() > 0 {
            tokio::select! {
                taken = output.taken() => {
                    self.output_failed = taken.is_err();
                    self.pending_acks.extend(untaken.by_ref().take(taken?).map(Delivery::ack));
                }
                () = self.stop.wait() => {
                    // The reader may have read more messages than were reported so far.
                    if let Ok(Ok(count)) = tokio::time::timeout(STOP_PAUSE, output.taken()).await {
                        self.pending_acks.extend(untaken.by_ref().take(count).map(Delivery::ack));
                    }
                    break;
                }
            }
        }
        self.collect_acks(false).await
    }

    /// Messages that are still to be consumed; `None`: no limit.
    fn left(&self) -> Option<u64> {
        self.options
            .count
            .map(|count| count.saturating_sub(self.acked_count + self.pending_acks.len() as u64))
    }

    /// Counts the acknowledgements that are confirmed; with `all`, waits for the others.
    async fn collect_acks(&mut self, all: bool) -> Outcome {
        while let Some(first) = self.pending_acks.front_mut() {
            let outcome = if all { Some(first.await) } else { first.now_or_never() };
            let Some(outcome) = outcome else { break };
            self.pending_acks.pop_front();
            match outcome {
                Ok(()) => self.acked_count += 1,
                Err(error @ Error::LeaseOver { .. }) => output::note(&format!("phalanx: {error}")),
                Err(error) => return Err(error.into()),
            }
        }
        Ok(())
    }

    /// Adds what happened to the messages, if standard output failed.
    fn with_message_fate(&self, failure: Failure) -> Failure {
        if !self.output_failed {
            return failure;
        }
        let fate = message_output::describe_fate(self.acked_count, "acknowledged", self.options.auto_ack);
        Failure { message: format!("{} ({fate})", failure.message), ..failure }
    }

    async fn execute(&mut self, command: &str, delivery: Delivery) -> Outcome {
        let variables = [
            ("PHALANX_SEQUENCE", delivery.sequence().to_string()),
            ("PHALANX_TOKEN", delivery.token().to_string()),
            ("PHALANX_ATTEMPT", delivery.attempt().to_string()),
            ("PHALANX_GROUP", String::from_utf8_lossy(&delivery.message().group).replace('\0', "")),
        ];
        let ended = run_command(command, &variables, delivery.body(), None).await;
        let settled = match ended {
            Ok(CommandExit { status: Some(0), .. }) => delivery.ack().await.map(|()| self.acked_count += 1),
            Ok(CommandExit { status: Some(status), .. }) if Some(status) == self.options.reject_status => {
                delivery.reject().await
            }
            // If the command could not run, the message is not to blame: its delivery does not count.
            Ok(ended) if ended.is_interrupted() && self.stop.has_arrived() => delivery.release().await,
            Ok(ended) => match ended.start_failure(command) {
                None => delivery.nack(self.options.nack_delay).await,
                Some(why) => {
                    drop(delivery.release());
                    return Err(Failure::new(format!("{why}; the message goes back to the queue")));
                }
            },
            Err(error) => {
                drop(delivery.release());
                return Err(Failure::new(format!("cannot run {command:?}: {error}")));
            }
        };
        match settled {
            Err(error @ Error::LeaseOver { .. }) => output::note(&format!("phalanx: {error}")),
            other => other?,
        }
        Ok(())
    }
}

/// Resolves when standard output has no reader any more.
async fn reader_gone(output: &mut Option<MessageOutput>) -> Failure {
    if let Some(output) = output {
        loop {
            if let Err(failure) = output.taken().await {
                return failure;
            }
        }
    }
    std::future::pending().await
}
