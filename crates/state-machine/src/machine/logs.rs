//! Topics as Kafka-style logs of records with offsets: the commands `Append` and `TrimTopic`, and the view
//! for reading.

use super::binding_transfer::Cascade;
use super::{Isolation, LogView, Machine, invalid, mark_touched, queue_gone};
use crate::command::{Append, AppendBatch, TrimTopic};
use crate::effects::Effects;
use crate::ids::QueueUid;
use crate::limits::{
    APPEND_BATCHES_MAX, APPEND_CONDITIONS_MAX, FANOUT_MAX, SEND_BYTES_MAX, SEND_MESSAGES_MAX,
};
use crate::queue::ApplyContext;
use crate::reply::{Appended, Rejection, Reply};

impl Machine {
    /// A read-only view of a topic as a log of records; `None` if no topic has this uid.
    #[must_use]
    pub fn log_view(&self, uid: QueueUid) -> Option<LogView<'_>> {
        Some(LogView { topic: self.topics.get(&uid)?, wall: self.wall, isolation: Isolation::Committed })
    }

    pub(super) fn append(&mut self, append: &Append, effects: &mut Effects) -> Reply {
        if let Some(rejection) = self.reject_log_command(append.uid) {
            return rejection;
        }
        if !is_within_limits(&append.batches) {
            return invalid("more batches, messages, bytes or conditions than one append may have");
        }
        if !append.has_known_batches(self.level) {
            return Reply::Rejected(Rejection::Unsupported);
        }
        // Another producer has sent only the first part of a batch, and the rest must get the next offsets.
        // Reject the whole command, so that a retry keeps its batches in order.
        let awaited = self.topics.get(&append.uid).and_then(|topic| topic.awaited_producer(self.now_ms));
        let first_producer = append.batches.first().and_then(|batch| batch.producer);
        if awaited.is_some() && awaited != first_producer.map(|producer| producer.id) {
            return Reply::Rejected(Rejection::QueueFull("another producer continues a batch".into()));
        }
        // Subscriptions must skip aborted messages and markers, which a cursor cannot do.
        if append.batches.iter().any(|batch| batch.transaction != 0) {
            self.replace_cursors_with_matches(append.uid);
        }
        let mut matches = 0;
        let append_batch = |batch| self.append_batch(append.uid, batch, &mut matches, effects);
        let results = append.batches.iter().map(append_batch).collect();
        self.release_stable(append.uid, effects);
        Reply::Appended(results)
    }

    /// Appends one batch and passes it on to subscriptions and bindings. `matches` counts the (message,
    /// subscription) pairs of the whole command, to bound its work.
    fn append_batch(
        &mut self,
        uid: QueueUid,
        batch: &AppendBatch,
        matches: &mut usize,
        effects: &mut Effects,
    ) -> Result<Appended, Rejection> {
        if *matches > FANOUT_MAX {
            let text = format!("earlier batches of this call have matched over {FANOUT_MAX} subscriptions");
            return Err(Rejection::QueueFull(text));
        }
        let now = self.apply_time();
        let topic = self.topics.get_mut(&uid).ok_or(Rejection::QueueGone)?;
        mark_touched(&mut self.touched, topic);
        let appended = topic.append_batch(&mut ApplyContext::new(now, effects, None), batch)?;
        let routes = topic.take_routes();
        *matches += routes.matches.len();
        let mut cascade = Cascade::default();
        self.notify_subscriptions(uid, &routes, &mut cascade, effects);
        self.run_cascade(cascade, effects);
        Ok(appended)
    }

    pub(super) fn trim_topic(&mut self, trim: TrimTopic) -> Reply {
        if let Some(rejection) = self.reject_log_command(trim.uid) {
            return rejection;
        }
        let now = self.apply_time();
        let Some(topic) = self.topics.get_mut(&trim.uid) else { return queue_gone() };
        mark_touched(&mut self.touched, topic);
        let reports = trim.unread_end != 0;
        // A command that only reports unread records also succeeds on a topic that cannot be trimmed.
        let bounds = if reports && trim.before == 0 {
            Ok(topic.log_bounds())
        } else {
            topic.trim_log(trim.before, now.ms)
        };
        if reports && bounds.is_ok() {
            topic.report_unread(trim.unread_from..trim.unread_end, now);
        }
        bounds.map_or_else(Reply::Rejected, Reply::Trimmed)
    }

    /// The rejection for a log command that names no topic.
    fn reject_log_command(&self, uid: QueueUid) -> Option<Reply> {
        if self.queues.contains_key(&uid) {
            return Some(invalid("only a topic has offsets"));
        }
        (!self.topics.contains_key(&uid)).then(queue_gone)
    }
}

fn is_within_limits(batches: &[AppendBatch]) -> bool {
    let messages = || batches.iter().flat_map(|batch| &batch.send.messages);
    batches.len() <= APPEND_BATCHES_MAX
        && batches.iter().map(|batch| batch.if_latest.len()).sum::<usize>() <= APPEND_CONDITIONS_MAX
        && messages().count() <= SEND_MESSAGES_MAX
        && messages().map(|message| message.payload.len() as u64).sum::<u64>() <= SEND_BYTES_MAX
}
