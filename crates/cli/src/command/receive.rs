//! `phalanx receive`: receives messages once, prints them, and acknowledges them.

use std::collections::VecDeque;
use std::time::Duration;

use futures::future::join_all;
use phalanx_client::{Delivery, RejectDetails, Settlement, Transaction};
use phalanx_terminal::messages::message_output::{self, MessageOutput};
use phalanx_terminal::messages::print;
use phalanx_terminal::output::{self, Failure, Outcome};

use crate::args::{CommonArgs, OutputFormat, ReceiveArgs};
use crate::command::{connect, with_create_hint};

/// While a slow reader reads, leases are extended after this part of their time.
const EXTENSIONS_PER_LEASE: u32 = 3;

/// Runs `phalanx receive`.
pub async fn run(args: ReceiveArgs, common: &CommonArgs) -> Outcome {
    let output = if args.json { OutputFormat::Json } else { common.output };
    let common = &CommonArgs { output, ..common.clone() };
    let client = connect(common).await?;
    let mut receiver = client.receiver(&args.queue);
    if let Some(ms) = args.lease {
        receiver = receiver.lease(Duration::from_millis(ms));
    }
    if args.auto_ack {
        receiver = receiver.auto_ack();
    }
    let received = match args.sequence.as_slice() {
        [] => receiver.receive(args.count, Duration::from_millis(args.wait)).await,
        sequences => receiver.receive_parked(sequences).await,
    };
    let deliveries = received.map_err(with_create_hint("queue", &args.queue))?;
    if deliveries.is_empty() {
        if common.output == OutputFormat::Table {
            output::note("nothing to receive");
        }
        return Ok(());
    }
    let text = |delivery| print::delivery(delivery, common.output, args.headers);
    let texts: Vec<Vec<u8>> = deliveries.iter().map(text).collect::<Result<_, _>>()?;
    if args.no_ack {
        output::print_bytes(&texts.concat(), false);
        return Ok(());
    }
    let (settle, done) = chosen_settle(&args);
    let mut printer = MessagePrinter {
        output: MessageOutput::open()?,
        lease: deliveries.iter().map(Delivery::lease_left).min().filter(|_| !args.auto_ack),
        untaken: deliveries.into(),
        // With `--keep`, the state of the group and all acknowledgements are written in one transaction.
        settle: args.keep.is_none().then_some(settle),
        taken: Vec::new(),
        answers: Vec::new(),
    };
    printer.output.write(texts);
    let printed = printer.run().await;
    let MessagePrinter { untaken, taken, answers, .. } = printer;
    if let (Some(state), Ok(())) = (&args.keep, &printed) {
        let kept = |transaction: Transaction, delivery| transaction.ack_and_keep(delivery, state.clone());
        let transaction = taken.into_iter().fold(client.transaction(), kept);
        return transaction.commit().await.map(drop).map_err(Failure::from);
    }
    // In reverse order, because returning a message ends the leases of later messages of its group.
    join_all(taken.into_iter().chain(untaken).rev().map(Delivery::release)).await;
    let (count, settled) = (answers.len() as u64, all_settled(answers, done).await);
    printed.map_err(|failure| {
        let fate = message_output::describe_fate(count, done, args.auto_ack);
        Failure { message: format!("{} ({fate})", failure.message), ..failure }
    })?;
    settled
}

/// How to settle the messages, and the word for it.
fn chosen_settle(args: &ReceiveArgs) -> (Settle, &'static str) {
    match args.cause.clone() {
        Some(cause) => (Box::new(move |one| one.reject_with(RejectDetails::new(&cause))), "rejected"),
        None if args.reject => (Box::new(Delivery::reject), "rejected"),
        None if args.defer => (Box::new(Delivery::defer), "deferred"),
        None => (Box::new(Delivery::ack), "acknowledged"),
    }
}

/// Messages that are being written to standard output.
struct MessagePrinter {
    output: MessageOutput,
    /// Time left of the shortest lease; `None`: the server has acknowledged the messages already.
    lease: Option<Duration>,
    untaken: VecDeque<Delivery>,
    /// How to settle a message that the reader has; `None`: it is collected in `taken`.
    settle: Option<Settle>,
    taken: Vec<Delivery>,
    answers: Vec<Settlement>,
}

impl MessagePrinter {
    /// Runs until the reader has all messages, and extends their leases while it reads. A reader that has
    /// read nothing when the leases end may be waiting for this process to exit, so that is an error.
    async fn run(&mut self) -> Outcome {
        let mut has_begun = false;
        while !self.untaken.is_empty() {
            let pause = self.lease.map(|lease| if has_begun { lease / EXTENSIONS_PER_LEASE } else { lease });
            tokio::select! {
                taken = self.output.taken() => {
                    has_begun = true;
                    for delivery in self.untaken.drain(..taken?.min(self.untaken.len())) {
                        match &self.settle {
                            Some(settle) => self.answers.push(settle(delivery)),
                            None => self.taken.push(delivery),
                        }
                    }
                }
                () = tokio::time::sleep(pause.unwrap_or_default()), if pause.is_some() => {
                    if !has_begun {
                        return Err(Failure::new("standard output was not read before the lease ended"));
                    }
                    self.untaken.iter().chain(&self.taken).for_each(|delivery| drop(delivery.extend(None)));
                }
            }
        }
        Ok(())
    }
}

type Settle = Box<dyn Fn(Delivery) -> Settlement + Send + Sync>;

async fn all_settled(answers: Vec<Settlement>, done: &str) -> Outcome {
    match join_all(answers).await.into_iter().find_map(Result::err) {
        None => Ok(()),
        Some(error) => {
            let failure = Failure::from(error);
            Err(Failure { message: format!("printed, but not {done}: {}", failure.message), ..failure })
        }
    }
}
