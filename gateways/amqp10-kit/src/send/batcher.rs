//! Stores transfers in batches: what arrives for a queue during one call goes with the next.
//!
//! Invariant: one call at a time is made for each caller and queue, so the transfers of a link are stored in
//! order. The memory of their connection counts their encoded form; decoded copies are counted here.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use futures::future::join_all;
use phalanx_amqp10_wire::DeliveryState;
use phalanx_client::limits::SEND_MESSAGES_MAX;
use phalanx_client::{Error as ClientError, Message};
use phalanx_gateway::{KeyedBatcher, MemoryPool, Reservation};

use super::{Decoder, Pipeline};
use crate::Error;
use crate::connection::Incoming;

/// A call takes further transfers until it has so many messages, or bytes.
const CALL_MESSAGES: usize = 2048;
const CALL_BYTES: usize = 512 * 1024;
/// The decoded copies of all links.
const COPIES_BYTES_MAX: usize = 256 * 1024 * 1024;
/// What a decoded message, and each of its headers, takes beside its content.
const MESSAGE_OVERHEAD_BYTES: usize = 1024;
const HEADER_OVERHEAD_BYTES: usize = 128;

pub struct Batcher {
    /// By caller and queue.
    waiting: KeyedBatcher<(Arc<str>, Arc<str>), Unsent>,
    memory: MemoryPool,
}

/// What one queue gets of a transfer.
struct Unsent {
    transfer: Arc<SharedTransfer>,
    content: Content,
}

enum Content {
    Encoded(Arc<dyn Decoder>),
    Decoded { message: Box<Message>, _memory: [Reservation; 2] },
}

struct SharedTransfer {
    pipeline: Arc<Pipeline>,
    incoming: Incoming,
    /// The queues that have yet to store it. 0 once it is answered.
    awaited_count: AtomicUsize,
}

impl Default for Batcher {
    fn default() -> Self {
        Self { waiting: KeyedBatcher::default(), memory: MemoryPool::new(COPIES_BYTES_MAX, None) }
    }
}

impl Batcher {
    /// Stores the transfer, and answers it.
    pub fn add(
        &self,
        pipeline: &Arc<Pipeline>,
        queue: Arc<str>,
        decoder: Arc<dyn Decoder>,
        incoming: Incoming,
    ) {
        let transfer = SharedTransfer::new(pipeline, incoming, 1);
        self.push(queue, Unsent { transfer, content: Content::Encoded(decoder) });
    }

    /// Accepts the transfer when each queue has stored its copy. Waits while there is no memory.
    pub async fn add_copies(
        &self,
        pipeline: &Arc<Pipeline>,
        copies: Vec<(Arc<str>, Message)>,
        incoming: Incoming,
    ) {
        let transfer = SharedTransfer::new(pipeline, incoming, copies.len());
        for (queue, message) in copies {
            let bytes =
                MESSAGE_OVERHEAD_BYTES + message.headers.len() * HEADER_OVERHEAD_BYTES + message.size();
            let memory = [pipeline.memory.reserve(bytes).await, self.memory.reserve(bytes).await];
            let content = Content::Decoded { message: Box::new(message), _memory: memory };
            self.push(queue, Unsent { transfer: Arc::clone(&transfer), content });
        }
    }

    fn push(&self, queue: Arc<str>, unsent: Unsent) {
        let key = (Arc::clone(&unsent.transfer.pipeline.caller_key), queue);
        let Some(mut lane) = self.waiting.push(key, unsent) else { return };
        tokio::spawn(async move {
            while let Some(batch) = lane.next_batch(fitting_count) {
                let queue = &lane.key().1;
                let stores: Vec<_> =
                    split_by_part(queue, batch.into()).into_iter().map(|share| store(queue, share)).collect();
                join_all(stores).await;
            }
        });
    }
}

impl SharedTransfer {
    fn new(pipeline: &Arc<Pipeline>, incoming: Incoming, queue_count: usize) -> Arc<Self> {
        Arc::new(Self { pipeline: Arc::clone(pipeline), incoming, awaited_count: queue_count.into() })
    }

    /// Returns whether this queue was the last, and none has refused.
    fn note_stored(&self) -> bool {
        let one_less = |count: usize| count.checked_sub(1);
        self.awaited_count.fetch_update(Ordering::AcqRel, Ordering::Acquire, one_less) == Ok(1)
    }
}

impl Unsent {
    fn bytes(&self) -> usize {
        self.transfer.incoming.payload.len()
    }

    fn prepare(&self) -> Result<Vec<Message>, Error> {
        match (self.transfer.pipeline.refusal.get(), &self.content) {
            (Some(error), _) => Err(error.clone()),
            (None, Content::Encoded(decoder)) => decoder.decode(&self.transfer.incoming),
            (None, Content::Decoded { message, .. }) => Ok(vec![Message::clone(message)]),
        }
    }

    fn refuse(&self, error: Error) {
        if self.transfer.awaited_count.swap(0, Ordering::AcqRel) > 0 {
            self.transfer.pipeline.refuse(&self.transfer.incoming, error);
        }
    }
}

fn fitting_count(waiting: &VecDeque<Unsent>) -> usize {
    let mut bytes = 0;
    let fitting = waiting.iter().take(CALL_MESSAGES).take_while(|unsent| {
        bytes += unsent.bytes();
        bytes <= CALL_BYTES
    });
    fitting.count()
}

/// A call goes to one part of a partitioned queue. If the parts are not known yet, halving separates them.
fn split_by_part(queue: &str, batch: VecDeque<Unsent>) -> Vec<VecDeque<Unsent>> {
    let parts =
        batch.front().and_then(|first| (first.transfer.pipeline.client_for)(queue).known_parts(queue));
    let Some(count) = parts else { return vec![batch] };
    let mut shares: BTreeMap<Option<u32>, VecDeque<Unsent>> = BTreeMap::new();
    for unsent in batch {
        let part = unsent.prepare().unwrap_or_default().iter().find_map(|message| message.part(count));
        shares.entry(part).or_default().push_back(unsent);
    }
    shares.into_values().collect()
}

/// A queue refuses a call as a whole. Halving it finds the transfer that is the cause.
async fn store(queue: &str, mut batch: VecDeque<Unsent>) {
    let mut count_max = batch.len();
    loop {
        let (mut count, messages) = decode_front(&mut batch, count_max);
        let Some(first) = batch.front() else { return };
        let pipeline = &first.transfer.pipeline;
        match (pipeline.client_for)(queue).send(queue, messages).await {
            Ok(sent) => {
                pipeline.sent.inc_by(sent.len() as u64);
                accept(&batch.make_contiguous()[..count]);
                count_max = 2 * count;
            }
            Err(ClientError::Invalid { .. } | ClientError::QueueFull { .. }) if count > 1 => {
                count_max = count / 2;
                continue;
            }
            Err(error) => {
                if matches!(error, ClientError::QueueFull { .. }) {
                    // Only a smaller one may still fit.
                    let bytes = first.bytes();
                    count = batch.iter().take_while(|later| later.bytes() >= bytes).count();
                }
                let error = Error::from(error);
                batch.range(..count).for_each(|unsent| unsent.refuse(error.clone()));
            }
        }
        batch.drain(..count);
    }
}

/// How many transfers go with the next call, and their messages. Invalid ones are refused and removed.
fn decode_front(batch: &mut VecDeque<Unsent>, count_max: usize) -> (usize, Vec<Message>) {
    let mut messages = Vec::with_capacity(count_max.min(batch.len()));
    let mut count = 0;
    while count < count_max.min(batch.len()) && messages.len() < CALL_MESSAGES {
        let unsent = &batch[count];
        match unsent.prepare() {
            Ok(more) if messages.len() + more.len() > SEND_MESSAGES_MAX => break,
            Ok(more) => {
                messages.extend(more);
                count += 1;
            }
            // It would also stop those before it, if their call had to be split.
            Err(_) if count > 0 && unsent.transfer.incoming.settled => break,
            Err(error) => {
                unsent.refuse(error);
                batch.remove(count);
            }
        }
    }
    (count, messages)
}

fn accept(stored: &[Unsent]) {
    for run in stored.chunk_by(|one, next| Arc::ptr_eq(&one.transfer.pipeline, &next.transfer.pipeline)) {
        let complete = run.iter().map(|one| &one.transfer).filter(|transfer| transfer.note_stored());
        let outcomes = complete.map(|transfer| (transfer.incoming.delivery, DeliveryState::Accepted));
        run[0].transfer.pipeline.link.settle_all(outcomes);
    }
}
