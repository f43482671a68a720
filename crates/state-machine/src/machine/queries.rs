//! Read-only queries of a machine, for the API, for monitoring and for the leader's background tasks.

use std::ops::{Bound, Range};

use bytes::Bytes;
use phalanx_levels::Feature;

use super::{
    DelayedPage, GroupInfo, GroupKeyPage, GroupPage, Holder, Machine, MachineKind, MessagePage, OutboxPage,
    PeekQuery, PeekScope, QueueInfo, QueueNumbers, ReplayTask, SelectorView, StateFilter, TransferRoute,
};
use crate::catalog::Catalog;
use crate::command::{QueueKind, QueueSettings, Receive, Send, Transfer};
use crate::digest;
use crate::ids::{Id128, QueueUid, Sequence, TimestampMs, Token};
use crate::memory_share::IdMemory;
use crate::queue::Queue;
use crate::reply::{HeldGroup, Rejection, Reply};
use crate::rows::ScheduleRow;
use crate::wall_clock::WallClock;

impl Machine {
    /// Machine time: the highest timestamp of all applied entries, ms.
    #[must_use]
    pub fn now_ms(&self) -> TimestampMs {
        self.now_ms
    }

    /// Raft term of the last [`crate::command::TermStart`]; 0 = none.
    #[must_use]
    pub fn term(&self) -> u64 {
        self.term
    }

    /// Log index of the last entry applied; 0 = none.
    #[must_use]
    pub fn applied_index(&self) -> u64 {
        self.applied_index
    }

    /// The remembered reply to a send or transaction that was already applied; `None` if it never was, or if
    /// its reply was evicted. Only the uid of `send` and its producer sequence or request id are used.
    #[must_use]
    pub fn recorded_reply(&self, send: &Send) -> Option<Reply> {
        self.queue(send.uid)?.recorded_reply(send, self.now_ms)
    }

    /// The machine time at which the next timer is due, ms. It may be in the past. The leader then proposes a
    /// [`crate::command::Tick`].
    #[must_use]
    pub fn next_due_ms(&self) -> Option<TimestampMs> {
        let by_wall = self.wall_due.first().map(|(due_ms, _)| self.wall.machine_ms(*due_ms));
        let set_back = self.queues_to_replan().next().map(|_| 0);
        [self.due.first().map(|(due_ms, _)| *due_ms), by_wall, set_back].into_iter().flatten().min()
    }

    /// The offset from machine time to wall-clock time, as of the last entry that carried one.
    #[must_use]
    pub fn wall_clock(&self) -> WallClock {
        self.wall
    }

    /// The highest feature level that any entry carried; 0 if none did.
    #[must_use]
    pub fn level(&self) -> u32 {
        self.level
    }

    /// The hash of the whole replicated state. It is equal on all replicas at the same applied index.
    #[must_use]
    pub fn digest(&self) -> u64 {
        let head = digest::words(20, &[self.now_ms, self.term])
            ^ digest::words_if_used(59, &[u64::from(self.level)])
            ^ digest::words_if_used(70, &[self.wall.offset_ms().cast_unsigned(), self.wall.last_step_ms()]);
        let catalog = self.catalog_state().map_or(0, Catalog::digest);
        let restoring = self.restoring.as_ref().map_or(0, super::restore::RestoreState::digest);
        [self.digest_sum, self.tombstones.hash_sum, self.deleted_books.hash_sum, catalog, restoring]
            .into_iter()
            .fold(head, u64::wrapping_add)
    }

    /// Payload bytes in memory.
    #[must_use]
    pub fn resident_bytes(&self) -> u64 {
        self.resident_bytes
    }

    /// The approximate memory of remembered ids, producers, group states, changed headers and schedules.
    #[must_use]
    pub fn id_memory(&self) -> IdMemory {
        self.id_memory
    }

    /// The total of [`Self::id_memory`], bytes.
    #[must_use]
    pub fn id_memory_bytes(&self) -> u64 {
        self.id_memory.total_bytes()
    }

    /// Counts, positions and consumers of one queue; `None` for an unknown uid.
    #[must_use]
    pub fn queue_info(&self, uid: QueueUid) -> Option<QueueInfo> {
        let queue = self.queue(uid)?;
        let is_subscription = |member: &QueueUid| {
            self.queue(*member)
                .is_some_and(|member| member.kind() == QueueKind::Subscription && !member.is_draining())
        };
        let members = queue.topic().into_iter().flat_map(|topic| topic.subscriptions());
        let subscription_count = members.filter(is_subscription).count() as u64;
        Some(QueueInfo { subscription_count, ..queue.info(self.topic_of(queue)) })
    }

    /// Whether an `auto_delete` queue will be deleted unless one of its last consumers reconnects.
    #[must_use]
    pub fn is_ending(&self, uid: QueueUid) -> bool {
        self.queues.get(&uid).is_some_and(|queue| queue.is_ending())
    }

    /// Messages of a queue that are ready and not delayed; 0 for an unknown uid.
    #[must_use]
    pub fn ready_count(&self, uid: QueueUid) -> u64 {
        let numbers = self.queues.get(&uid).map(|queue| queue.numbers(None));
        numbers.map_or(0, |numbers| numbers.ready_count.saturating_sub(numbers.delayed_count))
    }

    /// Whether this receive, if it were the next entry at `now_ms`, would certainly get no message, no
    /// rejection, and change nothing. The leader can then serve it like a read, without a log entry.
    #[must_use]
    pub fn finds_nothing(&self, receive: &Receive, now_ms: TimestampMs) -> bool {
        self.queues.get(&receive.uid).is_some_and(|queue| queue.finds_nothing(receive, now_ms, self.level))
            && self.next_due_ms().is_none_or(|due_ms| due_ms > now_ms)
            && !self.is_closed_or_moved(receive.uid)
    }

    /// Whether a message waits that the consumer of this receive may get; `None` if the queue is not on this
    /// shard.
    #[must_use]
    pub fn has_offer_for(&self, receive: &Receive) -> Option<bool> {
        Some(self.queues.get(&receive.uid)?.has_offer_for(receive))
    }

    /// Whether the queue has served a receive with the same request id.
    #[must_use]
    pub fn remembers_receive(&self, receive: &Receive, now_ms: TimestampMs) -> bool {
        self.queues.get(&receive.uid).is_some_and(|queue| queue.remembers(receive, now_ms))
    }

    /// The token and deadline (machine time) of each lease of a consumer.
    pub fn lease_deadlines(
        &self,
        uid: QueueUid,
        consumer: Id128,
    ) -> impl Iterator<Item = (Token, TimestampMs)> {
        self.queues.get(&uid).into_iter().flat_map(move |queue| queue.lease_deadlines(consumer))
    }

    /// When the first attempt of a message began, machine time; `None` if it had none, or that is not known.
    #[must_use]
    pub fn first_delivered_ms(&self, uid: QueueUid, sequence: Sequence) -> Option<TimestampMs> {
        self.queues.get(&uid)?.first_delivered_ms(sequence)
    }

    /// The counters of all queues, subscriptions and bindings with a uid above `after`, in ascending order.
    /// Take only a few at a time: no entry can be applied while the machine is borrowed.
    pub fn queue_numbers(&self, after: QueueUid) -> impl Iterator<Item = QueueNumbers<'_>> + '_ {
        let later = self.queues.range((Bound::Excluded(after), Bound::Unbounded));
        // A partitioned queue holds no messages itself. Its parts have the counters.
        later
            .filter(|(_, queue)| !queue.is_partitioned())
            .map(|(_, queue)| queue.numbers(self.topic_of(queue)))
    }

    /// Whether the leader has background work on this shard: see [`Self::next_replay`],
    /// [`Self::next_expired`] and [`Self::next_unplanned`].
    #[must_use]
    pub fn has_leader_tasks(&self) -> bool {
        !self.replaying.is_empty() || self.deletable().next().is_some() || !self.unplanned.is_empty()
    }

    /// A counter that increases whenever a route is added to [`Self::pending_routes`], so that the leader can
    /// detect new work. It restarts when the machine is loaded.
    #[must_use]
    pub fn routes_opened_total(&self) -> u64 {
        self.routes_opened_total
    }

    /// The next subscription after the uid `after` that waits for a [`Replay`](crate::command::Replay),
    /// wrapping around. This round-robin keeps a long replay from blocking the others.
    #[must_use]
    pub fn next_replay(&self, after: QueueUid) -> Option<ReplayTask> {
        let mut later = self.replaying.range((Bound::Excluded(after), Bound::Unbounded));
        let queue = self.queues.get(later.next().or_else(|| self.replaying.first())?)?;
        let (subscription, replaying) = queue.replaying()?;
        Some(ReplayTask {
            uid: queue.uid(),
            version: queue.version(),
            source: subscription.source().clone(),
            from: replaying.at,
            end: replaying.end,
        })
    }

    /// Whether a subscription waits for a [`Replay`](crate::command::Replay).
    #[must_use]
    pub fn is_replaying(&self, uid: QueueUid) -> bool {
        self.replaying.contains(&uid)
    }

    /// The uid, namespace, name and kind of the first expired queue, which the leader must ask the catalog to
    /// delete.
    #[must_use]
    pub fn next_expired(&self) -> Option<(QueueUid, String, String, QueueKind)> {
        self.all_expired().next()
    }

    /// Like [`Self::next_expired`], for all of them. A deleted queue that is drained counts too.
    pub fn all_expired(&self) -> impl Iterator<Item = (QueueUid, String, String, QueueKind)> {
        self.deletable().map(|queue| {
            let (namespace, name) = queue.full_name();
            (queue.uid(), namespace.to_owned(), name.to_owned(), queue.kind())
        })
    }

    /// The expired queues that can be deleted. One with dead letters for a gateway stays until they have
    /// arrived. Below the feature level at which a queue drains, so does one with any message on its way out.
    fn deletable(&self) -> impl Iterator<Item = &Queue> {
        let can_drain = Feature::FinishedTransfers.is_in(self.level);
        let expired = self.expired.iter().filter_map(|uid| self.queue(*uid));
        expired.filter(move |queue| {
            !queue.has_dead_letters_for_gateway() && (can_drain || queue.departure_count() == 0)
        })
    }

    /// The next schedule for which the leader must compute the next firing and propose a
    /// [`PlanSchedule`](crate::command::PlanSchedule), with its queue.
    #[must_use]
    pub fn next_unplanned(&self) -> Option<(QueueUid, ScheduleRow)> {
        let queue = self.queues.get(self.unplanned.first()?)?;
        Some((queue.uid(), queue.unplanned_schedule()?.clone()))
    }

    /// The schedules of a queue, by name.
    #[must_use]
    pub fn schedules(&self, uid: QueueUid) -> Option<Vec<ScheduleRow>> {
        Some(self.queues.get(&uid)?.schedule_rows())
    }

    /// Up to `count_max` routes on which messages wait and that pass `wanted`. The list starts following
    /// `after` and wraps around.
    #[must_use]
    pub fn pending_routes(
        &self,
        after: TransferRoute,
        count_max: usize,
        wanted: impl Fn(&TransferRoute) -> bool,
    ) -> Vec<TransferRoute> {
        let later = self.pending_routes.range((Bound::Excluded(after), Bound::Unbounded));
        let all = later.chain(self.pending_routes.range(..=after));
        all.filter(|route| wanted(route)).take(count_max).copied().collect()
    }

    /// The next messages to transfer on a route: at most `count_max`, and at most `bytes_max` of payload, but
    /// always one. `None` if the source does not exist.
    #[must_use]
    pub fn outbox_page(&self, route: TransferRoute, count_max: usize, bytes_max: u64) -> Option<OutboxPage> {
        let queue = self.queues.get(&route.source)?;
        match self.topic_of(queue) {
            Some(topic) if queue.binding_target().is_some() => {
                queue.binding_page(topic, count_max, bytes_max)
            }
            topic => Some(queue.outbox_page_for(route.target, topic, count_max, bytes_max, self.level)),
        }
    }

    /// A page of a topic's committed messages, and the range of readable sequences; `None` if no topic has
    /// this uid.
    #[must_use]
    pub fn log_page(&self, uid: QueueUid, query: &PeekQuery<'_>) -> Option<(MessagePage, Range<Sequence>)> {
        let topic = self.topics.get(&uid)?;
        let first = topic.first_readable();
        let mut page =
            topic.peek(&PeekQuery { from: query.from.max(first), ..*query }, &PeekScope::default(), None);
        let end = topic.stable_sequence();
        page.messages.retain(|seen| seen.sequence < end && topic.is_readable(seen.sequence));
        page.next = page.next.filter(|next| *next < end);
        Some((page, first..end))
    }

    /// Whether messages wait on that route.
    #[must_use]
    pub fn is_route_pending(&self, route: TransferRoute) -> bool {
        self.pending_routes.contains(&route)
    }

    /// Whether the messages of a binding from `sequence` on may include those of a transaction in its topic.
    #[must_use]
    pub fn may_transfer_transactional(&self, binding: QueueUid, sequence: Sequence) -> bool {
        let topic = self.queue(binding).and_then(|binding| self.topic_of(binding));
        topic.is_some_and(|topic| topic.may_be_transactional(sequence))
    }

    /// How many messages of a transfer the target would accept now, including those that it has already.
    /// `None` if the target is not on this shard, or has no inbox for the binding yet.
    ///
    /// # Errors
    /// Why it would accept none, such as `QueueFull`.
    #[must_use]
    pub fn transfer_room(&self, transfer: &Transfer) -> Option<Result<usize, Rejection>> {
        let target = self.queue(transfer.uid)?;
        if self.has_ended(transfer.uid) {
            return Some(Err(Rejection::QueueGone));
        }
        if let Err(rejection) = target.check_inbox_epoch(transfer) {
            return Some(Err(rejection));
        }
        let store = self.topic_of(target).unwrap_or(target);
        target.transfer_room(store, transfer.source, &transfer.messages, transfer.from_queue, self.level)
    }

    /// The queue, subscription, binding or topic of that uid.
    pub(super) fn queue(&self, uid: QueueUid) -> Option<&Queue> {
        self.queues.get(&uid).or_else(|| self.topics.get(&uid)).map(Box::as_ref)
    }

    /// The topic of a subscription or binding.
    pub(super) fn topic_of(&self, queue: &Queue) -> Option<&Queue> {
        self.topics.get(&queue.topic_uid()?).map(Box::as_ref)
    }

    /// Reads messages of a queue without delivering them; `None` for an unknown uid. Takes at most
    /// [`crate::limits::PEEK_STEPS_MAX`] steps.
    #[must_use]
    pub fn peek(&self, uid: QueueUid, query: &PeekQuery<'_>) -> Option<MessagePage> {
        self.queue(uid).map(|queue| queue.peek(query, &PeekScope::default(), self.topic_of(queue)))
    }

    /// Like [`Self::peek`], restricted to a scope. Parked, leased and delayed messages are found without
    /// scanning the others: see [`crate::limits::PEEK_INDEX_ENTRIES_MAX`]. In a topic, only committed
    /// messages are shown.
    #[must_use]
    pub fn peek_in(
        &self,
        uid: QueueUid,
        query: &PeekQuery<'_>,
        scope: &PeekScope<'_>,
    ) -> Option<MessagePage> {
        let queue = self.queue(uid)?;
        let mut page = queue.peek(query, scope, self.topic_of(queue));
        if queue.topic().is_some() {
            page.messages
                .retain(|seen| seen.sequence < queue.stable_sequence() && !queue.is_void(seen.sequence));
        }
        Some(page)
    }

    /// Reads a queue's delayed messages, the next one due first, starting after the position `after`
    /// (wall-clock time and sequence). `query.from` is ignored. `None` for an unknown uid. Takes at most
    /// [`crate::limits::PEEK_STEPS_MAX`] steps.
    #[must_use]
    pub fn delayed_page(
        &self,
        uid: QueueUid,
        after: (TimestampMs, Sequence),
        query: &PeekQuery<'_>,
    ) -> Option<DelayedPage> {
        self.queue(uid).map(|queue| queue.delayed_page(after, query, self.topic_of(queue), self.wall))
    }

    /// Like [`Self::peek`], but reads only parked messages.
    #[must_use]
    pub fn parked_page(&self, uid: QueueUid, query: &PeekQuery<'_>) -> Option<MessagePage> {
        self.peek_in(uid, query, &PeekScope { state: Some(StateFilter::Parked), ..PeekScope::default() })
    }

    /// A page of a queue's ordering groups that have messages: at least `count_max`, unless fewer remain.
    /// `None` for an unknown uid.
    #[must_use]
    pub fn group_page(&self, uid: QueueUid, after: Option<u64>, count_max: usize) -> Option<GroupPage> {
        self.queue(uid).map(|queue| queue.group_page(after, count_max))
    }

    /// A page of about `count_max` ordering keys: first those with a state, then those that only have
    /// messages. `after` is the cursor from the previous page, or empty. `None` for an unknown uid. For a
    /// subscription, see [`Self::unpulled_count`].
    #[must_use]
    pub fn group_keys(&self, uid: QueueUid, after: &[u8], count_max: usize) -> Option<GroupKeyPage> {
        self.queues.get(&uid).map(|queue| queue.group_keys(after, count_max))
    }

    /// The number of messages that a subscription has not pulled from its topic. It knows their ordering
    /// groups only after a [`PullWaiting`](crate::command::PullWaiting).
    #[must_use]
    pub fn unpulled_count(&self, uid: QueueUid) -> u64 {
        self.queues.get(&uid).map_or(0, |queue| queue.waiting().0)
    }

    /// The view in which the leader searches for messages that match consumers' selectors; `None` unless
    /// `uid` is a queue or subscription.
    #[must_use]
    pub fn selector_view(&self, uid: QueueUid) -> Option<SelectorView<'_>> {
        let queue = self.queues.get(&uid).filter(|queue| queue.binding_target().is_none())?;
        Some(SelectorView::new(queue, self.topic_of(queue), self.now_ms))
    }

    /// The state of an ordering group (empty if it has none), and the consumer that has a hold on the group.
    #[must_use]
    pub fn group_state(&self, uid: QueueUid, key: &[u8]) -> Option<(Bytes, Option<Holder>)> {
        self.queues.get(&uid).map(|queue| queue.state_and_holder(key))
    }

    /// The group that a consumer holds at that machine time.
    #[must_use]
    pub fn hold_of(&self, uid: QueueUid, consumer: Id128, now_ms: TimestampMs) -> Option<HeldGroup> {
        self.queues.get(&uid)?.held_group(consumer, now_ms).ok()
    }

    /// Whether a request for a hold on the next free group could succeed.
    #[must_use]
    pub fn may_have_free_group(&self, uid: QueueUid) -> bool {
        self.queues.get(&uid).is_some_and(|queue| queue.may_have_free_group())
    }

    /// The `count_max` oldest groups of a queue, oldest first, if its first [`crate::limits::PEEK_STEPS_MAX`]
    /// messages are enough to find them. Otherwise, and for an unknown uid, returns `None`: the caller must
    /// then page through all groups with [`Self::oldest_groups_after`].
    #[must_use]
    pub fn oldest_groups_at_front(&self, uid: QueueUid, count_max: usize) -> Option<Vec<GroupInfo>> {
        self.queue(uid)?.oldest_groups_at_front(count_max)
    }

    /// Scans the [`crate::limits::GROUP_STEPS_MAX`] groups following `after`, and returns the `count_max`
    /// oldest, oldest first. Paging works as in [`Self::group_page`].
    #[must_use]
    pub fn oldest_groups_after(
        &self,
        uid: QueueUid,
        after: Option<u64>,
        count_max: usize,
    ) -> Option<GroupPage> {
        self.queue(uid).map(|queue| queue.oldest_groups_after(after, count_max))
    }

    /// The uids of all queues of this shard in ascending order, followed by those of all topics.
    pub fn queue_uids(&self) -> impl Iterator<Item = QueueUid> + '_ {
        self.queues.keys().chain(self.topics.keys()).copied()
    }

    /// A queue's settings with all defaults filled in, and their version.
    #[must_use]
    pub fn queue_settings(&self, uid: QueueUid) -> Option<(&QueueSettings, u64)> {
        self.queue(uid).map(|queue| (queue.settings(), queue.version()))
    }

    /// The catalog's state; `None` on a shard.
    #[must_use]
    pub fn catalog_state(&self) -> Option<&Catalog> {
        matches!(self.kind, MachineKind::Catalog).then_some(&self.catalog)
    }
}
