//! Publishes to a topic, and creates and updates its subscriptions.
//!
//! A publish is atomic: one entry appends the messages to the topic and records them for every matching
//! subscription. A subscription tracks its backlog in one of two ways. With a *cursor* it takes every message
//! from a position on. Otherwise it has a *match bit* for each message that waits for it.

use phalanx_canary::Canary;
use phalanx_levels::{Feature, Trait};

use super::binding_transfer::Cascade;
use super::queues::kind_of;
use super::{Machine, invalid, mark_touched, queue_gone};
use crate::command::{PutQueue, Send, Source, TopicPosition, TopicPositionKind};
use crate::effects::Effects;
use crate::ids::QueueUid;
use crate::queue::{ApplyContext, Queue, Routes, parse_conditions};
use crate::reply::{Effect, Rejection, Reply};

impl Machine {
    pub(super) fn publish(&mut self, send: &Send, effects: &mut Effects) -> Reply {
        let now = self.apply_time();
        let topic = self.topics.get_mut(&send.uid).filter(|topic| !topic.is_deleted_topic());
        let Some(topic) = topic else { return queue_gone() };
        mark_touched(&mut self.touched, topic);
        let reply = topic.send(&mut ApplyContext::new(now, effects, None), send);
        let routes = topic.take_routes();
        let mut cascade = Cascade::default();
        self.notify_subscriptions(send.uid, &routes, &mut cascade, effects);
        self.run_cascade(cascade, effects);
        reply
    }

    /// Records newly published messages in the topic's subscriptions, and delivers them to consumers that
    /// have capacity. Adds the bindings that have something to transfer to `cascade`.
    pub(super) fn notify_subscriptions(
        &mut self,
        uid: QueueUid,
        routes: &Routes,
        cascade: &mut Cascade,
        effects: &mut Effects,
    ) {
        let now = self.apply_time();
        let Some(topic) = self.topics.get_mut(&uid) else { return };
        let count = routes.sequences.end - routes.sequences.start;
        if count > 0 {
            effects.push(Effect::Published { uid });
        }
        let entered = routes.sequences.clone().filter(|sequence| !routes.is_scheduled(*sequence));
        let bytes = entered.map(|sequence| u64::from(topic.bytes_of(sequence))).sum();
        for uid in &routes.unfiltered {
            if let Some(subscription) = self.queues.get_mut(uid) {
                subscription.count_published(count - routes.scheduled.len() as u64, bytes);
                // A scheduled message must be skipped until it is due, which a cursor cannot do.
                if !routes.scheduled.is_empty() {
                    subscription.replace_cursor_with_matches(topic);
                }
            }
        }
        for (sequence, uid) in &routes.matches {
            // A deliberate bug that test builds can switch on, to prove that the checkers detect it.
            if Canary::FanOutSkips.is_planted() && sequence % 7 == 0 {
                continue;
            }
            let Some(subscription) = self.queues.get_mut(uid) else { continue };
            if routes.failed.binary_search(&(*sequence, *uid)).is_ok() {
                subscription.add_failed_match(topic, *sequence);
            } else {
                subscription.add_published_match(topic, *sequence);
            }
        }
        for uid in routes.subscriptions() {
            let Some(subscription) = self.queues.get_mut(&uid) else { continue };
            mark_touched(&mut self.touched, subscription);
            if subscription.binding_target().is_some() {
                cascade.bindings.push_back((uid, routes.sequences.start));
                // With `keep_scheduled`, `assign` moves a binding's due messages to its outbox. Other
                // bindings need only the cascade.
                if !topic.settings().keep_scheduled {
                    continue;
                }
            }
            subscription.assign(&mut ApplyContext::new(now, effects, Some(topic)));
            subscription.release_settled(topic);
        }
        cascade.topics.push((uid, usize::try_from(count).unwrap_or(usize::MAX)));
    }

    /// Switches all subscriptions of a topic from cursors to match bits. Call this before appending messages
    /// that some subscriptions must skip.
    pub(super) fn replace_cursors_with_matches(&mut self, topic_uid: QueueUid) {
        let Some(topic) = self.topics.get_mut(&topic_uid) else { return };
        mark_touched(&mut self.touched, topic);
        for uid in topic.topic().map(|topic| topic.subscriptions_with_cursors()).unwrap_or_default() {
            if let Some(subscription) = self.queues.get_mut(&uid) {
                mark_touched(&mut self.touched, subscription);
                subscription.replace_cursor_with_matches(topic);
            }
        }
    }

    /// Passes the next messages that no open transaction holds back any longer to the subscriptions. Bindings
    /// leave them for the leader to transfer, because not every replica has the payloads in memory.
    pub(super) fn release_stable(&mut self, uid: QueueUid, effects: &mut Effects) {
        let now = self.apply_time();
        let Some(topic) = self.topics.get_mut(&uid).filter(|topic| topic.has_releasable()) else { return };
        mark_touched(&mut self.touched, topic);
        let released = topic.release_stable(now.ms);
        let uids: Vec<QueueUid> = topic.topic().into_iter().flat_map(|topic| topic.subscriptions()).collect();
        for uid in uids {
            let Some(subscription) = self.queues.get_mut(&uid) else { continue };
            if !subscription.take_released(topic, &released) {
                continue;
            }
            mark_touched(&mut self.touched, subscription);
            if subscription.binding_target().is_none() || topic.settings().keep_scheduled {
                subscription.assign(&mut ApplyContext::new(now, effects, Some(topic)));
                subscription.release_settled(topic);
            }
        }
        topic.trim(released.count());
    }

    /// Creates a subscription or binding, or updates its settings to a newer version.
    pub(super) fn put_subscription(&mut self, put: &PutQueue, source: &Source) -> Reply {
        let reply = self.create_or_update_subscription(put, source);
        let Some(topic) = self.topics.get_mut(&source.topic) else { return reply };
        // If a filter of this topic makes copies for one subscription, the others must be able to skip them.
        for uid in topic.topic().map(|topic| topic.cursors_before_copies()).unwrap_or_default() {
            if let Some(subscription) = self.queues.get_mut(&uid) {
                mark_touched(&mut self.touched, subscription);
                subscription.replace_cursor_with_matches(topic);
            }
        }
        reply
    }

    fn create_or_update_subscription(&mut self, put: &PutQueue, source: &Source) -> Reply {
        let Some(topic) = self.topics.get_mut(&source.topic) else { return queue_gone() };
        if put.kind() != kind_of(put) || put.uid <= source.topic {
            return invalid("a subscription needs a matching kind, and a higher uid than its topic");
        }
        if let Err(why) = parse_conditions(source) {
            return Reply::Rejected(Rejection::Invalid(why));
        }
        if let Some(subscription) = self.queues.get_mut(&put.uid) {
            let target = (source.target != 0).then_some(source.target);
            let follows_name =
                Feature::NamedTargets.is_in(self.level) && topic.traits().has(Trait::FeedsByName);
            let is_target_allowed = follows_name || subscription.binding_target() == target;
            if subscription.topic_uid() != Some(source.topic) || !is_target_allowed {
                return invalid("a subscription stays with its topic, and a binding with what it feeds");
            }
            mark_touched(&mut self.touched, subscription);
            mark_touched(&mut self.touched, topic);
            return subscription.update_source(self.now_ms, self.level, topic, put, source);
        }
        // Rows load in key order, and a subscription can only be loaded after its topic.
        if put.uid <= topic.row_uid() {
            return invalid("its rows would come before those of its topic, which has moved");
        }
        let mut subscription = Queue::new(put);
        subscription.record_use(self.now_ms);
        subscription.start_at_end(topic);
        let mut copy = None;
        // Start with the backlog of another subscription. If that one was deleted meanwhile, there is none to
        // copy.
        if let Some(TopicPosition { kind: Some(TopicPositionKind::Backlog(backlog)) }) = put.start
            && let Some(origin) = self.queues.get(&backlog.subscription)
        {
            match subscription.copy_backlog(origin, topic, backlog, self.wall) {
                Ok(copied) => copy = Some(copied),
                Err(rejection) => return Reply::Rejected(rejection),
            }
        }
        let enrolled = topic.add_subscription(put.uid, source, subscription.cursor());
        if let Err(rejection) = enrolled {
            return Reply::Rejected(rejection);
        }
        if let Some(copy) = &copy {
            subscription.start_with_backlog(topic, copy);
        } else if let Some(position) = &put.start {
            subscription.start_at_position(topic, position, self.wall);
        } else {
            subscription.start_at_withheld(topic);
        }
        subscription.stage_later(topic);
        mark_touched(&mut self.touched, topic);
        mark_touched(&mut self.touched, &mut subscription);
        self.queues.insert(put.uid, Box::new(subscription));
        self.record_successor(put);
        Reply::Done
    }
}
