//! Jobs that move, return, redrive or delete selected messages, or end their leases.
//!
//! A job reads a page of messages without bodies, decides what to do with each, and sends the sequences to
//! the nodes. A dry run skips only the last step. If there is nothing to decide, the nodes run the whole job.

mod steps;

use std::collections::{BTreeMap, VecDeque};

use phalanx_client::{Error, MessageState, Peek, ResourceKind, Selection, SelectionAction, SelectionJob};
use tokio::time::Instant;

use crate::messages::progress::NAMED_MAX;
use crate::messages::room::TargetRoom;
use crate::messages::{InspectedQueue, JobProgress};

/// How a job runs.
#[derive(Clone, Copy, Default)]
pub struct JobOptions {
    /// Whether to only report what would be done.
    pub is_dry_run: bool,
    /// Maximum number of messages per second.
    pub rate: Option<u32>,
    /// Messages from this sequence on are left alone. Default: those that arrive after the start.
    pub end_sequence: Option<u64>,
    /// The job fails unless the queue has this uid. Default: the uid that the queue had when it was opened.
    pub uid: Option<u64>,
    /// A redrive also takes deferred messages that the selection does not name by their sequences.
    pub includes_deferred: bool,
}

/// A job on selected messages. It is safe to drop at any time: each message is then in exactly one place.
pub struct Job {
    queue: InspectedQueue,
    which: Selection,
    action: SelectionAction,
    options: JobOptions,
    end_sequence: u64,
    /// Why messages that are not parked are skipped, if they are.
    unparked_refusal: Option<&'static str>,
    /// Number of deferred messages in the queue, if the job skips them.
    spared_count: Option<u64>,
    /// Number of deferred messages in the queue, if a redrive may include them although their sequences were
    /// not given.
    unspared_count: u64,
    at_nodes: Option<SelectionJob>,
    /// Where the next page begins; `None`: all were read.
    next_sequence: Option<u64>,
    /// The actions that were decided for the last page, and are still to be run.
    steps: VecDeque<(SelectionAction, Vec<u64>)>,
    /// For each source: why it does not accept its dead letters back, or `None` if it does.
    checked_sources: BTreeMap<String, Option<String>>,
    rooms: BTreeMap<String, TargetRoom>,
    next_due: Instant,
    progress: JobProgress,
}

impl InspectedQueue {
    /// Prepares a job. Nothing changes until [`Job::step`].
    ///
    /// # Errors
    /// Anything that prevents the whole job, such as a missing permission, an invalid filter or an invalid
    /// target.
    pub async fn job(
        &self,
        mut which: Selection,
        action: SelectionAction,
        options: JobOptions,
    ) -> Result<Job, Error> {
        let name = &self.location.name;
        which.parked |= action == SelectionAction::Redrive;
        if action == SelectionAction::EndLease
            && *which.state.get_or_insert(MessageState::Leased) != MessageState::Leased
        {
            return Err(Error::Invalid { message: "only messages in flight have a lease".to_owned() });
        }
        let action =
            if action == SelectionAction::Move(String::new()) { SelectionAction::MoveBack } else { action };
        self.check_end(&which, &action, options)?;
        let has_local_filter = self.local_filter(&which.filter)?.is_some();
        if let SelectionAction::Move(target) = &action {
            match self.admin.check_move(name, target).await {
                // The nodes reject the first message anyway. A run that finds none needs no permission on the
                // target.
                Err(Error::Denied { .. }) if !options.is_dry_run => {}
                checked => checked?,
            }
        }
        let is_subscription = match self.admin.kind_of(name).await? {
            ResourceKind::Topic | ResourceKind::Binding => {
                return Err(Error::Invalid { message: format!("{name} is not a queue or subscription") });
            }
            kind => kind == ResourceKind::Subscription,
        };
        // Select only the parked messages of a subscription by default, as the nodes do.
        which.parked |= is_subscription
            && action != SelectionAction::MoveBack
            && which.state.is_none()
            && which.sequences.is_empty();
        let unparked_refusal = if !is_subscription || which.parked || action == SelectionAction::EndLease {
            None
        } else if action == SelectionAction::Delete {
            Some("of a subscription, only parked messages can be deleted")
        } else {
            let can_move = self.admin.can_move_from_subscription(name).await?;
            (!can_move).then_some("below feature level 9, only parked messages can leave a subscription")
        };
        let mut job = Job {
            queue: self.clone(),
            end_sequence: match options.end_sequence {
                Some(end) => end,
                None => self.end_sequence().await?,
            },
            which,
            action,
            options,
            unparked_refusal,
            spared_count: None,
            unspared_count: 0,
            at_nodes: None,
            next_sequence: Some(0),
            steps: VecDeque::new(),
            checked_sources: BTreeMap::new(),
            rooms: BTreeMap::new(),
            next_due: Instant::now(),
            progress: JobProgress::default(),
        };
        Box::pin(job.prepare(has_local_filter)).await?;
        Ok(job)
    }

    /// Rejects a destructive job on a partitioned queue that has grown. Its end sequence shows that messages
    /// have arrived, but not which ones.
    fn check_end(
        &self,
        which: &Selection,
        action: &SelectionAction,
        options: JobOptions,
    ) -> Result<(), Error> {
        let has_grown =
            !self.parts.is_empty() && options.end_sequence.is_some_and(|end| end != self.info.next_sequence);
        let is_harmless =
            options.is_dry_run || *action == SelectionAction::Redrive || !which.sequences.is_empty();
        if !has_grown || is_harmless {
            return Ok(());
        }
        let message = "the partitioned queue has received messages since these were counted: count again, \
                       or work on one part at a time";
        Err(Error::Invalid { message: message.to_owned() })
    }

    async fn may_browse(&self) -> bool {
        let nothing = Peek { sequences: vec![0], ..Peek::default() };
        !matches!(self.peek(nothing).await, Err(Error::Denied { .. }))
    }
}

impl Job {
    /// What has happened so far.
    #[must_use]
    pub fn progress(&self) -> &JobProgress {
        &self.progress
    }

    /// Does a bounded part of the work, and returns whether more may follow.
    ///
    /// # Errors
    /// A call to the cluster failed. It is safe to retry; the job continues where it stopped.
    pub async fn step(&mut self) -> Result<bool, Error> {
        if self.at_nodes.is_some() {
            return Box::pin(self.step_at_nodes()).await;
        }
        if self.steps.is_empty() {
            Box::pin(self.plan_page()).await?;
        } else {
            Box::pin(self.run_step()).await?;
        }
        Ok(self.next_sequence.is_some() || !self.steps.is_empty())
    }

    /// Whether the job skips all messages that are not parked.
    #[must_use]
    pub fn takes_only_parked(&self) -> bool {
        self.which.parked
    }

    /// A warning for each target that lacked room for its messages, for deferred messages, or for what a dry
    /// run cannot know.
    #[must_use]
    pub fn warnings(&self) -> Vec<String> {
        if self.at_nodes.is_some() && self.options.is_dry_run && self.action == SelectionAction::MoveBack {
            return vec![
                "without permission to browse, this is only a count: some may not go back".to_owned(),
            ];
        }
        if let Some(count @ 1..) = self.spared_count {
            return vec![format!(
                "a redrive leaves deferred messages, which programs ask for by sequence: the queue has \
                 {count}. To take them, name their sequences or use `queue redrive --include-deferred`"
            )];
        }
        if self.unspared_count > 0 {
            return vec![format!(
                "a redrive also takes deferred messages, which programs then do not find by sequence: the \
                 queue had {}",
                self.unspared_count
            )];
        }
        let moved_to = |target| match self.action {
            SelectionAction::MoveBack => self.progress.targets.get(target).copied(),
            _ => Some(self.progress.done),
        };
        self.rooms.iter().filter_map(|(target, room)| room.warning(target, moved_to(target)?)).collect()
    }

    /// Checks the caller's permission, and hands the job to the nodes if they can run it alone.
    async fn prepare(&mut self, has_local_filter: bool) -> Result<(), Error> {
        if let SelectionAction::Move(target) = self.action.clone() {
            self.note_room(&target).await;
        }
        // Counting an empty selection needs the same permission and feature level as the job.
        let nothing = Selection { sequences: vec![0], ..self.which.clone() };
        self.start_at_nodes(nothing, SelectionAction::Count).await?.finish().await?;
        let admin = &self.queue.admin;
        let name = &self.queue.location.name;
        let redrives_unnamed = self.action == SelectionAction::Redrive && self.which.sequences.is_empty();
        let nodes_spare = redrives_unnamed && admin.redrive_leaves_deferred(name).await?;
        if nodes_spare && self.options.includes_deferred {
            // Nodes redrive deferred messages only if their sequences are given.
            return Ok(());
        }
        if redrives_unnamed {
            let deferred_count = admin.queue_stats_of(name).await.map_or(0, |stats| stats.deferred);
            self.spared_count = nodes_spare.then_some(deferred_count);
            self.unspared_count = if nodes_spare { 0 } else { deferred_count };
        }
        let has_decisions = self.options.is_dry_run
            || self.action == SelectionAction::MoveBack
            || self.unparked_refusal.is_some();
        if !(has_local_filter || (has_decisions && self.queue.may_browse().await)) {
            let action = if self.options.is_dry_run { SelectionAction::Count } else { self.action.clone() };
            let at_nodes = self.start_at_nodes(self.which.clone(), action).await?;
            self.at_nodes = Some(if let Some(rate) = self.rate() { at_nodes.rate(rate) } else { at_nodes });
        }
        Ok(())
    }

    async fn note_room(&mut self, target: &str) {
        if self.rooms.len() < NAMED_MAX
            && let Some(room) = TargetRoom::read(&self.queue.admin, target).await
        {
            self.rooms.insert(target.to_owned(), room);
        }
    }

    fn rate(&self) -> Option<u32> {
        self.options.rate.filter(|rate| *rate > 0 && !self.options.is_dry_run)
    }

    async fn start_at_nodes(&self, which: Selection, action: SelectionAction) -> Result<SelectionJob, Error> {
        let admin = self.queue.admin.only_uid(self.options.uid.unwrap_or(self.queue.location.uid));
        let job = Box::pin(admin.run_on_selection(&self.queue.location.name, which, action)).await?;
        Ok(job.before_sequence(self.end_sequence))
    }

    async fn step_at_nodes(&mut self) -> Result<bool, Error> {
        let Some(job) = &mut self.at_nodes else { return Ok(false) };
        let Some(so_far) = job.next().await? else { return Ok(false) };
        let done = if self.options.is_dry_run { so_far.chosen } else { so_far.done };
        self.progress = JobProgress {
            looked_at: so_far.looked_at,
            chosen: so_far.chosen,
            done,
            leased: so_far.leased,
            ..JobProgress::default()
        };
        let rest = so_far.chosen.saturating_sub(done + so_far.leased + so_far.homeless);
        match self.unparked_refusal {
            Some(why) => self.progress.refuse(why, rest),
            // Their leases have expired in the meantime.
            None if self.action == SelectionAction::EndLease => {}
            None => self.progress.leaving = rest,
        }
        self.progress
            .refuse("their source is gone, or unknown without permission to browse", so_far.homeless);
        Ok(true)
    }
}
