//! Steady slowness: disks and links that work, but stay slow through elections and quiet spells.
//!
//! The nemesis itself is the client here, so that a quiet spell is really quiet. It uses the queues of the
//! workload `steady`. The history has its demands, for the checker `slow-majority`.

mod demand;
mod slowness;

pub use slowness::Slowness;

use std::io;
use std::time::{Duration, Instant};

use phalanx_client::Client;
use rand::RngExt as _;
use rand::rngs::SmallRng;

use super::{Fault, Nemesis};
use crate::history::{Function, Index};
use crate::workload::queues::STEADY_PREFIX;
use demand::Demands;
use slowness::{Step, draw_steps};

/// How long demands follow each other before the first step.
const BUSY: Duration = Duration::from_secs(4);
/// The same on a narrow disk: longer than a node waits for a Raft task that does not respond.
const NARROW_BUSY: Duration = Duration::from_secs(100);
/// Pause between two rounds of demands.
const BUSY_PAUSE: Duration = Duration::from_millis(50);

impl Nemesis {
    /// Slows one node or all of them, and makes demands of the cluster until one is not served or all steps
    /// are over. `first` is the node that is slow if only one is.
    pub(super) async fn slow_down(
        &mut self,
        fault: Fault,
        first: u64,
        leader: Option<u64>,
        random: &mut SmallRng,
    ) -> io::Result<()> {
        let slowness = Slowness::draw(fault, random);
        // If all disks were narrower than the load, no cluster could keep up.
        let strikes_all = fault != Fault::NarrowDisk && random.random_ratio(2, 3);
        let victims = if strikes_all { (1..=self.cluster.size()).collect() } else { vec![first] };
        let steps = draw_steps(random);
        let demands = self.demands(slowness)?;
        self.note_fault(fault, &victims, leader);
        let network = self.cluster.network().clone();
        for node in victims {
            slowness.apply(node, self.machines.as_mut(), &network).await?;
        }
        if fault == Fault::NarrowDisk {
            return self.keep_busy(&demands, NARROW_BUSY).await.map(drop);
        }
        let mut is_served = self.keep_busy(&demands, BUSY).await?;
        for step in steps {
            is_served = is_served && self.take_step(step, &demands, random).await?;
        }
        Ok(())
    }

    fn demands(&self, slowness: Slowness) -> io::Result<Demands> {
        let index = Index::new(&self.recorder.events()).unwrap_or_default();
        let declared = index.noted(Function::Queue).filter_map(|note| note.facts.queue.clone());
        let queues = declared.filter(|queue| queue.starts_with(STEADY_PREFIX)).collect();
        let client =
            Client::builder().addresses(self.cluster.addresses()).build().map_err(io::Error::other)?;
        Ok(Demands { client, recorder: self.recorder.clone(), queues, slowness })
    }

    /// Returns whether all demands were served.
    async fn keep_busy(&mut self, demands: &Demands, time: Duration) -> io::Result<bool> {
        let begin = Instant::now();
        while begin.elapsed() < time {
            if !demands.make_all("under load").await {
                return Ok(false);
            }
            self.supervise()?;
            tokio::time::sleep(BUSY_PAUSE).await;
        }
        Ok(true)
    }

    /// Returns whether the cluster served afterwards.
    async fn take_step(&mut self, step: Step, demands: &Demands, random: &mut SmallRng) -> io::Result<bool> {
        match step {
            Step::Quiet(time) => {
                tokio::time::sleep(time).await;
                self.supervise()?;
                Ok(demands.make_all("after a quiet spell").await)
            }
            Step::Election(quiet) => {
                let queue = &demands.queues[random.random_range(0..demands.queues.len())];
                let leader = self.leader_of(queue).await;
                // If no leader is known just now, the others must still do without any one node.
                let victim = leader.unwrap_or(1);
                tokio::time::sleep(quiet).await;
                // The kill would hide that the node has ended by itself.
                self.supervise()?;
                self.note_fault(Fault::Kill, &[victim], leader);
                self.kill(&[victim]).await?;
                let is_served = demands.make_all(&format!("after the kill of node {victim}")).await;
                // It starts while it is still slow.
                self.cluster.start(victim)?;
                Ok(is_served)
            }
        }
    }
}
