//! Paces a stream with exactly-once delivery by the receipts of its client.
//!
//! Such a client extends the messages of a response, and reads the next one only when that is confirmed. Many
//! small responses would queue up in it until each has expired before it is read. So, as in Nagle's
//! algorithm, messages are batched while a receipt is outstanding.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use phalanx_gateway::deliver::FeedMemory;
use tokio::sync::watch;
use tokio::time::{Instant, timeout_at};

use super::ConsumerId;

/// Longest wait for a receipt.
const WAIT_MAX: Duration = Duration::from_secs(1);
/// Longest wait for the first receipt. It is shorter, because a client may send none, or send them to another
/// node.
const FIRST_WAIT_MAX: Duration = Duration::from_millis(100);

/// What the clients of the streams of this gateway have said, by any call.
#[derive(Clone, Default)]
pub(crate) struct Receipts(Arc<Mutex<BTreeMap<ConsumerId, OpenStream>>>);

struct OpenStream {
    /// The highest token that its client has asked to extend.
    extended: watch::Sender<u64>,
    memory: Arc<FeedMemory>,
}

/// The receipts of one stream.
pub(crate) struct Pacer {
    receipts: Receipts,
    consumer: ConsumerId,
    token: watch::Receiver<u64>,
    /// The token whose receipt is outstanding, and until when it is awaited.
    awaited: Option<(u64, Instant)>,
}

impl Receipts {
    pub(crate) fn pacer(&self, consumer: ConsumerId, memory: &Arc<FeedMemory>) -> Pacer {
        let (extended, token) = watch::channel(0);
        self.0.lock().insert(consumer, OpenStream { extended, memory: Arc::clone(memory) });
        Pacer { receipts: self.clone(), consumer, token, awaited: None }
    }

    pub(super) fn note_settled(&self, consumer: ConsumerId) {
        if let Some(stream) = self.0.lock().get(&consumer) {
            stream.memory.note_settled();
        }
    }

    pub(super) fn record(&self, consumer: ConsumerId, token: u64) {
        if let Some(stream) = self.0.lock().get(&consumer) {
            stream.extended.send_modify(|highest| *highest = token.max(*highest));
        }
    }
}

impl Pacer {
    pub(crate) fn expect_receipt(&mut self, token: u64) {
        let wait = if *self.token.borrow() == 0 { FIRST_WAIT_MAX } else { WAIT_MAX };
        self.awaited = Some((token, Instant::now() + wait));
    }

    pub(crate) fn is_waiting(&self) -> bool {
        self.awaited.is_some()
    }

    /// Waits until the receipt has arrived or is overdue. Cancel safe.
    pub(crate) async fn wait(&mut self) {
        if let Some((token, deadline)) = self.awaited {
            let _ = timeout_at(deadline, self.token.wait_for(|highest| *highest >= token)).await;
            self.awaited = None;
        }
    }
}

impl Drop for Pacer {
    fn drop(&mut self) {
        self.receipts.0.lock().remove(&self.consumer);
    }
}
