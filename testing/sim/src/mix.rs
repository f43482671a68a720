//! What a seed mixes: workloads, actions of an operator, sizes, and the kind of its faults.
//!
//! Each feature is drawn by itself, so that any two of them meet in some seeds. A run reports those that
//! really came up, and a sweep counts the pairs.

#[cfg(test)]
mod coverage;

use std::collections::BTreeSet;

use phalanx_levels::{Feature as Engine, LEVEL};

use crate::history::CopyKind;
use crate::random::Random;

/// Declares the features, each with its name in tables and the percentage of seeds that draw it.
macro_rules! features {
    ($($(#[$doc:meta])* $feature:ident = ($name:literal, $percent:literal),)*) => {
        /// Something that a seed may have. Append new ones: the position decides which seeds draw it.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
        pub enum Feature {
            $($(#[$doc])* $feature,)*
        }

        impl Feature {
            pub const ALL: &[Self] = &[$(Self::$feature,)*];

            pub fn name(self) -> &'static str {
                match self {
                    $(Self::$feature => $name,)*
                }
            }

            fn percent(self) -> u64 {
                match self {
                    $(Self::$feature => $percent,)*
                }
            }
        }
    };
}

features! {
    Strict = ("strict", 25),
    Incarnations = ("recreation", 80),
    FanOut = ("topic", 80),
    DeadLetters = ("dead-letters", 70),
    DeliveryOptions = ("delivery-options", 70),
    OneActive = ("single-active", 30),
    DropOldest = ("drop-oldest", 35),
    AtMostOnce = ("auto-ack-calls", 35),
    GroupStates = ("group-states", 35),
    Schedule = ("schedule", 35),
    Fair = ("fair", 35),
    Exclusive = ("exclusive", 70),
    Holds = ("holds", 45),
    Parts = ("parts", 25),
    RetryLoop = ("retry-loop", 40),
    Forwarding = ("forwarding", 30),
    Selectors = ("selectors", 30),
    Transactions = ("transactions", 30),
    AutoAckStream = ("auto-ack-stream", 35),
    Binding = ("binding", 30),
    /// Large bodies that stay in their queue until the faults are over.
    LargeBodies = ("large-bodies", 25),
    /// The first action of an operator. Runs with a fail point or a defect have nothing from here on.
    Moves = ("move", 50),
    Backup = ("backup", 40),
    /// It measures five times a second, and some queues are busy enough for it.
    Balancer = ("balancer", 20),
    Shards = ("added-shards", 30),
    /// Drawn by the plan of faults.
    Members = ("members", 0),
    Standby = ("standby", 25),
    /// The cluster goes back to a copy of its disks. This brings a standby along.
    ColdCopy = ("cold-copy", 10),
    LargeSegments = ("large-segments", 20),
    /// The disks have room for the clients, but not for a second copy of the large bodies.
    SmallDisks = ("small-disks", 30),
    /// The clients go on with a copy of the cluster, if the seed has one.
    FailOver = ("fail-over", 40),
    /// Transactions in the log of a topic, as the gateway for Kafka writes them.
    LogTransactions = ("log-transactions", 40),
    /// Disks or links are steadily slow while the faults strike. Only seeds with many faults have it.
    Slowness = ("slowness", 20),
}

impl Feature {
    /// What the cluster must be able to do for it, if not every release can.
    fn needs(self) -> Option<Engine> {
        match self {
            Self::Exclusive => Some(Engine::GatewayOptions),
            Self::Holds | Self::Parts | Self::Forwarding => Some(Engine::Holds),
            Self::Selectors => Some(Engine::Selectors),
            Self::Transactions => Some(Engine::TransactionTargets),
            Self::Balancer => Some(Engine::LiveMoves),
            Self::Shards => Some(Engine::AddedShards),
            // Without it, a standby can miss a message between two shards, which the rules do not allow.
            Self::Standby | Self::ColdCopy => Some(Engine::Dependencies),
            Self::AutoAckStream => Some(Engine::ConsumerProgress),
            Self::LogTransactions => Some(Engine::LogTransactions),
            _ => None,
        }
    }
}

/// The faults of a seed. Each kind is a feature in tables, too.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Weather {
    /// Faults of all kinds, some of which stop the cluster for a while.
    Stormy,
    /// One fault that leaves a quorum, for longer than the cluster takes to work around it.
    Lasting,
    /// No fault: whatever disturbs a client is the cluster's own doing.
    Calm,
}

impl Weather {
    pub const ALL: [Self; 3] = [Self::Stormy, Self::Lasting, Self::Calm];

    pub fn name(self) -> &'static str {
        match self {
            Self::Stormy => "faults",
            Self::Lasting => "one-long-fault",
            Self::Calm => "no-fault",
        }
    }
}

/// The purposes of the random numbers for the weather, and for the first feature.
const WEATHER_PURPOSE: u64 = 88;
const FIRST_FEATURE_PURPOSE: u64 = 100;

/// See the module.
#[derive(Clone, Debug)]
pub struct Mix {
    pub weather: Weather,
    /// The copy on which the clients end; `None`: they stay with the original.
    pub successor: Option<CopyKind>,
    features: BTreeSet<Feature>,
}

impl Mix {
    pub fn of(seed: u64) -> Self {
        Self::at_level(seed, LEVEL)
    }

    /// What a seed mixes, as far as a cluster at this feature level can do it.
    pub fn at_level(seed: u64, level: u32) -> Self {
        let is_drawn =
            |one: &Feature| Random::new(seed, FIRST_FEATURE_PURPOSE + *one as u64).chance(one.percent());
        let mut features: BTreeSet<Feature> = Feature::ALL.iter().copied().filter(is_drawn).collect();
        features.retain(|feature| feature.needs().is_none_or(|needed| needed.is_in(level)));
        if features.contains(&Feature::ColdCopy) {
            features.insert(Feature::Standby);
        }
        let weather = match Random::new(seed, WEATHER_PURPOSE).within(0..100) {
            0..18 => Weather::Calm,
            18..26 => Weather::Lasting,
            _ => Weather::Stormy,
        };
        if weather != Weather::Stormy {
            features.remove(&Feature::Slowness);
        }
        let has = |feature| features.contains(&feature);
        // After a cold copy, the standbys have messages that the clients do not know of.
        let may_promote = has(Feature::Standby) && !has(Feature::ColdCopy);
        let copy = if may_promote {
            Some(CopyKind::Standby)
        } else {
            has(Feature::Backup).then_some(CopyKind::Backup)
        };
        Self { weather, successor: copy.filter(|_| has(Feature::FailOver)), features }
    }

    /// Only the workloads of a seed, under faults.
    pub fn without_operator(seed: u64) -> Self {
        let mut features = Self::of(seed).features;
        features.retain(|feature| *feature < Feature::Moves);
        Self { weather: Weather::Stormy, successor: None, features }
    }

    pub fn has(&self, feature: Feature) -> bool {
        self.features.contains(&feature)
    }
}

/// The names of all features and kinds of weather, in the order of tables.
pub fn names() -> Vec<&'static str> {
    Feature::ALL.iter().map(|one| one.name()).chain(Weather::ALL.map(Weather::name)).collect()
}

/// Whether a seed can have both. It has one kind of weather, and slowness only with many faults.
pub fn may_meet(one: &str, other: &str) -> bool {
    let weather_of = |name: &str| {
        let named = Weather::ALL.into_iter().find(|weather| weather.name() == name);
        named.or((name == Feature::Slowness.name()).then_some(Weather::Stormy))
    };
    weather_of(one).zip(weather_of(other)).is_none_or(|(one, other)| one == other)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_seeds_of_the_regress_file_keep_the_faults_that_show_their_bugs() {
        assert!([2, 4, 25, 1204, 3073].iter().all(|seed| Mix::of(*seed).weather == Weather::Stormy));
        assert!(Mix::of(4).has(Feature::Incarnations));
    }
}
