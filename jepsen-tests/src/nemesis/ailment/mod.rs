//! Ailments: faults that a node must deal with by itself, while it runs and clients go on.
//!
//! Each strikes a healthy cluster, alone, and lasts until the node has done its part or a deadline has
//! passed. The history says which, for the checker `self-healing`.

mod damage;
mod descriptors;

pub use descriptors::DESCRIPTORS_MAX;

use std::io;
use std::time::{Duration, Instant};

use rand::rngs::SmallRng;
use rand::seq::IndexedRandom as _;

use super::{Fault, Nemesis};
use crate::check::self_healing::Cure;
use crate::history::{Facts, Function, Kind};
use crate::machine::FileKind;
use crate::survey;
use crate::workload::backlog::{MOVING, MOVING_BODY_BYTES};

/// The budget of the log in a run with [`Fault::SlowCopy`], bytes.
pub const SLOW_COPY_LOG_BYTES: u64 = 5 << 20;
/// Pause between two looks at whether a cure has happened.
const POLL_INTERVAL: Duration = Duration::from_millis(500);
/// A replica keeps up if it has applied what its leader had applied this much earlier.
const LAG_MAX: Duration = Duration::from_secs(1);
/// All replicas must have caught up this long after an ailment has ended.
const CATCH_UP_DEADLINE: Duration = Duration::from_secs(60);
/// The same for a copy of the workload `archive`, which takes about 40 s while clients write.
const COPY_DEADLINE: Duration = Duration::from_secs(150);
/// A node whose disk hangs must lead nothing after this time.
const HAND_OVER_DEADLINE: Duration = Duration::from_secs(20);
/// How long a disk hangs, and a majority is away: long enough for the checker `health-verdict`.
const LONG_FAULT: Duration = Duration::from_secs(30);

impl Nemesis {
    /// Causes an ailment, waits for its cure, and heals the cluster.
    pub(super) async fn afflict(&mut self, fault: Fault, random: &mut SmallRng) -> io::Result<()> {
        if !self.is_repaired().await {
            self.note_untested(
                Cure::CatchUp,
                &format!("the cluster was not healthy before {}", fault.name()),
            );
            return Ok(());
        }
        let earlier_strikes = self.ailments.iter().filter(|earlier| **earlier == fault).count();
        self.ailments.push(fault);
        let is_first_of_two = earlier_strikes.is_multiple_of(2);
        let (nodes, leader) = self.leader_or_follower_first(is_first_of_two, random).await;
        let victims = &nodes[..if fault == Fault::Outage { nodes.len() / 2 + 1 } else { 1 }];
        let victim = victims[0];
        // Slowness draws its victims, and notes them itself.
        if !fault.is_steady() {
            self.note_fault(fault, victims, leader);
        }
        match fault {
            Fault::RotValue => self.rot(victim, FileKind::Values, random).await?,
            Fault::RotEngine => self.rot(victim, FileKind::Engine, random).await?,
            Fault::RotLog => self.rot(victim, FileKind::Log, random).await?,
            Fault::RotIdentity => self.rot(victim, FileKind::Identity, random).await?,
            Fault::RotRestart => self.rot_while_down(victim, random).await?,
            Fault::HungDisk => self.hang_disk(victim).await?,
            Fault::Descriptors => self.use_up_descriptors(victim).await?,
            Fault::SlowCopy => return self.replace_under_load(victim).await,
            Fault::Outage => self.stop_majority(victims, is_first_of_two).await?,
            steady if steady.is_steady() => self.slow_down(steady, victim, leader, random).await?,
            other => return Err(io::Error::other(format!("{} is no ailment", other.name()))),
        }
        // Healing would start a node that has ended, and nobody would know.
        self.supervise()?;
        self.heal().await?;
        self.await_catch_up(victim, CATCH_UP_DEADLINE).await
    }

    /// All nodes, beginning with the leader of the run's first queue or with a follower, and that leader.
    async fn leader_or_follower_first(&self, leads: bool, random: &mut SmallRng) -> (Vec<u64>, Option<u64>) {
        let leader = self.leader().await;
        let mut nodes: Vec<u64> = (1..=self.cluster.size()).collect();
        let fitting: Vec<usize> =
            (0..nodes.len()).filter(|at| (Some(nodes[*at]) == leader) == leads).collect();
        nodes.rotate_left(fitting.choose(random).copied().unwrap_or_default());
        (nodes, leader)
    }

    async fn hang_disk(&mut self, victim: u64) -> io::Result<()> {
        let begin = Instant::now();
        self.machines.begin_disk_fault(victim, Fault::HungDisk)?;
        let has_handed_over = async |nemesis: &Self| {
            let replicas = survey::replicas(&nemesis.client, &nemesis.cluster.addresses()).await;
            let others: Vec<_> = replicas.iter().filter(|(node, _)| *node != victim).collect();
            let stuck =
                others.iter().find(|(_, group)| group.leader_node.is_none_or(|leader| leader == victim));
            Ok(match stuck {
                Some((_, group)) => {
                    Err(format!("the leader of group {} is {:?}", group.group, group.leader_node))
                }
                None if others.is_empty() => Err("no other node answers".to_owned()),
                None => Ok(()),
            })
        };
        self.await_cure(Cure::HandOver, victim, HAND_OVER_DEADLINE, has_handed_over).await?;
        // The node must not get its leaderships back while its disk hangs.
        tokio::time::sleep(LONG_FAULT.saturating_sub(begin.elapsed())).await;
        self.await_cure(Cure::HandOver, victim, LAG_MAX * 3, has_handed_over).await
    }

    async fn replace_under_load(&mut self, victim: u64) -> io::Result<()> {
        let confirmed = |nemesis: &Self| MOVING.iter().map(|(queue, _)| nemesis.confirmed(queue).len()).sum();
        self.lose_disk(victim).await?;
        self.replace_lost_disks().await?;
        let before: usize = confirmed(self);
        self.await_catch_up(victim, COPY_DEADLINE).await?;
        let written_bytes = ((confirmed(self) - before) * MOVING_BODY_BYTES) as u64;
        if written_bytes < SLOW_COPY_LOG_BYTES {
            let why =
                format!("clients wrote only {written_bytes} bytes during the copy, which the log holds");
            self.note_untested(Cure::CatchUp, &why);
        }
        Ok(())
    }

    /// Dead nodes refuse connections, and frozen ones leave them unanswered.
    async fn stop_majority(&mut self, victims: &[u64], kills: bool) -> io::Result<()> {
        if kills {
            self.kill(victims).await?;
        } else {
            victims.iter().try_for_each(|node| self.cluster.node(*node).pause())?;
        }
        tokio::time::sleep(LONG_FAULT).await;
        Ok(())
    }

    async fn await_catch_up(&mut self, victim: u64, deadline: Duration) -> io::Result<()> {
        let has_caught_up = async |nemesis: &Self| {
            let addresses = nemesis.cluster.addresses();
            let earlier = survey::replicas(&nemesis.client, &addresses).await;
            tokio::time::sleep(LAG_MAX).await;
            let later = survey::replicas(&nemesis.client, &addresses).await;
            let keeps_up = survey::keeps_up(&earlier, &later, nemesis.cluster.copies());
            Ok(if keeps_up { Ok(()) } else { Err(survey::describe(&later)) })
        };
        self.await_cure(Cure::CatchUp, victim, deadline, has_caught_up).await
    }

    /// Asks `look` until it no longer says what is missing, and notes how that ended.
    async fn await_cure(
        &mut self,
        cure: Cure,
        victim: u64,
        deadline: Duration,
        look: impl AsyncFn(&Self) -> io::Result<Result<(), String>>,
    ) -> io::Result<()> {
        let begin = Instant::now();
        let missing = loop {
            self.supervise()?;
            let is_last_look = begin.elapsed() >= deadline;
            match look(self).await? {
                Err(_) if !is_last_look => tokio::time::sleep(POLL_INTERVAL).await,
                outcome => break outcome.err(),
            }
        };
        self.note_cure(cure, victim, begin, missing);
        Ok(())
    }

    fn note_cure(&self, cure: Cure, victim: u64, begin: Instant, missing: Option<String>) {
        let kind = if missing.is_none() { Kind::Ok } else { Kind::Fail };
        let facts = Facts {
            node: Some(victim),
            took_ms: Some(begin.elapsed().as_millis() as u64),
            note: Some(cure.name().to_owned()),
            error: missing,
            ..Facts::default()
        };
        self.recorder.note(Function::Cure, kind, facts);
    }

    fn note_untested(&self, cure: Cure, why: &str) {
        let facts =
            Facts { note: Some(cure.name().to_owned()), error: Some(why.to_owned()), ..Facts::default() };
        self.recorder.note(Function::Cure, Kind::Info, facts);
    }
}
