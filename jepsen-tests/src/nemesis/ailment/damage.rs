//! Bits flip under a node that runs, or while it is down.

use std::io;
use std::time::Duration;

use rand::rngs::SmallRng;
use rand::seq::IndexedRandom as _;

use crate::check::self_healing::Cure;
use crate::history::{Facts, Function, Kind};
use crate::machine::{FileKind, StoredFiles};
use crate::nemesis::Nemesis;
use crate::workload::backlog::{MOVING, MOVING_BODY_BYTES, MOVING_MESSAGES, RESTING, RESTING_BODY_BYTES};
use crate::workload::body::large_body;

/// Damage must be repaired within this time. The scrubber of such a run makes a pass every few seconds.
const REPAIR_DEADLINE: Duration = Duration::from_secs(45);
/// Time for the scrubber to find damage whose repair does not show in the files. Two damaged replicas of
/// three are more than is promised, so the next strike must not come earlier.
const SCRUB_TIME: Duration = Duration::from_secs(10);
/// Bits that flip in the file of an engine. Most of that file is garbage, where a bit harms nothing.
const ENGINE_BITS: usize = 16;
/// Bits flip in this part of a body, bytes. A checkpoint stores a very large row in several pieces.
const START_BYTES: usize = 4_096;
/// Time in which a resting backlog gets its page index.
const INDEX_TIME: Duration = Duration::from_secs(6);

impl Nemesis {
    /// Damages one kind of file, and waits for the repair.
    pub(super) async fn rot(&mut self, victim: u64, kind: FileKind, random: &mut SmallRng) -> io::Result<()> {
        let dir = self.cluster.node(victim).data_dir().to_owned();
        let files = StoredFiles { dir: &dir, kind };
        // Bytes that the node needs until the run ends, so they must come back.
        let needed = match kind {
            FileKind::Values => {
                self.confirmed(RESTING).choose(random).map(|value| start_of_body(*value, RESTING_BODY_BYTES))
            }
            FileKind::Identity => files.read()?.pop().map(|(_, bytes)| bytes),
            FileKind::Engine | FileKind::Log => None,
        };
        let mut flipped = match kind {
            FileKind::Values | FileKind::Identity => files.flip_within(needed.as_slice(), random)?,
            FileKind::Engine => files.flip_anywhere(ENGINE_BITS, random)?,
            FileKind::Log => files.flip_within(&self.moving_bodies(2), random)?,
        };
        if flipped.is_empty() {
            self.note_untested(Cure::Repair, &format!("node {victim} has nothing to damage in {kind:?}"));
            return Ok(());
        }
        if kind == FileKind::Values {
            // Consumers reach these within seconds, and may do so before the scrubber.
            flipped.extend(files.flip_within(&self.moving_bodies(MOVING_MESSAGES * 7 / 8), random)?);
        }
        self.note_flips(victim, &flipped);
        let Some(needed) = needed else {
            tokio::time::sleep(SCRUB_TIME).await;
            return Ok(());
        };
        self.await_intact(victim, &files, &needed, &flipped[0]).await
    }

    /// Kills a node, damages a body that nobody consumes, starts the node, and waits for the repair.
    pub(super) async fn rot_while_down(&mut self, victim: u64, random: &mut SmallRng) -> io::Result<()> {
        tokio::time::sleep(INDEX_TIME).await;
        self.kill(&[victim]).await?;
        let dir = self.cluster.node(victim).data_dir().to_owned();
        let files = StoredFiles { dir: &dir, kind: FileKind::Values };
        let needed =
            self.confirmed(RESTING).choose(random).map(|value| start_of_body(*value, RESTING_BODY_BYTES));
        let flipped = files.flip_within(needed.as_slice(), random)?;
        self.cluster.start(victim)?;
        let Some((needed, place)) = needed.zip(flipped.first()) else {
            self.note_untested(Cure::Repair, &format!("node {victim} has no body to damage"));
            return Ok(());
        };
        self.note_flips(victim, &flipped);
        self.await_intact(victim, &files, &needed, place).await
    }

    fn note_flips(&self, victim: u64, flipped: &[String]) {
        let facts = Facts {
            node: Some(victim),
            flips: Some(flipped.len() as u64),
            note: Some(flipped.join(", ")),
            ..Facts::default()
        };
        self.recorder.note(Function::Damage, Kind::Info, facts);
    }

    async fn await_intact(
        &mut self,
        victim: u64,
        files: &StoredFiles<'_>,
        needed: &[u8],
        place: &str,
    ) -> io::Result<()> {
        let is_intact = async |_: &Self| {
            Ok(if files.hold(needed)? { Ok(()) } else { Err(format!("{place} is still damaged")) })
        };
        self.await_cure(Cure::Repair, victim, REPAIR_DEADLINE, is_intact).await
    }

    /// The messages that a queue has confirmed, oldest first.
    pub(super) fn confirmed(&self, queue: &str) -> Vec<u64> {
        let events = self.recorder.events().into_iter();
        let sends = events.filter(|event| event.f == Function::Enqueue && event.kind == Kind::Ok);
        sends
            .filter(|send| send.facts.queue.as_deref() == Some(queue))
            .filter_map(|send| send.value)
            .collect()
    }

    /// Of each moving backlog, the start of the message that `later` others have followed.
    fn moving_bodies(&self, later: usize) -> Vec<Vec<u8>> {
        let values = MOVING.iter().filter_map(|(queue, _)| self.confirmed(queue).into_iter().nth_back(later));
        values.map(|value| start_of_body(value, MOVING_BODY_BYTES)).collect()
    }
}

fn start_of_body(value: u64, bytes: usize) -> Vec<u8> {
    large_body(value, bytes)[..START_BYTES].to_vec()
}
