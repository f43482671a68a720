//! `SetCredit`: flow control in the style of AMQP 1.0 link credit.
//!
//! Credit limits the total that a stream may be sent, whether or not the consumer settles it. A *drain*
//! delivers what is ready now, and then gives up the remaining credit.

use crate::command::SetCredit;
use crate::ids::Sequence;
use crate::queue::{ApplyContext, Queue};
use crate::reply::{Effect, Rejection, Reply};

impl Queue {
    pub(crate) fn set_credit(&mut self, context: &mut ApplyContext<'_>, set: &SetCredit) -> Reply {
        let SetCredit { uid, consumer, incarnation, .. } = *set;
        let number = match self.attached_stream(consumer, incarnation) {
            Ok(number) => number,
            Err(rejection) => return Reply::Rejected(rejection),
        };
        let Some(credit) = self.consumers.credit_mut(number) else {
            // `credit_mut` has marked the consumer as changed, even though it has no credit.
            self.refresh_consumers();
            return Reply::Rejected(Rejection::Invalid("the stream was attached without credit".into()));
        };
        credit.limit = set.credit;
        let is_asking = credit.is_left() && !set.drain;
        // A completed drain tells the client that nothing is ready. So it cannot wait until the leader has
        // offered new messages to the streams with selectors first.
        let cannot_wait = set.drain && self.consumers.get(number).is_some_and(|stream| stream.has_room(0));
        self.assign_seen(context, if cannot_wait { Sequence::MAX } else { 0 });
        // A consumer that was back earlier may hold what this drain has asked for, and must not expire it.
        let is_asking = is_asking || (cannot_wait && self.has_lost_overdue_to_other(number, context.now_ms));
        if set.drain
            && let Some(credit) = self.consumers.credit_mut(number)
        {
            credit.limit.messages = credit.used.messages;
            context.effects.push(Effect::Drained { uid, consumer, incarnation, used: credit.used });
            if self.is_selecting() {
                // This may have been the last stream with a selector that kept the other streams waiting.
                self.assign(context);
            }
            self.refresh_consumers();
        }
        self.catch_up(context, number, is_asking);
        Reply::Done
    }
}
