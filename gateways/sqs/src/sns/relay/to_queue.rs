//! Delivery to queues, in the order of the topic. While a queue is full, messages wait in the backlog.

use std::collections::VecDeque;
use std::time::Duration;

use phalanx_client::{Delivery, EndReason, Error};
use phalanx_gateway::relay::{Interruption, Method, Move, Mover, Progress};

use super::route::{Notification, Route};
use super::target::Target;
use crate::metrics::Outcome;

/// How long a batch of a busy relay waits for more messages.
const LINGER: Duration = Duration::from_millis(40);

/// A message on its way to the subscription's queue, or to its dead-letter queue.
struct Addressed {
    notification: Notification,
    target: Target,
    /// What it counts as when it has arrived.
    outcome: Outcome,
}

pub(super) async fn run(route: &Route<'_>) -> Result<(), Interruption> {
    let state = &route.relay.state;
    let open = Mover::open(route.relay.source(), &state.features, &state.sns.move_memory);
    let Some(mut mover) = route.stop.run_until_cancelled(open).await.transpose()? else { return Ok(()) };
    let outcome = move_all(route, &mut mover).await;
    mover.close().await;
    outcome
}

async fn move_all(route: &Route<'_>, mover: &mut Mover<'_>) -> Result<(), Interruption> {
    while let Some(deliveries) = mover.receive(LINGER, route.stop).await?
        && route.relay.is_current(route.stop).await?
    {
        let mut moves = address(route, deliveries).await?;
        while let Some(progress) = mover.advance(&mut moves).await? {
            match progress {
                Progress::Moved(all) => {
                    for alike in all.chunk_by(|one, next| one.outcome == next.outcome) {
                        route.count(alike[0].outcome, alike.len());
                    }
                }
                Progress::Rejected(rejected, mut report) => {
                    if let Some(letter) = dead_letter(route, *rejected, report.errors.remove(0)).await? {
                        moves.push_front(letter);
                    }
                }
            }
        }
    }
    Ok(())
}

/// Discards the messages that go nowhere.
async fn address(
    route: &Route<'_>,
    deliveries: Vec<Delivery>,
) -> Result<VecDeque<Move<Addressed>>, Interruption> {
    let topic = route.topic().await?;
    let (target, outcome) = match Target::find(route, route.subscription.queue().as_ref()).await? {
        None => {
            (Target::find(route, route.policies.dead_letter_queue.as_ref()).await?, Outcome::DeadLettered)
        }
        found => (found, Outcome::Delivered),
    };
    let mut moves = VecDeque::new();
    for mut delivery in deliveries {
        let Some(mut notification) = route.prepare(&mut delivery, &topic).await? else {
            drop(delivery.discard(EndReason::Filtered));
            continue;
        };
        let Some(target) = target.clone() else {
            route.note_undeliverable(Outcome::Dropped, &"the queue does not exist");
            drop(delivery.discard(EndReason::NoRoute));
            continue;
        };
        if outcome == Outcome::DeadLettered {
            route.mark_failed(&mut notification, "queue-missing", &route.subscription.endpoint);
        }
        moves.push_back(Addressed { notification, target, outcome }.into_move(route, delivery)?);
    }
    Ok(moves)
}

/// Redirects a message that its queue will never take. `None`: no other queue takes it, so it is parked.
async fn dead_letter(
    route: &Route<'_>,
    rejected: Move<Addressed>,
    error: Error,
) -> Result<Option<Move<Addressed>>, Interruption> {
    let Addressed { mut notification, target, outcome } = rejected.context;
    route.note_failure(&error);
    let why = match target.explain(route, &notification, error).await {
        Error::Invalid { message } => message,
        other => return Err(other.into()),
    };
    let untried = route.policies.dead_letter_queue.as_ref().filter(|_| outcome == Outcome::Delivered);
    let Some(target) = Target::find(route, untried).await? else {
        route.note_undeliverable(Outcome::Parked, &why);
        drop(rejected.delivery.park());
        return Ok(None);
    };
    route.mark_failed(&mut notification, "queue-refused", &why);
    let letter = Addressed { notification, target, outcome: Outcome::DeadLettered };
    letter.into_move(route, rejected.delivery).map(Some)
}

impl Addressed {
    fn into_move(self, route: &Route<'_>, delivery: Delivery) -> Result<Move<Self>, Interruption> {
        self.target.require_room(route).inspect_err(|error| route.note_failure(error))?;
        let is_atomic = self.target.takes_transactions(route);
        let method = if is_atomic { Method::Transaction } else { Method::Send };
        let copies = vec![self.target.copy(&self.notification, is_atomic)];
        let is_letter = self.outcome == Outcome::DeadLettered;
        let reason = if is_letter { EndReason::DeadLettered } else { EndReason::Moved };
        Ok(Move { delivery, copies, method, reason, context: self })
    }
}
