//! The relay that moves the messages of one queue to another.

use std::sync::Arc;
use std::time::Duration;

use phalanx_client::{Client, Delivery, EndReason};
use phalanx_gateway::relay::{Interruption, Method, Move, Mover, Outgoing, Progress, Relay, Source};
use tokio_util::sync::CancellationToken;

use crate::start::State;

/// How long a batch of a busy queue waits for more messages.
const LINGER: Duration = Duration::from_millis(20);

pub struct Forwarder {
    pub state: Arc<State>,
    pub client: Client,
    pub queue: String,
    pub target: Arc<str>,
}

impl Relay for Forwarder {
    fn name(&self) -> String {
        self.queue.clone()
    }

    async fn run(&mut self, stop: &CancellationToken) -> Result<(), Interruption> {
        let source = Source { client: &self.client, queue: &self.queue, consumer_name: "line" };
        let mut mover = Mover::open(source, self.state.callers.features(), &self.state.relays).await?;
        let outcome = self.move_all(&mut mover, stop).await;
        mover.close().await;
        outcome
    }
}

impl Forwarder {
    async fn move_all(&self, mover: &mut Mover<'_>, stop: &CancellationToken) -> Result<(), Interruption> {
        while let Some(deliveries) = mover.receive(LINGER, stop).await? {
            let mut moves = deliveries.into_iter().map(|delivery| self.to_move(delivery)).collect();
            while let Some(progress) = mover.advance(&mut moves).await? {
                // The message returns to its queue, and the relay begins again after a back-off.
                if let Progress::Rejected(_, mut report) = progress {
                    return Err(report.errors.remove(0).into());
                }
            }
        }
        Ok(())
    }

    fn to_move(&self, delivery: Delivery) -> Move {
        let message = delivery.message().clone();
        let copies = vec![Outgoing { namespace: None, queue: Arc::clone(&self.target), message }];
        Move { delivery, copies, method: Method::Transaction, reason: EndReason::Moved, context: () }
    }
}
