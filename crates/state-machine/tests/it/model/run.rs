//! Runs a history through the model and three machines: one that keeps everything in memory, one that is
//! checkpointed, spilled and loaded again on the way, and a follower. All must agree after every entry.

use phalanx_levels::LEVEL;
use phalanx_state_machine::command::{CheckDigest, CommandKind};
use phalanx_state_machine::invariants;
use phalanx_state_machine::machine::{Entry, Machine, MachineKind};
use phalanx_state_machine::reply::{Applied, Delivery, Effect, Payload, Rejection, Reply};

use super::coverage::Coverage;
use super::queue::{Check, Lease, Message, MessageState, ensure};
use super::shard::Shard;
use crate::support::{Rows, at_level, entry};

const KIND: MachineKind = MachineKind::Shard(1);

/// What happens to the stored state after a step.
#[derive(Clone, Copy, Debug)]
pub enum Checkpoint {
    None,
    /// A checkpoint of the second machine; garbage is deleted at once or stays.
    Take {
        sweep: bool,
    },
    /// As `Take`, and then the second machine is loaded from its rows.
    Reload {
        sweep: bool,
    },
    /// A checkpoint of the first machine, which is never loaded from it.
    TakeOfMain,
}

/// One entry of a history. It is complete, so it can be replayed or left out without the generator.
#[derive(Clone, Debug)]
pub struct Step {
    pub advance_ms: u64,
    /// The feature level that the entry names.
    pub level: u32,
    /// The memory for each kind of ids that the entry names.
    pub memory_bytes_max: u64,
    pub commands: Vec<CommandKind>,
    /// Compares digests in this entry; `false`: with a wrong one.
    pub check_digest: Option<bool>,
    pub checkpoint: Checkpoint,
    /// Drops payloads of this queue up to this sequence from the second machine's memory.
    pub spill: Option<(u64, u64)>,
}

impl Step {
    pub fn of(advance_ms: u64, commands: Vec<CommandKind>) -> Self {
        Self {
            advance_ms,
            level: LEVEL,
            memory_bytes_max: u64::MAX,
            commands,
            check_digest: None,
            checkpoint: Checkpoint::None,
            spill: None,
        }
    }
}

pub struct World {
    pub shard: Shard,
    pub coverage: Coverage,
    main: Machine,
    main_rows: Rows,
    /// Applies the entries without effects.
    follower: Machine,
    stored: Machine,
    rows: Rows,
    index: u64,
    now_ms: u64,
}

impl World {
    pub fn new() -> Self {
        Self {
            shard: Shard::default(),
            coverage: Coverage::default(),
            main: Machine::new(KIND),
            follower: Machine::new(KIND),
            main_rows: Rows::default(),
            stored: Machine::new(KIND),
            rows: Rows::default(),
            index: 0,
            now_ms: 1_000_000,
        }
    }

    /// Also tells the model what the entry names.
    fn next_entry(&mut self, step: &Step, commands: Vec<CommandKind>) -> Entry {
        self.shard.level = self.shard.level.max(step.level);
        self.shard.memory_bytes_max = step.memory_bytes_max;
        let mut entry = at_level(step.level, entry(self.index, self.now_ms, commands));
        entry.batch.memory_bytes_max = step.memory_bytes_max;
        entry
    }

    pub fn step(&mut self, step: &Step) -> Check {
        self.index += 1 + step.advance_ms % 2; // indexes may have gaps
        self.now_ms += step.advance_ms;
        let mut commands = step.commands.clone();
        // Digests are kept for recent indexes: there is one only after the first entry.
        let check_digest = step.check_digest.filter(|_| self.main.applied_index() > 0);
        if let Some(right) = check_digest {
            let digest = self.main.digest() ^ u64::from(!right);
            let index = self.main.applied_index();
            commands.push(CommandKind::CheckDigest(CheckDigest { index, digest }));
        }
        let before = self.chunks();
        let entry = self.next_entry(step, commands);
        let mut main = self.main.apply(entry.clone());
        self.apply_to_follower(entry.clone(), &main)?;
        let mut stored = self.apply_to_stored(entry);
        self.coverage.entry(&step.commands, &main);
        if let Some(right) = check_digest {
            let (main, stored) = (main.replies.pop(), stored.replies.pop());
            ensure!(main == Some(Reply::Digest { agrees: right }), "the digest was judged {main:?}");
            // A machine that was just loaded may not know earlier digests.
            let loaded = matches!(stored, Some(Reply::Rejected(Rejection::Invalid(_))));
            ensure!(
                loaded || stored == Some(Reply::Digest { agrees: right }),
                "the digest was judged {stored:?} by the loaded machine"
            );
        }
        self.shard.apply(self.now_ms, &step.commands, check_digest.is_some(), &main)?;
        self.read_back(&step.commands, &mut main, &mut stored)?;
        ensure!(main.replies == stored.replies, "replies {:?}, stored {:?}", main.replies, stored.replies);
        ensure!(main.effects == stored.effects, "effects {:?}, stored {:?}", main.effects, stored.effects);
        self.shard.compare(&self.main)?;
        self.note_delays();
        self.note_priorities();
        if self.shard.queues.values().any(|queue| queue.totals.expired > 0) {
            self.coverage.met("expired");
        }
        if self.shard.queues.values().any(|queue| queue.totals.dropped > 0) {
            self.coverage.met("dropped to make room");
        }
        if self.shard.queues.values().any(|queue| queue.settings.overflow == 2 && queue.totals.dead > 0) {
            self.coverage.met("dead letters of a queue that makes room by them");
        }
        for queue in self.shard.queues.values() {
            let best = queue.best_attached();
            if queue.messages.iter().filter_map(Message::lease).any(|lease| lease.auto_ack) {
                self.coverage.met("given for the last time");
            }
            if best.is_some_and(|best| queue.is_on_standby(best)) {
                self.coverage.met("the next active consumer waits for the one before it");
            }
        }
        self.note_suspects();
        if self.shard.queues.values().any(|queue| queue.is_behind(self.shard.now_ms)) {
            self.coverage.met("returned past its time");
        }
        let after = self.chunks();
        if after.0 > before.0 {
            self.coverage.met("chunk of sequences crossed");
        }
        if after.1 > before.1 {
            self.coverage.met("chunk of tokens crossed");
        }
        invariants::check(&self.main).map_err(|why| format!("invariant: {why}"))?;
        self.same_digest("after the entry")?;
        if matches!(step.checkpoint, Checkpoint::None) && step.spill.is_none() {
            return Ok(());
        }
        self.checkpoint(step)?;
        invariants::check(&self.stored).map_err(|why| format!("invariant of the stored machine: {why}"))?;
        self.same_digest("after the checkpoint")?;
        self.same_queues()
    }

    fn apply_to_follower(&mut self, entry: Entry, main: &Applied) -> Check {
        let Applied { replies, effects } = self.follower.apply_without_effects(entry);
        ensure!(replies == main.replies, "replies {:?}, of the follower {replies:?}", main.replies);
        ensure!(effects.is_empty(), "effects of the follower: {effects:?}");
        ensure!(self.follower.digest() == self.main.digest(), "the follower has another digest");
        Ok(())
    }

    fn apply_to_stored(&mut self, entry: Entry) -> Applied {
        let packed = invariants::packed_count(&self.stored);
        let applied = self.stored.apply(entry);
        if invariants::packed_count(&self.stored) < packed {
            self.coverage.met("unpacked by an entry");
        }
        applied
    }

    /// Checks that all machines say the same of every queue, and that past deliveries match the model.
    fn same_queues(&mut self) -> Check {
        for (uid, queue) in &self.shard.queues {
            let (main, stored) = (self.main.queue_info(*uid), self.stored.queue_info(*uid));
            ensure!(main == stored, "{main:?}, stored {stored:?}");
            let follower = self.follower.queue_info(*uid);
            ensure!(main == follower, "{main:?}, of the follower {follower:?}");
            queue.compare_past(&self.main)?;
            queue.compare_past(&self.stored)?;
            if queue.messages.iter().any(|message| message.past_attempts.len() > 1) {
                self.coverage.met("two past deliveries of one message");
            }
        }
        Ok(())
    }

    /// Notes combinations of a group with priorities, delays, times to live and a back-off.
    fn note_priorities(&mut self) {
        for queue in self.shard.queues.values() {
            let first = queue.first_for_anybody();
            let passed = |one: &&Message| first.is_some_and(|first| first.sequence > one.sequence);
            let offered = queue.messages.iter().filter(|one| queue.offer(one) == Some(None));
            for one in offered.filter(passed) {
                let is_higher = first.is_some_and(|first| first.priority > one.priority);
                let by_turn = "another tenant comes first";
                self.coverage.met(if is_higher { "a higher priority comes first" } else { by_turn });
            }
            let all_at_once = |one: &Message| {
                let waits = matches!(one.state, MessageState::Delayed { .. }) && one.expires_ms.is_some();
                waits && one.priority > 0 && !one.group.is_empty() && queue.settings.backoff.is_some()
            };
            if queue.messages.iter().any(all_at_once) {
                self.coverage.met("group, priority, delay, back-off and time to live at once");
            }
        }
    }

    fn note_suspects(&mut self) {
        for queue in self.shard.queues.values() {
            if queue.messages.iter().any(|message| message.unproven > 1) {
                self.coverage.met("lost twice, and not counted");
            }
            let in_flight = |lease: &Lease| queue.in_flight(lease.holder).len();
            let suspects = queue.messages.iter().filter_map(Message::lease).filter(|lease| lease.suspect);
            for lease in suspects {
                let alone = in_flight(lease) == 1;
                self.coverage.met(if alone { "tried out alone" } else { "tried out with others" });
            }
        }
    }

    fn note_delays(&mut self) {
        for message in self.shard.queues.values().flat_map(|queue| &queue.messages) {
            if message.state == MessageState::Parked {
                self.coverage.met(if message.overtaken { "parked, its group goes on" } else { "parked" });
            }
            match message.state {
                MessageState::Leaving { .. } if message.overtaken => {
                    self.coverage.met("left, its group goes on")
                }
                MessageState::Leaving { .. } => self.coverage.met("left for another queue"),
                _ => {}
            }
            if message.attempts == 0 && matches!(message.state, MessageState::Delayed { .. }) {
                let passed = "delayed, and passed by its group";
                self.coverage.met(if message.overtaken { passed } else { "delayed by its sender" });
            }
        }
    }

    /// How often sequences and tokens have crossed a border of 64, at which the machine keeps them in
    /// separate chunks.
    fn chunks(&self) -> (u64, u64) {
        let queues = || self.shard.queues.values();
        (
            queues().map(|queue| queue.next_sequence / 64).sum(),
            queues().map(|queue| queue.next_token / 64).sum(),
        )
    }

    fn checkpoint(&mut self, step: &Step) -> Check {
        // Before the checkpoint, so that memory is ahead of the rows.
        self.rows.add_indexes(&self.stored);
        match step.checkpoint {
            Checkpoint::None => {}
            Checkpoint::TakeOfMain => self.main_rows.checkpoint(&mut self.main, true),
            Checkpoint::Take { sweep } => self.rows.checkpoint(&mut self.stored, sweep),
            Checkpoint::Reload { sweep } => {
                self.rows.checkpoint(&mut self.stored, sweep);
                let resident_bytes_max = if self.index.is_multiple_of(2) { 0 } else { u64::MAX };
                self.stored =
                    self.rows.restart(&self.stored, resident_bytes_max).map_err(|why| format!("{why}"))?;
                if resident_bytes_max == 0 && !self.rows.indexes.is_empty() {
                    self.coverage.met("loaded from indexes");
                }
                if invariants::packed_count(&self.stored) > 0 {
                    self.coverage.met("packed by a load");
                }
                let leased = self.shard.queues.values().any(|queue| queue.leased_count() > 0);
                self.coverage.met(if leased { "loaded with leases" } else { "loaded" });
            }
        }
        if let Some((uid, through)) = step.spill {
            let before = self.stored.resident_bytes();
            let packed = invariants::packed_count(&self.stored);
            let freed = self.stored.spill(uid, through);
            if invariants::packed_count(&self.stored) > packed {
                self.coverage.met("packed by a spill");
            }
            let after = self.stored.resident_bytes();
            ensure!(before - freed == after, "{before} resident, {freed} freed, {after} left");
        }
        Ok(())
    }

    fn same_digest(&self, when: &str) -> Check {
        let (main, stored) = (self.main.digest(), self.stored.digest());
        ensure!(main == stored, "{when}: digest {main:016x}, stored {stored:016x}");
        let times = (self.main.now_ms(), self.main.applied_index());
        let stored_times = (self.stored.now_ms(), self.stored.applied_index());
        ensure!(times == stored_times, "{when}: {times:?}, stored {stored_times:?}");
        Ok(())
    }

    /// Replaces spilled payloads by what the checkpoint's pages hold.
    fn read_back(&mut self, kinds: &[CommandKind], main: &mut Applied, stored: &mut Applied) -> Check {
        let pairs = deliveries(kinds, main).into_iter().zip(deliveries(kinds, stored));
        for ((_, main), (uid, stored)) in pairs {
            let Payload::Spilled(bytes) = stored.payload else { continue };
            let Some(key) = self.stored.page_key_of(uid, stored.sequence) else {
                // Settled in the same entry: its page is gone, and nobody will read it.
                main.payload = Payload::Spilled(bytes);
                continue;
            };
            let row = self.rows.rows.get(&key).ok_or_else(|| format!("no row for {stored:?}"))?;
            let mut page = Machine::payloads_in_page(row).map_err(|why| why.to_string())?;
            let payload =
                page.remove(&stored.sequence).ok_or_else(|| format!("the page does not hold {stored:?}"))?;
            ensure!(payload.len() == bytes as usize, "{} bytes in the page of {stored:?}", payload.len());
            stored.payload = Payload::Resident(payload);
            self.coverage.met("read back");
        }
        Ok(())
    }
}

/// All deliveries of an entry with their queues.
fn deliveries<'a>(kinds: &[CommandKind], applied: &'a mut Applied) -> Vec<(u64, &'a mut Delivery)> {
    let mut all = Vec::new();
    for effect in &mut applied.effects {
        if let Effect::Deliver { uid, delivery, .. } = effect {
            all.push((*uid, delivery));
        }
    }
    for (kind, reply) in kinds.iter().zip(&mut applied.replies) {
        if let (CommandKind::Receive(receive), Reply::Received { deliveries, .. }) = (kind, reply) {
            all.extend(deliveries.iter_mut().map(|delivery| (receive.uid, delivery)));
        }
    }
    all
}
