//! Makes a method wait for what its connection has published or settled on other channels. RabbitMQ does not
//! guarantee that order, but is so fast that programs with a channel pool rely on it.

use std::sync::Arc;
use std::time::Duration;

use tokio::sync::oneshot;

use crate::codec::Method;

/// Longest wait at the barrier. The method then proceeds, since it may be what makes room for blocked
/// publishes.
const WAIT_MAX: Duration = Duration::from_secs(1);

/// Opens when all its guards are dropped.
pub(crate) struct Barrier(oneshot::Receiver<()>);

/// A channel keeps it until its earlier publishes, or settles, have their outcomes.
#[derive(Clone)]
pub(crate) struct BarrierGuard {
    _sender: Arc<oneshot::Sender<()>>,
}

impl Barrier {
    pub(crate) fn new() -> (Self, BarrierGuard) {
        let (sender, receiver) = oneshot::channel();
        (Self(receiver), BarrierGuard { _sender: Arc::new(sender) })
    }

    /// Whether the method takes, counts or removes the messages of a queue.
    pub(crate) fn is_needed_for(method: &Method) -> bool {
        matches!(
            method,
            Method::BasicGet(_) | Method::QueueDeclare(_) | Method::QueuePurge(_) | Method::QueueDelete(_)
        )
    }

    pub(super) async fn wait(self) {
        let _ = tokio::time::timeout(WAIT_MAX, self.0).await;
    }
}
