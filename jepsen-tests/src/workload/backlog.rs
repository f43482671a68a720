//! Backlogs of large messages: more than a node keeps in memory, so leaders read them back from the disk.

use std::time::Duration;

use super::body::large_body;
use super::{Actor, Clients};
use crate::check::at_most_once::AUTO_ACK_CLASSES;
use crate::history::{Facts, Kind};

/// The queue that is filled at the start of a run, and emptied only at its end. Nothing but a scrubber reads
/// it in between.
pub const RESTING: &str = "backlog-resting";
/// Size of its bodies, bytes.
pub const RESTING_BODY_BYTES: usize = 96 * 1024;
/// Its messages in the workload `backlog`.
pub(super) const RESTING_MESSAGES: usize = 16;
/// Its messages in the workload `archive`: 24 MiB.
pub(super) const ARCHIVE_MESSAGES: usize = 256;
/// The queues whose oldest message is taken whenever a new one is sent, and their classes.
pub const MOVING: [(&str, &str); 3] =
    [("backlog-strict", "strict"), ("backlog-once", "once"), ("backlog", "plain")];
/// Size of their bodies, bytes.
pub const MOVING_BODY_BYTES: usize = 16 * 1024;
/// Messages that wait in each of them: 1.5 MiB.
pub const MOVING_MESSAGES: usize = 96;
/// Pause between two messages of each. Together they write up to 0.5 MiB/s.
const PAUSE: Duration = Duration::from_millis(90);
/// Wait of a receive.
const WAIT: Duration = Duration::from_millis(500);

/// Starts the clients, and returns when all backlogs are there.
pub(super) async fn start(clients: &mut Clients, resting_messages: usize) -> Result<(), String> {
    // Nothing is sent on it. It closes when every client has dropped its sender.
    let (filling, mut filled) = tokio::sync::mpsc::channel::<()>(1);
    for (queue, class) in MOVING {
        let filling = filling.clone();
        clients.add(queue, move |actor| async move {
            fill(&actor, MOVING_MESSAGES, MOVING_BODY_BYTES).await;
            drop(filling);
            keep_moving(actor, MOVING_BODY_BYTES, AUTO_ACK_CLASSES.contains(&class)).await;
        })?;
    }
    clients.add(RESTING, move |actor| async move {
        fill(&actor, resting_messages, RESTING_BODY_BYTES).await;
        drop(filling);
    })?;
    filled.recv().await;
    Ok(())
}

/// Keeps 24 MiB moving, which is more than the log holds: it comes back to segments that it has lent.
pub(super) async fn move_bulk(actor: Actor) {
    for _ in 0..ARCHIVE_MESSAGES {
        if actor.must_stop() {
            return;
        }
        send(&actor, RESTING_BODY_BYTES).await;
    }
    keep_moving(actor, RESTING_BODY_BYTES, false).await;
}

async fn fill(actor: &Actor, messages: usize, bytes: usize) {
    for _ in 0..messages {
        send(actor, bytes).await;
    }
}

/// Returns whether the message was confirmed.
async fn send(actor: &Actor, bytes: usize) -> bool {
    let value = actor.shared.recorder.fresh_value();
    let message = large_body(value, bytes).into();
    actor.calls.send(&actor.client, message, value, Facts::default(), None).await == Kind::Ok
}

async fn keep_moving(mut actor: Actor, bytes: usize, is_auto_ack: bool) {
    let receiver = actor.client.receiver(&actor.calls.queue);
    let receiver = if is_auto_ack { receiver.auto_ack() } else { receiver };
    while !actor.must_stop() {
        if send(&actor, bytes).await
            && let Ok(Some(delivery)) = actor.calls.receive(&receiver, WAIT).await
        {
            actor.calls.ack(delivery).await;
        }
        actor.rest(PAUSE).await;
    }
}
