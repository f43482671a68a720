//! The faults, and the trait of a world that can suffer them.

use crate::random::Random;

/// How a partition cuts the nodes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum PartitionShape {
    /// Two halves that do not reach each other.
    Halves,
    /// A leader alone.
    Leader,
    /// A node whose messages reach nobody, while it gets those of the others.
    OneWay,
    /// Two halves that share one node.
    Bridge,
    /// Two nodes that reach all others, but not each other.
    Link,
    /// Clients and one node do not reach each other.
    Clients,
}

/// How many nodes a fault strikes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum VictimCount {
    /// One, a leader or not.
    One,
    /// A majority: just enough to stop the cluster.
    Majority,
    /// Every one.
    All,
}

/// A fault.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Fault {
    /// Nodes do not reach each other.
    Partition(PartitionShape),
    /// All connections of a node break.
    Reset,
    /// Messages take up to this long, ms.
    Delay(u64),
    /// Processes die.
    Kill(VictimCount),
    /// Machines lose power.
    PowerCut(VictimCount),
    /// A wall clock jumps, ms.
    Clock(i64),
    /// The next sync of a node fails.
    FailingSync,
    /// A node's disk is full.
    FullDisk,
    /// Bits of a stopped node's files flip.
    BitFlips,
    /// Leadership is handed over.
    Transfer,
    /// A minority is cut off, and the others go on.
    MinorityCutOff,
    /// One of those others restarts with a damaged batch near the end of its log, and the rest are down. It
    /// and the minority are a majority.
    LogRot,
    /// A node loses its disk, which is declared lost. The node comes back with an empty one.
    Replace,
    /// A node that was not there at the beginning joins.
    Join,
    /// All replicas of a node are moved to others.
    Drain,
    /// A queue or topic moves to another shard. The number decides which one, and where to.
    Move(u64),
    /// The same for the queue of this name.
    MoveOf(&'static str, u64),
}

impl Fault {
    /// Its name in tables.
    pub fn kind(self) -> &'static str {
        match self {
            Self::Partition(PartitionShape::Halves) => "partition: halves",
            Self::Partition(PartitionShape::Leader) => "partition: leader alone",
            Self::Partition(PartitionShape::OneWay) => "partition: one way",
            Self::Partition(PartitionShape::Bridge) => "partition: bridge",
            Self::Partition(PartitionShape::Link) => "partition: one link",
            Self::Partition(PartitionShape::Clients) => "partition: clients",
            Self::Reset => "connections reset",
            Self::Delay(_) => "messages delayed",
            Self::Kill(VictimCount::One) => "kill: one",
            Self::Kill(VictimCount::Majority) => "kill: majority",
            Self::Kill(VictimCount::All) => "kill: all",
            Self::PowerCut(VictimCount::One) => "power cut: one",
            Self::PowerCut(VictimCount::Majority) => "power cut: majority",
            Self::PowerCut(VictimCount::All) => "power cut: all",
            Self::Clock(_) => "clock jump",
            Self::FailingSync => "failing sync",
            Self::FullDisk => "full disk",
            Self::BitFlips => "bit flips",
            Self::Transfer => "leader transfer",
            Self::MinorityCutOff => "minority left behind",
            Self::LogRot => "rot before an election",
            Self::Replace => "disk replaced",
            Self::Join => "node joins",
            Self::Drain => "node drained",
            Self::Move(_) | Self::MoveOf(..) => "queue moved",
        }
    }
}

/// A world that can suffer faults. Nodes are numbered from 1.
pub trait FaultTarget {
    /// How many nodes there are.
    fn nodes(&self) -> u64;
    /// A node that leads a shard, if one is known.
    fn leader(&self) -> Option<u64>;
    /// Messages from `from` no longer reach `to`.
    fn cut(&mut self, from: u64, to: u64);
    /// Messages between clients and `node` no longer arrive.
    fn cut_clients(&mut self, node: u64);
    /// All connections of `node` break at once.
    fn reset(&mut self, node: u64);
    /// Messages take up to `ms`.
    fn delay(&mut self, ms: u64);
    /// Ends all partitions and delays.
    fn heal_network(&mut self);
    /// The process dies. It stays down until [`FaultTarget::start`].
    fn kill(&mut self, node: u64);
    /// The machine loses power, in the middle of its `writes`-th write from now. It stays down until
    /// [`FaultTarget::start`].
    fn cut_power(&mut self, node: u64, writes: u64);
    /// The process starts, unless it runs.
    fn start(&mut self, node: u64);
    /// The wall clock shows `ms` more than the truth.
    fn set_clock(&mut self, node: u64, ms: i64);
    /// The `syncs`-th sync from now fails.
    fn fail_sync(&mut self, node: u64, syncs: u64);
    /// The disk takes no more than `bytes` more; `None`: its space is unlimited.
    fn limit_disk(&mut self, node: u64, bytes: Option<u64>);
    /// Flips bits in the stored files of a node that is down. Returns a description.
    fn flip_bits(&mut self, node: u64, random: &mut Random) -> String;
    /// Flips a bit near the end of the log of a node that is down, in a batch that is not the last one.
    /// Returns a description.
    fn damage_log_end(&mut self, node: u64, random: &mut Random) -> String;
    /// Every leader hands its leadership over to `node`.
    fn transfer(&mut self, node: u64);
    /// The process dies and its disk is emptied. The node starts again when the cluster has declared the old
    /// disk lost.
    fn replace_disk(&mut self, node: u64);
    /// Asks the cluster to move everything off `node`, until it agrees.
    fn drain(&mut self, node: u64);
    /// Asks the cluster, once, to move the named or some queue or topic to another shard. Returns which ones.
    fn move_queue(&mut self, name: Option<&str>, choice: u64) -> String;
}
