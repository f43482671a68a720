//! Faults, and the plan by which they strike.

mod ailment;
mod plan;
mod shards;
mod steady;
mod strike;

pub use ailment::{DESCRIPTORS_MAX, SLOW_COPY_LOG_BYTES};
pub use plan::{Plan, Strike};
pub use steady::Slowness;
pub use strike::Nemesis;

/// What a fault needs to be possible.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Needs {
    /// Nothing.
    Nothing,
    /// A file system of this program, mounted through FUSE: root, or a user namespace.
    Fuse,
    /// The library of the package `libfaketime`.
    FakeTime,
    /// Another version of the server.
    OtherVersion,
    /// More nodes than a shard has replicas.
    SpareNodes,
}

/// One kind of fault.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Fault {
    /// `kill -9` of one node.
    Kill,
    /// `kill -9` of a majority.
    KillMajority,
    /// `kill -9` of all.
    KillAll,
    /// One process is paused.
    Pause,
    /// A majority is paused.
    PauseMajority,
    /// A minority and a majority do not reach each other.
    Halves,
    /// Each node reaches a majority, but no two nodes reach the same one.
    Ring,
    /// Two halves that have one node in common.
    Bridge,
    /// One node gets no packets, or its packets get nowhere.
    OneWay,
    /// The leader is alone, also for clients.
    IsolatedLeader,
    /// Packets to and from one node are late.
    Slow,
    /// Packets to and from one node get lost and overtake each other.
    Lossy,
    /// One machine loses power.
    PowerCut,
    /// A majority loses power.
    PowerCutMajority,
    /// All lose power.
    PowerCutAll,
    /// A sync fails once.
    SyncFails,
    /// A disk is full.
    Full,
    /// A disk is slow.
    SlowDisk,
    /// Bits flip in the files of a stopped node.
    Flip,
    /// A node's disk is emptied and declared lost, and the node comes back with the empty one.
    Replace,
    /// A node is drained and leaves the cluster, and joins it again with an empty disk.
    Rejoin,
    /// A queue or topic moves to another shard.
    Move,
    /// Two shards are added. A queue moves to one, and the other sleeps through the faults that follow.
    AddShards,
    /// All nodes are restarted, one after the other.
    Restart,
    /// The same, and each comes back with the other version.
    Upgrade,
    /// A wall clock is wrong for a while.
    Skew,
    /// A wall clock jumps back and forth.
    Strobe,
    /// Bits flip in bodies in the value log of a node that runs.
    RotValue,
    /// The same in the file of its checkpoint engine.
    RotEngine,
    /// The same in its log.
    RotLog,
    /// The same in its identity.
    RotIdentity,
    /// Bits flip in bodies while a node is down. Its start does not read those that have a page index.
    RotRestart,
    /// A disk ends no write and no sync.
    HungDisk,
    /// A node gets more idle connections than it may have open files.
    Descriptors,
    /// A disk is replaced, and the copy to the new one takes longer than the log lasts.
    SlowCopy,
    /// A majority is dead or frozen for half a minute.
    Outage,
    /// The syncs of one node or of all stay slow, through an election and a quiet spell.
    SteadyDisk,
    /// The same for the round trips between nodes.
    SteadyLink,
    /// Both at once.
    SteadyBoth,
    /// One disk has little bandwidth, for longer than a node waits for a task that is stuck.
    NarrowDisk,
}

impl Fault {
    /// Every fault, its name, what it needs.
    pub const ALL: [(Self, &'static str, Needs); 40] = [
        (Self::Kill, "kill", Needs::Nothing),
        (Self::KillMajority, "kill-majority", Needs::Nothing),
        (Self::KillAll, "kill-all", Needs::Nothing),
        (Self::Pause, "pause", Needs::Nothing),
        (Self::PauseMajority, "pause-majority", Needs::Nothing),
        (Self::Halves, "halves", Needs::Nothing),
        (Self::Ring, "ring", Needs::Nothing),
        (Self::Bridge, "bridge", Needs::Nothing),
        (Self::OneWay, "one-way", Needs::Nothing),
        (Self::IsolatedLeader, "isolated-leader", Needs::Nothing),
        (Self::Slow, "slow", Needs::Nothing),
        (Self::Lossy, "lossy", Needs::Nothing),
        (Self::PowerCut, "power-cut", Needs::Fuse),
        (Self::PowerCutMajority, "power-cut-majority", Needs::Fuse),
        (Self::PowerCutAll, "power-cut-all", Needs::Fuse),
        (Self::SyncFails, "sync-fails", Needs::Fuse),
        (Self::Full, "full", Needs::Fuse),
        (Self::SlowDisk, "slow-disk", Needs::Fuse),
        (Self::Flip, "flip", Needs::Nothing),
        (Self::Replace, "replace", Needs::Nothing),
        (Self::Rejoin, "rejoin", Needs::SpareNodes),
        (Self::Move, "move", Needs::Nothing),
        (Self::AddShards, "add-shards", Needs::Nothing),
        (Self::Restart, "restart", Needs::Nothing),
        (Self::Upgrade, "upgrade", Needs::OtherVersion),
        (Self::Skew, "skew", Needs::FakeTime),
        (Self::Strobe, "strobe", Needs::FakeTime),
        (Self::RotValue, "rot-value", Needs::Nothing),
        (Self::RotEngine, "rot-engine", Needs::Nothing),
        (Self::RotLog, "rot-log", Needs::Nothing),
        (Self::RotIdentity, "rot-identity", Needs::Nothing),
        (Self::RotRestart, "rot-restart", Needs::Nothing),
        (Self::HungDisk, "hung-disk", Needs::Fuse),
        (Self::Descriptors, "descriptors", Needs::Nothing),
        (Self::SlowCopy, "slow-copy", Needs::Nothing),
        (Self::Outage, "outage", Needs::Nothing),
        (Self::SteadyDisk, "steady-disk", Needs::Fuse),
        (Self::SteadyLink, "steady-link", Needs::Nothing),
        (Self::SteadyBoth, "steady-both", Needs::Fuse),
        (Self::NarrowDisk, "narrow-disk", Needs::Fuse),
    ];

    /// Names for groups of faults.
    pub const GROUPS: [(&'static str, &'static [&'static str]); 10] = [
        ("kills", &["kill", "kill-majority", "kill-all"]),
        ("pauses", &["pause", "pause-majority"]),
        ("partition", &["halves", "ring", "bridge", "one-way", "isolated-leader"]),
        ("link", &["slow", "lossy"]),
        ("power", &["power-cut", "power-cut-majority", "power-cut-all"]),
        ("disk", &["sync-fails", "full", "slow-disk", "flip"]),
        ("clock", &["skew", "strobe"]),
        ("membership", &["replace", "move", "restart"]),
        ("rot", &["rot-value", "rot-engine", "rot-log", "rot-identity"]),
        ("steady", &["steady-disk", "steady-link", "steady-both"]),
    ];

    /// Its name on the command line.
    pub fn name(self) -> &'static str {
        Self::ALL.iter().find(|row| row.0 == self).map_or("", |row| row.1)
    }

    /// What it needs.
    pub fn needs(self) -> Needs {
        Self::ALL.iter().find(|row| row.0 == self).map_or(Needs::Nothing, |row| row.2)
    }

    /// The faults that a word on the command line names.
    ///
    /// # Errors
    /// When there is no such fault.
    pub fn parse(word: &str) -> Result<Vec<Self>, String> {
        match word {
            "none" => return Ok(Vec::new()),
            // Faults that need a special cluster, or much time, must be asked for by name.
            "all" => {
                let any =
                    Self::ALL.iter().filter(|row| !matches!(row.2, Needs::OtherVersion | Needs::SpareNodes));
                return Ok(any
                    .map(|row| row.0)
                    .filter(|fault| !fault.is_ailment() && *fault != Self::AddShards)
                    .collect());
            }
            _ => {}
        }
        if let Some((_, words)) = Self::GROUPS.iter().find(|(name, _)| *name == word) {
            return Ok(words.iter().filter_map(|word| Self::parse(word).ok()).flatten().collect());
        }
        let known = Self::ALL.iter().find(|row| row.1 == word);
        known.map(|row| vec![row.0]).ok_or_else(|| format!("there is no nemesis {word:?}; see `jepsen list`"))
    }

    /// The kind under which figures are kept.
    pub fn kind(self) -> &'static str {
        match self {
            Self::Kill | Self::KillMajority | Self::KillAll => "kill",
            Self::Pause | Self::PauseMajority => "pause",
            Self::Halves | Self::Ring | Self::Bridge | Self::OneWay | Self::IsolatedLeader => "partition",
            Self::PowerCut | Self::PowerCutMajority | Self::PowerCutAll => "power-cut",
            other => other.name(),
        }
    }

    /// Whether a node must deal with it while it runs. Such a fault strikes alone, and lasts until the node
    /// has done so.
    pub fn is_ailment(self) -> bool {
        self.is_rot()
            || self.is_steady()
            || matches!(self, Self::HungDisk | Self::Descriptors | Self::SlowCopy | Self::Outage)
    }

    /// Whether it makes nodes slow for a long time. Other checkers and clients expect a fast cluster, so such
    /// a fault strikes only where it is named.
    pub fn is_steady(self) -> bool {
        matches!(self, Self::SteadyDisk | Self::SteadyLink | Self::SteadyBoth | Self::NarrowDisk)
    }

    /// Whether it flips bits that a running node must repair.
    pub fn is_rot(self) -> bool {
        matches!(self, Self::RotValue | Self::RotEngine | Self::RotLog | Self::RotIdentity | Self::RotRestart)
    }

    /// The workloads of which a run with this fault needs one. Empty: any will do.
    pub fn workloads(self) -> &'static [&'static str] {
        match self {
            Self::RotValue | Self::RotLog | Self::RotRestart => &["backlog", "archive"],
            Self::SlowCopy => &["archive"],
            _ if self.is_steady() => &["steady"],
            _ => &[],
        }
    }

    /// Whether it may strike together with `other`.
    fn goes_with(self, other: Self) -> bool {
        let undo_each_other = self.affects_processes() && other.affects_processes();
        self != other && !undo_each_other && !self.is_ailment() && !other.is_ailment()
    }

    /// Whether it stops processes or changes what they run on. Two such faults would undo each other's
    /// effect, so they never strike together.
    fn affects_processes(self) -> bool {
        matches!(
            self.kind(),
            "kill" | "pause" | "power-cut" | "restart" | "flip" | "replace" | "rejoin" | "upgrade" | "skew"
        )
    }
}
