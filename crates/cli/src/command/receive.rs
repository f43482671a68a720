//! `phalanx receive`: receives messages once, prints them, and acknowledges them.

use std::collections::VecDeque;
use std::time::Duration;

use futures::future::join_all;
use phalanx_client::{
    Client, Delivery, HeaderChanges, HoldOptions, Id, Receiver, RejectDetails, SettleItem, Settlement,
};

use crate::args::{CommonArgs, OutputFormat, ReceiveArgs};
use crate::command::{connect, with_create_hint};
use crate::terminal::messages::message_output::{self, MessageOutput};
use crate::terminal::messages::print;
use crate::terminal::output::{self, Failure, Outcome};

/// Number of times per lease period that leases are extended while a slow reader reads.
const EXTENSIONS_PER_LEASE: u32 = 3;

/// Runs `phalanx receive`.
pub async fn run(args: ReceiveArgs, common: &CommonArgs) -> Outcome {
    let output = if args.json { OutputFormat::Json } else { common.output };
    let common = &CommonArgs { output, ..common.clone() };
    let client = connect(common).await?;
    let mut receiver = client
        .receiver(&args.queue)
        .held_group(holds_group(&args))
        .selector(args.selector.clone().unwrap_or_default())
        .keep_parked(args.keep_parked)
        .include_ready(args.include_ready);
    if let Some(ms) = args.lease {
        receiver = receiver.lease(Duration::from_millis(ms));
    }
    if args.auto_ack {
        receiver = receiver.auto_ack();
    }
    if !holds_group(&args) {
        return receive(&client, &receiver, &args, common).await;
    }
    let mut options = HoldOptions::default();
    options.group = args.hold.clone().map(Into::into);
    options.lease = args.lease.map(Duration::from_millis);
    options.wait = Duration::from_millis(args.wait);
    let hold = client.hold_group(&args.queue, receiver.id(), options).await;
    let Some(hold) = hold.map_err(with_create_hint("queue", &args.queue))? else {
        note_nothing(common);
        return Ok(());
    };
    let renew = async {
        loop {
            tokio::time::sleep(hold.lease_left / EXTENSIONS_PER_LEASE).await;
            // If the hold is lost, the receive or the settle calls report that.
            let _ = client.renew_hold(&args.queue, receiver.id()).await;
        }
    };
    let outcome = tokio::select! {
        outcome = Box::pin(receive(&client, &receiver, &args, common)) => outcome,
        never = renew => never,
    };
    if args.no_ack && outcome.is_ok() {
        return outcome;
    }
    outcome.and(client.release_hold(&args.queue, receiver.id()).await.map_err(Failure::from))
}

fn holds_group(args: &ReceiveArgs) -> bool {
    args.hold.is_some() || args.hold_next
}

fn note_nothing(common: &CommonArgs) {
    if common.output == OutputFormat::Table {
        output::note("nothing to receive");
    }
}

async fn receive(client: &Client, receiver: &Receiver, args: &ReceiveArgs, common: &CommonArgs) -> Outcome {
    let received = match args.sequence.as_slice() {
        [] => receiver.receive(args.count, Duration::from_millis(args.wait)).await,
        sequences => receiver.receive_parked(sequences).await,
    };
    let deliveries = received.map_err(with_create_hint("queue", &args.queue))?;
    if deliveries.is_empty() {
        note_nothing(common);
        if holds_group(args) && args.keep.is_some() {
            return settle_together(client, receiver.id(), args, deliveries).await;
        }
        return Ok(());
    }
    let text = |delivery| print::delivery(delivery, common.output, args.headers);
    let texts: Vec<Vec<u8>> = deliveries.iter().map(text).collect::<Result<_, _>>()?;
    if args.no_ack {
        output::print_bytes(&texts.concat(), false);
        return Ok(());
    }
    let (settle, done) = chosen_settle(args);
    // If messages were settled one by one, the first nack would end the leases of the later messages of its
    // group.
    let is_atomic = args.keep.is_some() || args.nack || !header_changes(args).is_empty();
    let mut printer = MessagePrinter {
        output: MessageOutput::open()?,
        lease: deliveries.iter().map(Delivery::lease_left).min().filter(|_| !args.auto_ack),
        untaken: deliveries.into(),
        settle: (!is_atomic).then_some(settle),
        taken: Vec::new(),
        settlements: Vec::new(),
    };
    printer.output.write(texts);
    let printed = printer.run().await;
    let MessagePrinter { untaken, taken, settlements, .. } = printer;
    if is_atomic && printed.is_ok() {
        return settle_together(client, receiver.id(), args, taken).await;
    }
    // In reverse order, because returning a message ends the leases of later messages of its group.
    join_all(taken.into_iter().chain(untaken).rev().map(Delivery::release)).await;
    let count = settlements.len() as u64;
    let settled = all_settled(settlements, done).await;
    printed.map_err(|failure| {
        let fate = message_output::describe_fate(count, done, args.auto_ack);
        Failure { message: format!("{} ({fate})", failure.message), ..failure }
    })?;
    settled
}

fn header_changes(args: &ReceiveArgs) -> HeaderChanges {
    let removed = args.remove_header.iter().fold(HeaderChanges::new(), HeaderChanges::remove);
    args.set_header.iter().fold(removed, |changes, (name, value)| changes.set(name, value.clone()))
}

/// Settles all messages in one transaction, with the state of their group or their changed headers.
async fn settle_together(client: &Client, consumer: Id, args: &ReceiveArgs, taken: Vec<Delivery>) -> Outcome {
    let mut all = client.transaction();
    let queue = &args.queue;
    for delivery in taken {
        let token = delivery.token();
        let item = if args.reject {
            SettleItem::reject(token)
        } else if args.defer {
            SettleItem::defer(token)
        } else {
            SettleItem::nack(token, None)
        };
        all = match (&args.keep, &args.cause) {
            (Some(_), _) if holds_group(args) => all.ack(delivery),
            (Some(state), _) => all.ack_and_keep(delivery, state.clone()),
            (None, Some(cause)) => all.reject_with_headers(
                queue,
                consumer,
                token,
                RejectDetails::new(cause),
                header_changes(args),
            ),
            (None, None) => all.settle_with_headers(queue, consumer, item, header_changes(args)),
        };
    }
    if let Some(state) = args.keep.clone().filter(|_| holds_group(args)) {
        all = all.set_group_state(queue, consumer, state);
    }
    all.commit().await.map(drop).map_err(Failure::from)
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
    settlements: Vec<Settlement>,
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
                            Some(settle) => self.settlements.push(settle(delivery)),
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

async fn all_settled(settlements: Vec<Settlement>, done: &str) -> Outcome {
    match join_all(settlements).await.into_iter().find_map(Result::err) {
        None => Ok(()),
        Some(error) => {
            let failure = Failure::from(error);
            Err(Failure { message: format!("printed, but not {done}: {}", failure.message), ..failure })
        }
    }
}
