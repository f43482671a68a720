//! A queue's share of `CancelScheduled`, which removes only messages that still wait for the time of their
//! first delivery. `machine::cancel` applies it to a topic and all its subscriptions.

use crate::books::EndReason;
use crate::command::QueueKind;
use crate::ids::Sequence;
use crate::limits::{DELETE_MESSAGES_MAX, FANOUT_MAX};
use crate::queue::{ApplyContext, Queue};
use crate::reply::Rejection;
use crate::wall_clock::ApplyTime;

impl Queue {
    /// Checks that this queue supports cancelling, and that `count` messages are within the limit of one
    /// command.
    pub(crate) fn check_cancel(&self, count: usize) -> Result<(), Rejection> {
        let invalid = |text: &str| Err(Rejection::Invalid(text.into()));
        // Every subscription has to remove every message, so the limit falls as subscriptions are added.
        let fanout = self.topic().map_or(1, |topic| topic.subscriptions().count().max(1));
        let count_max = DELETE_MESSAGES_MAX.min(FANOUT_MAX / fanout);
        match self.kind() {
            QueueKind::Subscription | QueueKind::Binding => invalid("a message is cancelled in its topic"),
            QueueKind::Topic if !self.settings().keep_scheduled || self.is_compact() => {
                invalid("only a topic with keep_scheduled and without compact can cancel messages")
            }
            _ if count > count_max => invalid(&format!("{count} sequences, at most {count_max}")),
            QueueKind::Queue | QueueKind::Topic => Ok(()),
        }
    }

    /// Whether a message still waits for its first delivery. One that is delayed after a nack does not
    /// qualify.
    pub(crate) fn is_scheduled(&self, sequence: Sequence, now: ApplyTime) -> bool {
        let is_pending = self.topic().is_none() || self.messages.schedule_mark(sequence).is_held();
        let unreturned = self.messages.get(sequence).filter(|slot| slot.losses.reason().is_none());
        is_pending && unreturned.and_then(|slot| slot.until()).is_some_and(|until| !until.is_over(now))
    }

    /// Removes cancelled messages from a queue, subscription or binding. A subscription first pulls messages
    /// from its topic up to them, as far as `budget` allows. It drops the remaining ones when it reaches them
    /// later.
    pub(crate) fn remove_cancelled(
        &mut self,
        context: &mut ApplyContext<'_>,
        sequences: &[Sequence],
        budget: &mut usize,
    ) {
        for &sequence in sequences {
            self.pull_through(context, sequence, budget);
            if self.messages.get(sequence).is_some_and(|slot| slot.until().is_some()) {
                self.remove_unleased(sequence, EndReason::Cancelled, context.level);
            }
        }
        self.assign(context);
    }
}
