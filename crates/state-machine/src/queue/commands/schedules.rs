//! Recurring schedules: a queue sends itself a message at the times of a cron expression.
//!
//! All times of a schedule are wall-clock times. The machine does not evaluate the expression, because
//! time-zone tables differ between versions and replicas would diverge. Instead the leader proposes the next
//! firing time (`PlanSchedule`). When that time has come, the sweep sends the message, exactly once because
//! every replica applies the same entries. The schedule is then *unplanned* until the leader proposes again.
//!
//! Firings that were missed while no entry was applied are caught up one by one. If the queue is full, the
//! firing is skipped.
//!
//! When the clock is set forwards, a schedule fires once for all skipped times. Otherwise a machine whose
//! clock started in 1970 would catch up on fifty years. When the clock is set back by more than
//! [`SCHEDULE_REPEAT_MIN_MS`], the times that recur fire again.
//!
//! Invariant: paused schedules are in no index. Of the others, `due` has the next time of each planned one,
//! and `fired` has the last time of each.

use std::collections::{BTreeMap, BTreeSet};

use crate::command::{DropSchedule, NewMessage, PauseSchedule, PlanSchedule, PutSchedule};
use crate::digest;
use crate::ids::TimestampMs;
use crate::invariants::ensure;
use crate::limits::{
    COUNTER_END, NAME_BYTES_MAX, SCHEDULE_BYTES_MAX, SCHEDULE_OVERHEAD_BYTES, SCHEDULE_REPEAT_MIN_MS,
    SCHEDULES_MAX,
};
use crate::machine::LoadError;
use crate::queue::Queue;
use crate::queue::collections::lazy::shared_default;
use crate::queue::persist::rows::RowWriter;
use crate::reply::{Rejection, Reply};
use crate::rows::{ScheduleRow, Table};
use crate::wall_clock::ApplyTime;

#[derive(Debug, Default)]
pub(in crate::queue) struct Schedules {
    by_name: BTreeMap<String, ScheduleRow>,
    due: BTreeSet<(TimestampMs, String)>,
    fired: BTreeSet<(TimestampMs, String)>,
    /// The memory that all schedules count.
    bytes: u64,
    /// Sum of the hashes of all schedules.
    hash_sum: u64,
    /// Names of the schedules that changed since the last checkpoint.
    dirty: BTreeSet<String>,
}

shared_default!(Schedules);

fn hash(row: &ScheduleRow) -> u64 {
    digest::words(46, &[digest::bytes(&prost::Message::encode_to_vec(row))])
}

fn size(name: &str, message: &NewMessage) -> u64 {
    SCHEDULE_OVERHEAD_BYTES + (name.len() + message.payload.len()) as u64
}

fn fired_key(row: &ScheduleRow) -> Option<(TimestampMs, String)> {
    (!row.paused).then(|| (row.after_ms, row.name.clone()))
}

fn due_key(row: &ScheduleRow) -> Option<(TimestampMs, String)> {
    // 0 means not planned yet, and `u64::MAX` means that the schedule never fires again.
    let fires = (1..u64::MAX).contains(&row.next_ms) && !row.paused;
    fires.then(|| (row.next_ms, row.name.clone()))
}

impl Schedules {
    pub(in crate::queue) fn hash_sum(&self) -> u64 {
        self.hash_sum
    }

    pub(in crate::queue) fn bytes(&self) -> u64 {
        self.bytes
    }

    /// Inserts a schedule, replacing any with the same name.
    fn put(&mut self, row: ScheduleRow) {
        self.remove(&row.name);
        self.hash_sum = self.hash_sum.wrapping_add(hash(&row));
        self.bytes += size(&row.name, &row.message);
        self.due.extend(due_key(&row));
        self.fired.extend(fired_key(&row));
        self.dirty.insert(row.name.clone());
        self.by_name.insert(row.name.clone(), row);
    }

    fn remove(&mut self, name: &str) {
        let Some(row) = self.by_name.remove(name) else { return };
        self.hash_sum = self.hash_sum.wrapping_sub(hash(&row));
        self.bytes -= size(&row.name, &row.message);
        if let Some(key) = due_key(&row) {
            self.due.remove(&key);
        }
        if let Some(fired) = fired_key(&row) {
            self.fired.remove(&fired);
        }
        self.dirty.insert(name.to_owned());
    }

    /// The wall-clock time of the next firing of any schedule.
    pub(in crate::queue) fn due_ms(&self) -> Option<TimestampMs> {
        self.due.first().map(|(due_ms, _)| *due_ms)
    }

    /// The latest time up to which a schedule has fired.
    pub(in crate::queue) fn fired_ms(&self) -> Option<TimestampMs> {
        self.fired.last().map(|(after_ms, _)| *after_ms)
    }

    /// All schedules, sorted by name.
    pub(in crate::queue) fn rows(&self) -> impl Iterator<Item = &ScheduleRow> {
        self.by_name.values()
    }

    pub(in crate::queue) fn len(&self) -> usize {
        self.by_name.len()
    }

    /// How many rows changed.
    pub(in crate::queue) fn dirty_rows(&self) -> usize {
        self.dirty.len()
    }

    /// Writes the rows that changed.
    pub(in crate::queue) fn take_rows(&mut self, rows: &mut RowWriter<'_>) {
        for name in std::mem::take(&mut self.dirty) {
            match self.by_name.get(&name) {
                Some(row) => rows.put(Table::Schedules, &[name.as_bytes()], row),
                None => rows.delete(Table::Schedules, &[name.as_bytes()]),
            }
        }
    }

    /// Loads a schedule from the checkpoint. `id` is the suffix of its row key.
    pub(in crate::queue) fn load_row(&mut self, id: &[u8], row: ScheduleRow) -> Result<(), LoadError> {
        ensure(id == row.name.as_bytes() && id.len() <= NAME_BYTES_MAX, "a schedule under another name")?;
        ensure(self.len() < SCHEDULES_MAX, "too many schedules")?;
        ensure(
            row.message.payload.len() <= SCHEDULE_BYTES_MAX,
            "a schedule with a message that is too long",
        )?;
        ensure(
            row.fired_total < COUNTER_END && row.skipped_total < COUNTER_END,
            "a counter beyond all bounds",
        )?;
        self.put(row);
        self.dirty.clear();
        Ok(())
    }

    /// The first schedule whose next firing the leader must compute.
    pub(in crate::queue) fn unplanned(&self) -> Option<&ScheduleRow> {
        self.by_name.values().find(|row| row.next_ms == 0 && !row.paused)
    }

    /// Checks the indexes and the hash sum: see [`crate::invariants::check`].
    pub(in crate::queue) fn check(&self) -> Result<(), String> {
        let sum = self.by_name.values().fold(0, |sum: u64, row| sum.wrapping_add(hash(row)));
        let due: BTreeSet<_> = self.by_name.values().filter_map(due_key).collect();
        let fired: BTreeSet<_> = self.by_name.values().filter_map(fired_key).collect();
        let named = self.by_name.iter().all(|(name, row)| *name == row.name);
        if sum == self.hash_sum && due == self.due && fired == self.fired && named {
            Ok(())
        } else {
            Err("schedules are wrong".into())
        }
    }
}

/// Whether the clock was set back so far since the firing at `fired_ms` that the schedule must be planned
/// again.
pub(crate) fn fired_before_clock_reset(fired_ms: TimestampMs, now_ms: TimestampMs) -> bool {
    fired_ms > now_ms.saturating_add(SCHEDULE_REPEAT_MIN_MS)
}

fn unknown(name: &str) -> Reply {
    Reply::Rejected(Rejection::Invalid(format!("the queue has no schedule {name:?}")))
}

impl Queue {
    /// Creates a schedule, or replaces the one with the same name. Its first firing is after the current
    /// time.
    pub(crate) fn put_schedule(&mut self, now: ApplyTime, put: &PutSchedule) -> Reply {
        let invalid = |text: String| Reply::Rejected(Rejection::Invalid(text));
        if self.subscription().is_some() {
            return invalid(
                "a subscription takes no messages of its own: give the schedule to a queue".into(),
            );
        }
        if put.name.is_empty()
            || [&put.name, &put.cron, &put.time_zone].iter().any(|text| text.len() > NAME_BYTES_MAX)
        {
            return invalid(format!(
                "a schedule has a name, a cron expression and a time zone of at most {NAME_BYTES_MAX} bytes"
            ));
        }
        if put.message.payload.len() > SCHEDULE_BYTES_MAX {
            return invalid(format!("a message of a schedule has at most {SCHEDULE_BYTES_MAX} bytes"));
        }
        // A deduplication id would suppress every firing but the first.
        let message = NewMessage { dedup_hash: None, ..put.message.clone() };
        if let Err(rejection) = self.check_scheduled(&message, now) {
            return Reply::Rejected(rejection);
        }
        let known = self.schedules.by_name.get(&put.name);
        if known.is_none() && self.schedules.len() >= SCHEDULES_MAX {
            return invalid(format!("the queue has {SCHEDULES_MAX} schedules, as many as it may"));
        }
        let same = known.filter(|row| {
            row.cron == put.cron && row.time_zone == put.time_zone && row.message == message && !row.paused
        });
        if same.is_some() {
            return Reply::Done; // A retry must not move the next firing.
        }
        let old_bytes = known.map_or(0, |row| size(&row.name, &row.message));
        let added_bytes = size(&put.name, &message).saturating_sub(old_bytes);
        let room = self.room(now.memory_bytes_max);
        if added_bytes > 0
            && let Some(shortage) = room.memory_shortage(self.schedules.bytes + added_bytes, now.level)
        {
            return Reply::Rejected(Rejection::QueueFull(shortage.describe("schedules", format_args!(""))));
        }
        let (fired_total, skipped_total) = known.map_or((0, 0), |row| (row.fired_total, row.skipped_total));
        self.schedules.put(ScheduleRow {
            name: put.name.clone(),
            cron: put.cron.clone(),
            time_zone: put.time_zone.clone(),
            message,
            after_ms: now.wall_ms(),
            fired_total,
            skipped_total,
            ..ScheduleRow::default()
        });
        Reply::Done
    }

    /// Sets when a schedule fires next. A plan that was computed before the last firing is stale, and is
    /// ignored.
    pub(crate) fn plan_schedule(&mut self, plan: &PlanSchedule) -> Reply {
        let known = self.schedules.by_name.get(&plan.name);
        let asked = known.filter(|row| row.next_ms == 0 && row.after_ms == plan.after_ms);
        if let Some(row) = asked.filter(|_| plan.next_ms > plan.after_ms).cloned() {
            self.schedules.put(ScheduleRow { next_ms: plan.next_ms, ..row });
        }
        Reply::Done
    }

    /// Pauses or resumes a schedule. Firings that were missed during the pause are not caught up.
    pub(crate) fn pause_schedule(&mut self, now: ApplyTime, pause: &PauseSchedule) -> Reply {
        let Some(row) = self.schedules.by_name.get(&pause.name).cloned() else { return unknown(&pause.name) };
        if row.paused != pause.paused {
            let after_ms = now.wall_ms();
            self.schedules.put(ScheduleRow { paused: pause.paused, next_ms: 0, after_ms, ..row });
        }
        Reply::Done
    }

    pub(crate) fn drop_schedule(&mut self, drop: &DropSchedule) -> Reply {
        if !self.schedules.by_name.contains_key(&drop.name) {
            return unknown(&drop.name);
        }
        self.schedules.remove(&drop.name);
        Reply::Done
    }

    /// Sends the message of each schedule that is due. Each fires at most once, because it is then unplanned.
    pub(in crate::queue) fn fire_schedules(&mut self, now: ApplyTime) {
        self.replan_after_clock_step(now);
        // All times that a forward step of the clock skipped count as one firing.
        let passed_ms = now.wall.wall_ms(now.wall.last_step_ms()).saturating_sub(1);
        let passed_ms = if now.wall.last_step_ms() > 1 { passed_ms } else { 0 };
        let is_due = |(due_ms, _): &&(TimestampMs, String)| now.wall.machine_ms(*due_ms) <= now.ms;
        while let Some((due_ms, name)) = self.schedules.due.first().filter(is_due).cloned() {
            let Some(mut row) = self.schedules.by_name.get(&name).cloned() else { return };
            if due_ms < row.fired_until_ms.min(passed_ms) {
                // The clock was set back by mistake and then corrected. What fired before the mistake must
                // not fire again.
                let after_ms = row.fired_until_ms.min(passed_ms);
                self.schedules.put(ScheduleRow { after_ms, next_ms: 0, ..row });
                continue;
            }
            match self.send_scheduled(row.message.clone(), now) {
                Ok(()) => {
                    row.fired_total += 1;
                    row.last_ms = due_ms;
                }
                Err(_) => row.skipped_total += 1,
            }
            self.schedules.put(ScheduleRow { after_ms: due_ms.max(passed_ms), next_ms: 0, ..row });
        }
    }

    /// After the clock was set back, makes the leader plan the affected schedules again from the current
    /// time.
    fn replan_after_clock_step(&mut self, now: ApplyTime) {
        let now_ms = now.wall_ms();
        while let Some((_, name)) =
            self.schedules.fired.last().filter(|last| fired_before_clock_reset(last.0, now_ms)).cloned()
        {
            let Some(row) = self.schedules.by_name.get(&name).cloned() else { return };
            let fired_until_ms = row.fired_until_ms.max(row.after_ms);
            self.schedules.put(ScheduleRow { after_ms: now_ms, next_ms: 0, fired_until_ms, ..row });
        }
    }

    /// The latest wall-clock time up to which a schedule has fired.
    pub(crate) fn fired_ms(&self) -> Option<TimestampMs> {
        self.schedules.fired_ms()
    }

    /// The queue's schedules, sorted by name.
    pub(crate) fn schedule_rows(&self) -> Vec<ScheduleRow> {
        self.schedules.rows().cloned().collect()
    }

    /// The first schedule whose next firing the leader must compute.
    pub(crate) fn unplanned_schedule(&self) -> Option<&ScheduleRow> {
        self.schedules.unplanned()
    }
}
