//! The wait for consumers whose streams a new term has ended.

use phalanx_state_machine::command::CommandKind;
use phalanx_state_machine::ids::Id128;
use phalanx_state_machine::limits::{CATCH_UP_MS, LATE_SENDS_MS, OVERDUE_KEPT_MS, PRESENCE_WAIT_MS};
use phalanx_state_machine::reply::Reply;

use super::queue::{Check, Consumer, Message, Queue, Stream};
use super::time::Effects;

#[derive(Clone, Copy, Debug)]
pub struct Wait {
    pub since_ms: u64,
    pub until_ms: u64,
    pub is_back: bool,
    pub limit_ms: u64,
}

impl Consumer {
    /// It has been out of reach since `since_ms`, and its grace period ends at `grace_end_ms`.
    pub fn begin_wait(&mut self, since_ms: u64, now_ms: u64, grace_end_ms: u64) {
        let since_ms = self.wait.map_or(since_ms, |wait| wait.since_ms);
        let since_ms = since_ms.max(now_ms.saturating_sub(OVERDUE_KEPT_MS));
        let limit_ms = now_ms + PRESENCE_WAIT_MS;
        let until_ms = grace_end_ms.min(limit_ms);
        self.wait = Some(Wait { since_ms, until_ms, is_back: false, limit_ms });
    }

    pub fn is_absent(&self) -> bool {
        self.wait.is_some_and(|wait| !wait.is_back)
    }
}

impl Queue {
    pub fn waits(&self) -> impl Iterator<Item = Wait> {
        self.consumers.iter().filter_map(|consumer| consumer.wait)
    }

    pub fn has_waits(&self) -> bool {
        self.waits().next().is_some()
    }

    /// The time up to which messages expire.
    pub fn expiry_clock_ms(&self, now_ms: u64) -> u64 {
        self.waits().map(|wait| wait.since_ms).fold(now_ms, u64::min)
    }

    /// How many ready messages the absent consumers have room for.
    pub fn room_of_absent(&self) -> usize {
        let mut absent: Vec<&Consumer> = self.consumers.iter().filter(|one| one.is_absent()).collect();
        absent.sort_by_key(|one| (-one.priority, one.joined));
        absent.truncate(if self.settings.single_active { 1 } else { usize::MAX });
        let room =
            |one: &Consumer| (one.window_messages as usize).saturating_sub(self.in_flight(one.id).len());
        absent.into_iter().map(room).sum()
    }

    /// The first entry of a term, before its sweep. The entry before it was at `last_ms`.
    pub fn after_election(&mut self, last_ms: u64, now_ms: u64, effects: &mut Effects) -> Check {
        let grace_end_ms = now_ms + self.settings.resume_ms;
        for one in self.consumers.iter_mut().filter(|one| !one.retired) {
            if one.stream == Stream::Attached || one.wait.is_some_and(|wait| wait.until_ms > last_ms) {
                one.begin_wait(last_ms, now_ms, grace_end_ms);
                if let (Stream::Broken { until_ms }, Some(wait)) = (&mut one.stream, one.wait) {
                    *until_ms = wait.until_ms.max(*until_ms);
                }
            }
        }
        self.term_start(now_ms, effects)
    }

    pub fn end_due_waits(&mut self, now_ms: u64, effects: &mut Effects) -> Check {
        self.end_waits(now_ms, effects, |one| one.wait.is_some_and(|wait| wait.until_ms <= now_ms))
    }

    /// What a command means for the wait for its consumer.
    pub fn review_wait(
        &mut self,
        now_ms: u64,
        kind: &CommandKind,
        reply: &Reply,
        effects: &mut Effects,
    ) -> Check {
        let is_back = |id| self.consumer(id).and_then(|one| one.wait).is_some_and(|wait| wait.is_back);
        match (kind, reply) {
            (CommandKind::Attach(attach), Reply::Attached { .. }) => {
                self.catch_up(now_ms, attach.consumer, effects)
            }
            (CommandKind::Settle(settle), Reply::Settled { .. }) if is_back(settle.consumer) => {
                self.catch_up(now_ms, settle.consumer, effects)
            }
            // A consumer that was back has detached or retired.
            _ => self.end_waits(now_ms, effects, |one| {
                one.wait.is_some_and(|wait| wait.is_back) && (one.stream != Stream::Attached || one.retired)
            }),
        }
    }

    fn catch_up(&mut self, now_ms: u64, id: Id128, effects: &mut Effects) -> Check {
        let Some(wait) = self.consumer_mut(id).wait else { return Ok(()) };
        self.consumer_mut(id).wait = Some(Wait { is_back: true, ..wait });
        self.assign(now_ms, effects)?;
        let is_overdue = |message: &Message| {
            message.lease().is_none_or(|lease| lease.holder != id)
                && message.expires_ms.is_some_and(|expires_ms| expires_ms <= now_ms)
        };
        let is_at_stake = self.messages.iter().any(is_overdue)
            || self.exceeds_ready_max()
            || self.oldest_beyond_size().is_some();
        let mut until_ms = if wait.is_back { wait.until_ms } else { now_ms + LATE_SENDS_MS };
        if is_at_stake {
            until_ms = until_ms.max(now_ms + CATCH_UP_MS);
        }
        let until_ms = until_ms.min(wait.limit_ms);
        let goes_on = until_ms > now_ms && self.consumer(id).is_some_and(|one| !one.retired);
        self.consumer_mut(id).wait = goes_on.then_some(Wait { until_ms, is_back: true, ..wait });
        Ok(())
    }

    fn end_waits(&mut self, now_ms: u64, effects: &mut Effects, ends: impl Fn(&Consumer) -> bool) -> Check {
        if !self.consumers.iter().any(&ends) {
            return Ok(());
        }
        for consumer in self.consumers.iter_mut().filter(|one| ends(one)) {
            consumer.wait = consumer.wait.map(|wait| Wait { is_back: true, ..wait });
        }
        self.assign(now_ms, effects)?;
        self.consumers.iter_mut().filter(|one| ends(one)).for_each(|one| one.wait = None);
        Ok(())
    }
}
