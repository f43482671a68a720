//! [`Extended`], which carries newer settings without adding fields to the released structs (ADR 0052).

use std::fmt::Debug;
use std::ops::{Deref, DerefMut};

use phalanx_levels::Feature;
use phalanx_proto::v1;

use super::{
    Admin, AppliedPolicy, Declaration, ExtraQueueSettings, ExtraSubscriptionSettings, ExtraTopicSettings,
    Policy, Queue, QueueInfo, QueueSettings, Subscription, SubscriptionSettings, Topic, TopicInfo,
    TopicSettings,
};
use crate::parts::PartInfo;

/// A value of type `T` together with the newer settings for which `T` has no fields.
///
/// Adding fields to structs such as [`QueueSettings`] would break existing code, so newer settings are in
/// [`extra`](Self::extra). The value dereferences to `T`. [`Admin::extended`] provides the calls that take
/// and return it.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct Extended<T: Extensible> {
    /// The value that the methods of [`Admin`] take and return.
    pub base: T,
    /// The settings for which `base` has no fields.
    pub extra: T::Extra,
    /// The extra settings of each of a queue's policies, in order.
    policy_extras: Vec<ExtraQueueSettings>,
    /// The parts, if this is the info of a partitioned queue.
    pub(super) parts: Vec<PartInfo>,
    /// See [`Self::is_ending`].
    pub(super) is_ending: bool,
    /// See [`Self::body_bytes`].
    pub(super) body_bytes: Option<u64>,
    /// What the object is, if this describes one.
    declaration: Declaration,
}

/// Leaves out the declaration, because programs compare what they have read with values that they have built.
impl<T: Extensible + PartialEq> PartialEq for Extended<T> {
    fn eq(&self, other: &Self) -> bool {
        let Self { base, extra, policy_extras, parts, is_ending: _, body_bytes: _, declaration: _ } = self;
        *base == other.base
            && *extra == other.extra
            && *policy_extras == other.policy_extras
            && *parts == other.parts
    }
}

impl<T: Extensible + Eq> Eq for Extended<T> {}

/// A type that can be [`Extended`]. Other crates cannot implement it.
pub trait Extensible: sealed::Sealed {
    /// The struct that holds the type's extra settings.
    type Extra: Clone + Debug + Default + Eq;
}

mod sealed {
    pub trait Sealed {}
}

/// Variants of the [`Admin`] methods that read and write all settings, including the extra ones. Created by
/// [`Admin::extended`].
#[derive(Clone, Copy, Debug)]
#[non_exhaustive]
pub struct ExtendedAdmin<'a> {
    pub(super) admin: &'a Admin,
    /// Tells the server which settings an update replaces.
    pub(super) known: v1::KnownSettings,
}

impl Admin {
    /// Returns the calls that also read and write [`ExtraQueueSettings`], [`ExtraSubscriptionSettings`] and
    /// [`ExtraTopicSettings`]. Updates through `Admin` itself leave these settings unchanged.
    #[must_use]
    pub fn extended(&self) -> ExtendedAdmin<'_> {
        ExtendedAdmin {
            admin: self,
            known: v1::KnownSettings { level: Feature::ExtraSettings.level(), level_max: 0 },
        }
    }

    /// Returns the extended calls, but with updates that leave the extra settings unchanged.
    pub(super) fn keeping_extras(&self) -> ExtendedAdmin<'_> {
        ExtendedAdmin {
            admin: self,
            known: v1::KnownSettings { level: Feature::BaseSettings.level(), level_max: 0 },
        }
    }
}

impl<T: Extensible> Extended<T> {
    /// Combines a base value with its extra settings.
    pub fn new(base: T, extra: T::Extra) -> Self {
        Self {
            base,
            extra,
            policy_extras: Vec::new(),
            parts: Vec::new(),
            is_ending: false,
            body_bytes: None,
            declaration: Declaration::default(),
        }
    }

    /// Converts the base value and keeps the extra settings, for example to wrap settings in a [`Policy`].
    pub fn map<U: Extensible<Extra = T::Extra>>(self, change: impl FnOnce(T) -> U) -> Extended<U> {
        Extended {
            base: change(self.base),
            extra: self.extra,
            policy_extras: self.policy_extras,
            parts: Vec::new(),
            is_ending: false,
            body_bytes: None,
            declaration: self.declaration,
        }
    }

    /// Returns what the queue, topic or subscription is, if this value describes one that nodes have reported.
    #[must_use]
    pub fn declaration(&self) -> &Declaration {
        &self.declaration
    }

    pub(super) fn with_declaration(self, declaration: Option<v1::Declaration>) -> Self {
        Self { declaration: Declaration::from_wire(declaration), ..self }
    }
}

impl Extended<Queue> {
    /// Returns the policies from which the queue inherits settings, highest precedence first.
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
    /// Returns the parts of a partitioned queue, in order. The list is empty for an ordinary queue.
    #[must_use]
    pub fn parts(&self) -> &[PartInfo] {
        &self.parts
    }

    /// Returns whether the last consumers of an `auto_delete` queue have lost their streams, so that it is
    /// deleted unless one reconnects or it is [created again](Admin::redeclare_queue). It is always `false`
    /// below feature level 11.
    #[must_use]
    pub fn is_ending(&self) -> bool {
        self.is_ending
    }

    /// The part of [`QueueInfo::bytes`] that is bodies. `None` for a subscription, and from a node of 0.3 or
    /// earlier.
    #[must_use]
    pub fn body_bytes(&self) -> Option<u64> {
        self.body_bytes
    }

    /// Returns the queue's definition, including its extra settings.
    #[must_use]
    pub fn queue(&self) -> Extended<Queue> {
        let policy_extras = self.policy_extras.clone();
        Extended {
            base: self.base.queue.clone(),
            extra: self.extra.clone(),
            policy_extras,
            parts: Vec::new(),
            is_ending: false,
            body_bytes: None,
            declaration: self.declaration.clone(),
        }
    }
}

impl Extended<TopicInfo> {
    /// Returns the topic's definition, including its extra settings.
    #[must_use]
    pub fn topic(&self) -> Extended<Topic> {
        let topic = Extended::new(self.base.topic.clone(), self.extra.clone());
        Extended { declaration: self.declaration.clone(), ..topic }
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
            /// Returns the settings, including the extra ones.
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_was_read_equals_a_value_that_was_built_from_the_same_settings() {
        let read = Queue::from_wire(v1::Queue::default());
        assert!(read.declaration().is_recognised);
        assert_eq!(read, Extended::new(read.base.clone(), read.extra.clone()));
        assert_eq!(read.settings(), read.map(|queue| queue.settings));
    }
}
