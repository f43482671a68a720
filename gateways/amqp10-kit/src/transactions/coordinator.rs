//! The link on which a client declares and discharges transactions. When it ends, its open ones roll back.

use std::collections::BTreeSet;
use std::time::Duration;

use bytes::Bytes;
use futures::future::BoxFuture;
use futures::stream::{self, FuturesUnordered};
use futures::{FutureExt as _, StreamExt as _};
use phalanx_amqp10_wire::{AttachTarget, Delivery, DeliveryState, Message, Symbol, TransactionRequest};
use tokio::time::{Instant, MissedTickBehavior};

use super::open::unknown_id;
use super::{TransactionSettings, Transactions};
use crate::connection::{Incoming, Link, LinkEvent, Path};
use crate::{Condition, Error};

const CAPABILITIES: [&str; 3] =
    ["amqp:local-transactions", "amqp:multi-txns-per-ssn", "amqp:multi-ssns-per-txn"];
/// Declares and discharges that may be unanswered.
const CREDIT: u32 = 256;
const REQUEST_BYTES_MAX: u64 = 4_096;
/// Between two renewals of locks. The shortest lock of Service Bus lasts 5 s.
const UPKEEP_INTERVAL: Duration = Duration::from_secs(2);
const CONCURRENT_RENEWALS_MAX: usize = 16;

struct Coordinator<'a> {
    transactions: &'a Transactions,
    link: &'a Link,
    settings: &'a TransactionSettings<'a>,
    /// Declared on this link, and not discharged.
    declared: BTreeSet<Bytes>,
    discharges: FuturesUnordered<BoxFuture<'a, ()>>,
    /// The renewals in progress. At most one round runs at a time.
    renewals: FuturesUnordered<BoxFuture<'a, ()>>,
}

pub async fn serve(transactions: &Transactions, settings: &TransactionSettings<'_>, link: &mut Link) {
    let mut reply = link.reply();
    if let Some(AttachTarget::Coordinator(target)) = &mut reply.target {
        target.capabilities = CAPABILITIES.map(Symbol::from).into();
    }
    reply.max_message_size = Some(REQUEST_BYTES_MAX);
    link.accept_ordered(reply);
    link.add_credit(CREDIT);
    let mut coordinator = Coordinator {
        transactions,
        link,
        settings,
        declared: BTreeSet::new(),
        discharges: FuturesUnordered::new(),
        renewals: FuturesUnordered::new(),
    };
    coordinator.run().await;
    for txn_id in &coordinator.declared {
        coordinator.discharges.push(transactions.abort(txn_id));
    }
    while coordinator.discharges.next().await.is_some() {}
}

impl Coordinator<'_> {
    async fn run(&mut self) {
        let mut upkeep = tokio::time::interval(UPKEEP_INTERVAL);
        upkeep.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let mut events = Vec::new();
        loop {
            tokio::select! {
                is_open = self.link.next_events(&mut events) => if !is_open { return },
                Some(()) = self.discharges.next() => {}
                Some(()) = self.renewals.next() => {}
                _ = upkeep.tick(), if !self.declared.is_empty() => self.keep_up(),
            }
            for event in events.drain(..) {
                if let LinkEvent::Transfer(mut incoming) = event
                    && let Err(error) = self.handle(&mut incoming)
                {
                    answer(self.link, incoming.delivery, incoming.arrived_at, Err(error));
                }
            }
        }
    }

    fn handle(&mut self, incoming: &mut Incoming) -> Result<(), Error> {
        let Self { transactions, link, settings, .. } = *self;
        let Incoming { delivery, arrived_at, .. } = *incoming;
        let request =
            Message::decode(&incoming.payload).and_then(|body| TransactionRequest::from_message(&body));
        match request.map_err(|error| Error::new(Condition::DecodeError, error.to_string()))? {
            TransactionRequest::Declare { global_id: Some(_) } => {
                return Err(Error::new(Condition::NotImplemented, "There are no distributed transactions."));
            }
            TransactionRequest::Declare { global_id: None } => {
                let txn_id = transactions.declare(settings)?;
                self.declared.insert(txn_id.clone());
                answer(link, delivery, arrived_at, Ok(DeliveryState::Declared { txn_id }));
            }
            TransactionRequest::Discharge { txn_id, fail } => {
                let txn_id = self.declared.take(&txn_id).ok_or_else(unknown_id)?;
                // A commit keeps its turn until it has ended, so that nothing in its session overtakes it.
                let turn = incoming.turn.take().filter(|_| !fail);
                self.discharges.push(Box::pin(async move {
                    if let Some(turn) = &turn {
                        turn.enter(&Path::Transaction).await;
                    }
                    let result = transactions.discharge(&txn_id, fail, settings).await;
                    answer(link, delivery, arrived_at, result.map(|()| DeliveryState::Accepted));
                }));
            }
        }
        Ok(())
    }

    fn keep_up(&mut self) {
        let transactions = self.transactions;
        if let Some(duration_max) = self.settings.duration_max {
            self.declared.retain(|txn_id| transactions.expire(txn_id, duration_max));
        }
        if self.renewals.is_empty() {
            let due: Vec<_> = self.declared.iter().flat_map(|txn_id| transactions.renewals(txn_id)).collect();
            self.renewals.push(stream::iter(due).buffer_unordered(CONCURRENT_RENEWALS_MAX).collect().boxed());
        }
    }
}

fn answer(link: &Link, delivery: Delivery, arrived_at: Instant, outcome: Result<DeliveryState, Error>) {
    match outcome {
        Ok(state) => link.settle_awaited([(delivery, arrived_at, state)]),
        // To a client, a rejected discharge is a rollback. Only a lost link leaves the outcome in doubt.
        Err(error) if error.condition == Condition::Timeout => link.end(error),
        Err(error) => link.settle_awaited([(delivery, arrived_at, link.rejection(error))]),
    }
    link.add_credit(1);
}
