//! Reads totals, again and again.

use super::{Actor, Phase};
use crate::history::{EventKind, Outcome, Totals};

pub(super) async fn run(mut actor: Actor) {
    while actor.shared.phase() != Phase::Stopped {
        let queue = actor.queue.number;
        let op = actor.recorder.begin(|op| EventKind::Read { op, queue });
        let end = match actor.client.admin().queue_info(&actor.queue.name()).await {
            Ok(info) => Outcome::Known(Totals { sent: info.sent_total, acked: info.acked_total }),
            Err(error) => Outcome::Unknown(error.to_string()),
        };
        actor.recorder.add(EventKind::ReadEnd { op, end });
        actor.pause(200..900).await;
    }
}
