//! A consumer's background task and buffered deliveries for one queue, or for one part of a partitioned
//! queue.

use std::sync::{Arc, OnceLock};
use std::task::{Context, Poll, ready};

use futures::future::try_join_all;
use phalanx_proto::v1;
use tokio_util::task::AbortOnDropHandle;

use super::in_flight::InFlight;
use super::settle_queue::SettleQueue;
use super::shared_window::SharedWindow;
use super::stream_core::{Reconnect, StreamCore};
use super::worker::ConsumerWorker;
use super::{ConsumerBuilder, Delivery};
use crate::client::Shared;
use crate::error::Error;
use crate::id::Id;

pub(super) struct Attachment {
    shared: Arc<Shared>,
    pub(super) in_flight: Arc<InFlight>,
    settle_queue: Arc<SettleQueue>,
    task: AbortOnDropHandle<Result<(), Error>>,
    auto_ack: bool,
}

impl ConsumerBuilder {
    /// Attaches to the queue, or to each of its `count` parts. Parts deliver nothing until their shared
    /// window is set, so a failure here leaves no lease behind.
    pub(super) async fn attach_parts(&self, count: u32, consumer_id: Id) -> Result<Vec<Attachment>, Error> {
        let window = (count != 0).then(Arc::<SharedWindow>::default);
        let parts = self.for_parts(count)?.into_iter();
        let attaches: Vec<_> = parts.map(|part| part.attach(consumer_id, window.clone())).collect();
        try_join_all(attaches).await
    }

    async fn attach(
        self,
        consumer_id: Id,
        shared_window: Option<Arc<SharedWindow>>,
    ) -> Result<Attachment, Error> {
        let metrics = self.shared.queue_metrics(&self.queue);
        let mut in_flight = InFlight::new(self.window, self.max_processing, metrics.clone());
        in_flight.shared_window = shared_window;
        in_flight.is_auto_ack = self.auto_ack;
        let in_flight = Arc::new(in_flight);
        let holder = (self.queue.clone(), consumer_id);
        let settle_queue = Arc::new(SettleQueue::new(holder, self.settle_deadline, metrics));
        let auto_ack = self.auto_ack;
        let shared = self.shared.clone();
        let worker = ConsumerWorker {
            shared: self.shared.clone(),
            queue: self.queue.clone(),
            consumer_id,
            first_incarnation: OnceLock::new(),
            in_flight: in_flight.clone(),
            settle_queue: settle_queue.clone(),
        };
        let core =
            StreamCore::open(self, consumer_id, Reconnect::Always, None, |attach| worker.fill_attach(attach))
                .await?;
        let task = AbortOnDropHandle::new(tokio::spawn(worker.run(core)));
        Ok(Attachment { shared, in_flight, settle_queue, task, auto_ack })
    }
}

impl Attachment {
    #[inline]
    pub(super) fn poll_next(&self, cx: &mut Context<'_>) -> Poll<Option<Result<Delivery, Error>>> {
        loop {
            let (received, lease) = match ready!(self.in_flight.poll_next(cx)) {
                Some(Ok(leased)) => leased,
                Some(Err(error)) => return Poll::Ready(Some(Err(error))),
                None => return Poll::Ready(None),
            };
            if let Some(delivery) =
                Delivery::new(received, lease, self.settle_queue.clone(), None).nack_if_damaged()
            {
                return Poll::Ready(Some(Ok(if self.auto_ack {
                    delivery.ack_on_receipt()
                } else {
                    delivery
                })));
            }
        }
    }

    pub(super) fn set_window(&self, window: v1::Window) {
        self.in_flight.set_window(window);
        self.settle_queue.work.notify_one();
    }

    pub(super) async fn close(mut self) -> Result<(), Error> {
        if self.auto_ack {
            // With auto-ack, closing does not return messages to the queue, so release the unread ones here.
            self.settle_queue.release(self.in_flight.take_ready());
        }
        self.in_flight.close();
        self.settle_queue.work.notify_one();
        match tokio::time::timeout(self.shared.close_deadline(), &mut self.task).await {
            Ok(Ok(result)) => result,
            Ok(Err(_)) | Err(_) => {
                Err(Error::OutcomeUnknown { message: String::from("closing the consumer timed out") })
            }
        }
    }
}
