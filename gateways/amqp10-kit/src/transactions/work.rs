//! The steps of one transaction, and their limits.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use bytes::Bytes;
use phalanx_amqp10_wire::Delivery;
use phalanx_client::limits::TRANSACTION_QUEUES_MAX;
use phalanx_client::{Client, Id, Message, SettleItem};
use phalanx_gateway::publish::QueuePin;
use phalanx_gateway::{Caller, MemoryPool, Reservation};

use super::{TransactionSettings, commit};
use crate::connection::LinkHandle;
use crate::delivery::Settlement;
use crate::{Condition, Error};

/// What a step counts in addition to its content, bytes.
const STEP_OVERHEAD_BYTES: usize = 1_024;

pub enum Step {
    Send {
        queue: String,
        message: Box<Message>,
        /// The commit goes on without it if its queue is deleted, as a temporary or a bound one may be.
        ends_with_queue: bool,
        /// The queue for whose rules the message is prepared.
        pin: Option<Arc<QueuePin>>,
    },
    Settle(SettleStep),
    SetState {
        queue: String,
        consumer: Id,
        state: Bytes,
    },
    Cancel {
        queue: String,
        sequence: u64,
    },
}

pub struct SettleStep {
    pub queue: String,
    pub consumer: Id,
    pub token: u64,
    pub settlement: Settlement,
    /// The commit settles it.
    pub delivery: Option<(LinkHandle, Delivery)>,
    /// Nothing else keeps its lease until the commit.
    pub needs_renewal: bool,
}

pub(super) struct Work {
    /// The client and caller of the first step, in whose name the commit is made.
    committer: Option<(Client, Caller)>,
    pub(super) steps: Vec<Step>,
    queues: BTreeSet<String>,
    /// The position of each settlement among the steps, by consumer and token.
    settled: BTreeMap<(Id, u64), usize>,
    /// The transaction's reservations in the pools of the connection and of the gateway.
    memory: [Reservation; 2],
    step_count_max: usize,
    bytes_max: usize,
}

/// Locks of one receiver that must last until the commit.
pub(super) struct Renewal {
    client: Client,
    queue: String,
    consumer: Id,
    items: Vec<SettleItem>,
}

impl Work {
    pub(super) fn new(connection_memory: &MemoryPool, settings: &TransactionSettings<'_>) -> Self {
        Self {
            committer: None,
            steps: Vec::new(),
            queues: BTreeSet::new(),
            settled: BTreeMap::new(),
            memory: [connection_memory, settings.memory].map(MemoryPool::empty_reservation),
            step_count_max: settings.step_count_max,
            bytes_max: settings.bytes_max,
        }
    }

    pub(super) fn add(&mut self, client: &Client, caller: &Caller, mut step: Step) -> Result<(), Error> {
        let (first_client, first_caller) =
            self.committer.get_or_insert_with(|| (client.clone(), caller.clone()));
        if first_client.namespace() != client.namespace() || first_caller.name != caller.name {
            return Err(Error::not_allowed("All links of a transaction need the same user and namespace."));
        }
        self.reserve(STEP_OVERHEAD_BYTES + step.bytes())?;
        if !self.queues.contains(step.queue()) {
            if self.queues.len() >= TRANSACTION_QUEUES_MAX {
                let reason =
                    format!("A transaction uses at most {TRANSACTION_QUEUES_MAX} queues and topics.");
                return Err(Error::new(Condition::ResourceLimitExceeded, reason));
            }
            self.queues.insert(step.queue().to_owned());
        }
        match &mut step {
            // A slice would keep the whole buffer that it was read into.
            Step::Send { message, .. } => {
                for part in message.headers.values_mut().chain([&mut message.body]) {
                    *part = Bytes::copy_from_slice(part);
                }
            }
            // A client may state the outcome of a delivery again. The last one counts.
            Step::Settle(settle) => {
                let position =
                    *self.settled.entry((settle.consumer, settle.token)).or_insert(self.steps.len());
                if let Some(earlier) = self.steps.get_mut(position) {
                    *earlier = step;
                    return Ok(());
                }
            }
            Step::SetState { .. } | Step::Cancel { .. } => {}
        }
        self.steps.push(step);
        Ok(())
    }

    pub(super) fn caller(&self) -> Option<&Caller> {
        self.committer.as_ref().map(|(_, caller)| caller)
    }

    /// Drops the settlements of a consumer. Only the commit may follow this call.
    pub(super) fn drop_settlements_of(&mut self, consumer: Id) {
        self.steps.retain(|step| !matches!(step, Step::Settle(settle) if settle.consumer == consumer));
    }

    pub(super) fn renewals(&self) -> Vec<Renewal> {
        let Some((client, _)) = &self.committer else { return Vec::new() };
        let mut by_receiver: BTreeMap<(&str, Id), Vec<SettleItem>> = BTreeMap::new();
        for step in &self.steps {
            if let Step::Settle(settle) = step
                && settle.needs_renewal
            {
                let items = by_receiver.entry((&settle.queue, settle.consumer)).or_default();
                items.push(SettleItem::extend(settle.token, None));
            }
        }
        let renewal = |((queue, consumer), items)| Renewal {
            client: client.clone(),
            queue: String::from(queue),
            consumer,
            items,
        };
        by_receiver.into_iter().map(renewal).collect()
    }

    pub(super) async fn commit(
        self,
        txn_id: &[u8],
        settings: &TransactionSettings<'_>,
    ) -> Result<(), phalanx_client::Error> {
        let Some((client, _)) = &self.committer else { return Ok(()) };
        commit::run(client, txn_id, self.steps, settings).await
    }

    fn reserve(&mut self, bytes: usize) -> Result<(), Error> {
        let Self { step_count_max, bytes_max, .. } = *self;
        if self.steps.len() >= step_count_max || self.memory[0].bytes() + bytes > bytes_max {
            let reason =
                format!("A transaction has at most {step_count_max} operations of {bytes_max} bytes.");
            return Err(Error::new(Condition::ResourceLimitExceeded, reason));
        }
        if !self.memory.iter_mut().all(|reservation| reservation.try_grow(bytes)) {
            return Err(Error::new(Condition::ServerBusy, "Open transactions hold too much memory."));
        }
        Ok(())
    }
}

impl Step {
    pub fn queue(&self) -> &str {
        match self {
            Self::Send { queue, .. }
            | Self::Settle(SettleStep { queue, .. })
            | Self::SetState { queue, .. }
            | Self::Cancel { queue, .. } => queue,
        }
    }

    fn bytes(&self) -> usize {
        match self {
            Self::Send { message, .. } => message.size(),
            Self::Settle(settle) => settle.settlement.bytes(),
            Self::SetState { state, .. } => state.len(),
            Self::Cancel { .. } => 0,
        }
    }
}

impl Renewal {
    pub(super) async fn run(self) {
        // The commit reports a lock that is lost.
        let _ = self.client.settle_as(self.queue, self.consumer, &self.items).await;
    }
}
