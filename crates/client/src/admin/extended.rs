//! Carries the settings that the released structs have no field for (ADR 0052).

use std::fmt::Debug;
use std::ops::{Deref, DerefMut};

use phalanx_proto::v1;

use super::{
    Admin, AppliedPolicy, ExtraQueueSettings, ExtraSubscriptionSettings, ExtraTopicSettings, Policy, Queue,
    QueueInfo, QueueSettings, Subscription, SubscriptionSettings, Topic, TopicInfo, TopicSettings,
};
use crate::parts::PartInfo;

/// The released structs have the settings up to this feature level.
const BASE_LEVEL: u32 = 8;
/// With the extra settings, they have those up to this feature level.
const EXTRA_LEVEL: u32 = 10;

/// Settings, or something that has settings, together with those that `T` has no field for.
///
/// It dereferences to `T`. [`Admin::extended`] has the calls that take and return it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Extended<T: Extensible> {
    /// What the calls of [`Admin`] take and return.
    pub base: T,
    /// The other settings.
    pub extra: T::Extra,
    /// Of a queue: the same for each of its policies, in their order.
    policy_extras: Vec<ExtraQueueSettings>,
    /// Of the info of a partitioned queue.
    pub(super) parts: Vec<PartInfo>,
}

/// A type that can be [`Extended`]. Other crates cannot implement it.
pub trait Extensible: sealed::Sealed {
    /// The settings that it has no field for.
    type Extra: Clone + Debug + Default + Eq;
}

mod sealed {
    pub trait Sealed {}
}

/// The calls of [`Admin`] that write or read settings, for all settings.
#[derive(Clone, Copy, Debug)]
#[non_exhaustive]
pub struct ExtendedAdmin<'a> {
    pub(super) admin: &'a Admin,
    /// The settings that its updates replace.
    pub(super) known: v1::KnownSettings,
}

impl Admin {
    /// The calls that also write and read [`ExtraQueueSettings`], and those of subscriptions and topics. An
    /// update without them leaves these settings as they are.
    #[must_use]
    pub fn extended(&self) -> ExtendedAdmin<'_> {
        ExtendedAdmin { admin: self, known: v1::KnownSettings { level: EXTRA_LEVEL, level_max: 0 } }
    }

    /// The same calls, with updates that leave the extra settings as they are.
    pub(super) fn keeping_extras(&self) -> ExtendedAdmin<'_> {
        ExtendedAdmin { admin: self, known: v1::KnownSettings { level: BASE_LEVEL, level_max: 0 } }
    }
}

impl<T: Extensible> Extended<T> {
    /// Puts both parts together.
    pub fn new(base: T, extra: T::Extra) -> Self {
        Self { base, extra, policy_extras: Vec::new(), parts: Vec::new() }
    }

    /// The same extra settings with another base, such as a [`Policy`] around its settings.
    pub fn map<U: Extensible<Extra = T::Extra>>(self, change: impl FnOnce(T) -> U) -> Extended<U> {
        Extended {
            base: change(self.base),
            extra: self.extra,
            policy_extras: self.policy_extras,
            parts: Vec::new(),
        }
    }
}

impl Extended<Queue> {
    /// Policies that the queue takes settings from, highest precedence first.
    #[must_use]
    pub fn policies(&self) -> Vec<Extended<AppliedPolicy>> {
        let mut extras = self.policy_extras.iter().cloned();
        let policies = self.base.policies.iter().cloned();
        policies.map(|policy| Extended::new(policy, extras.next().unwrap_or_default())).collect()
    }

    pub(super) fn with_policies(mut self, policies: impl Iterator<Item = Extended<AppliedPolicy>>) -> Self {
        for policy in policies {
            self.base.policies.push(policy.base);
            self.policy_extras.push(policy.extra);
        }
        self
    }
}

impl Extended<QueueInfo> {
    /// The parts of a partitioned queue, in their order; none for an ordinary one.
    #[must_use]
    pub fn parts(&self) -> &[PartInfo] {
        &self.parts
    }

    /// The queue, with all its settings.
    #[must_use]
    pub fn queue(&self) -> Extended<Queue> {
        let policy_extras = self.policy_extras.clone();
        Extended {
            base: self.base.queue.clone(),
            extra: self.extra.clone(),
            policy_extras,
            parts: Vec::new(),
        }
    }
}

impl Extended<TopicInfo> {
    /// The topic, with all its settings.
    #[must_use]
    pub fn topic(&self) -> Extended<Topic> {
        Extended::new(self.base.topic.clone(), self.extra.clone())
    }
}

impl<T: Extensible> From<T> for Extended<T> {
    fn from(base: T) -> Self {
        Self::new(base, T::Extra::default())
    }
}

impl<T: Extensible> Deref for Extended<T> {
    type Target = T;

    fn deref(&self) -> &T {
        &self.base
    }
}

impl<T: Extensible> DerefMut for Extended<T> {
    fn deref_mut(&mut self) -> &mut T {
        &mut self.base
    }
}

macro_rules! extensible {
    ($($type:ty),+ => $extra:ty) => {$(
        impl sealed::Sealed for $type {}

        impl Extensible for $type {
            type Extra = $extra;
        }
    )+};
}

extensible!(QueueSettings, Queue, QueueInfo, Policy, AppliedPolicy => ExtraQueueSettings);
extensible!(SubscriptionSettings, Subscription => ExtraSubscriptionSettings);
extensible!(TopicSettings, Topic, TopicInfo => ExtraTopicSettings);

macro_rules! has_settings {
    ($($type:ty),+ => $settings:ty) => {$(
        impl Extended<$type> {
            /// All its settings.
            #[must_use]
            pub fn settings(&self) -> Extended<$settings> {
                Extended::new(self.base.settings.clone(), self.extra.clone())
            }
        }
    )+};
}

has_settings!(Queue, Policy, AppliedPolicy => QueueSettings);
has_settings!(Subscription => SubscriptionSettings);
has_settings!(Topic => TopicSettings);

pub(super) fn bases<T: Extensible>(all: Vec<Extended<T>>) -> Vec<T> {
    all.into_iter().map(|one| one.base).collect()
}
