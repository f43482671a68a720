//! A native resource of any kind.

use phalanx_client::{Annotations, QueueSettings, SubscriptionSettings};
use phalanx_formats::settings::{SETTINGS, Setting, Value};
use phalanx_gateway::objects::Stored;

use super::file_form::{COLOCATE_WITH, TOPIC, TOPIC_NAMESPACE};
use super::queue::dead_letter_of;
use super::{
    DeclaredBinding, DeclaredPolicy, DeclaredQueue, DeclaredSchedule, DeclaredSource, DeclaredTopic,
    Difference, POLICY, SCHEDULE,
};
use crate::annotations::DeclaredAnnotations;

/// Kinds of resources, in the order in which they are created: a resource refers only to kinds before its
/// own.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum ResourceKind {
    /// A queue.
    Queue,
    /// A topic.
    Topic,
    /// A subscription of a topic.
    Subscription,
    /// A binding of a topic.
    Binding,
    /// A policy.
    Policy,
    /// A schedule of a queue.
    Schedule,
}

impl ResourceKind {
    /// Name of the kind in messages to the user.
    pub fn noun(self) -> &'static str {
        match self {
            Self::Queue => "queue",
            Self::Topic => "topic",
            Self::Subscription => "subscription",
            Self::Binding => "binding",
            Self::Policy => POLICY,
            Self::Schedule => SCHEDULE,
        }
    }

    /// Whether a setting cannot change after the resource was created.
    pub(super) fn is_fixed(self, key: &str) -> bool {
        match self {
            Self::Binding => key == "to",
            Self::Subscription if [TOPIC, TOPIC_NAMESPACE].contains(&key) => true,
            _ => SETTINGS.iter().any(|setting| setting.key == key && setting.is_fixed),
        }
    }
}

/// Something that a file declares or a cluster has.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Resource {
    /// A queue.
    Queue(DeclaredQueue),
    /// A topic without its subscriptions and bindings.
    Topic(DeclaredTopic),
    /// Topic, and one of its subscriptions.
    Subscription(String, DeclaredQueue),
    /// Topic, and a standalone subscription.
    Standalone(DeclaredSource, DeclaredQueue),
    /// Topic, and one of its bindings.
    Binding(String, DeclaredBinding),
    /// A policy.
    Policy(DeclaredPolicy),
    /// A schedule.
    Schedule(Box<DeclaredSchedule>),
}

impl Resource {
    /// Kind of the resource.
    pub fn kind(&self) -> ResourceKind {
        match self {
            Self::Queue(_) => ResourceKind::Queue,
            Self::Topic(_) => ResourceKind::Topic,
            Self::Subscription(..) | Self::Standalone(..) => ResourceKind::Subscription,
            Self::Binding(..) => ResourceKind::Binding,
            Self::Policy(_) => ResourceKind::Policy,
            Self::Schedule(_) => ResourceKind::Schedule,
        }
    }

    /// Full name: `TOPIC/NAME` for subscriptions and bindings, `QUEUE/NAME` for schedules.
    pub fn name(&self) -> String {
        match self {
            Self::Queue(queue) => queue.name.clone(),
            Self::Topic(topic) => topic.name.clone(),
            Self::Subscription(topic, one) => format!("{topic}/{}", one.name),
            Self::Standalone(_, one) => format!("/{}", one.name),
            Self::Binding(topic, one) => format!("{topic}/{}", one.name),
            Self::Policy(one) => one.name.clone(),
            Self::Schedule(one) => format!("{}/{}", one.queue, one.name),
        }
    }

    /// Target of its dead letters.
    pub fn dead_letter(&self) -> Option<&str> {
        match self {
            Self::Queue(one) | Self::Subscription(_, one) | Self::Standalone(_, one) => one.dead_letter(),
            Self::Policy(one) => dead_letter_of(&one.settings),
            Self::Topic(_) | Self::Binding(..) | Self::Schedule(_) => None,
        }
    }

    /// The queue or topic to which it passes its messages on.
    pub fn forward_target(&self) -> Option<&str> {
        match self {
            Self::Queue(one) | Self::Subscription(_, one) | Self::Standalone(_, one) => {
                if let Value::Text(target) = one.settings.get("forward_to")? { Some(target) } else { None }
            }
            Self::Binding(_, one) => Some(&one.to),
            Self::Topic(_) | Self::Policy(_) | Self::Schedule(_) => None,
        }
    }

    /// The declared annotations; `None` keeps the existing ones.
    pub fn annotations(&self) -> Option<Annotations> {
        let declared = match self {
            Self::Queue(one) | Self::Subscription(_, one) | Self::Standalone(_, one) => {
                one.annotations.as_ref()
            }
            Self::Topic(topic) => topic.annotations.as_ref(),
            Self::Binding(_, one) => one.annotations.as_ref(),
            Self::Policy(_) | Self::Schedule(_) => None,
        };
        declared.map(|DeclaredAnnotations(annotations)| annotations.clone())
    }

    /// The resource as gateways refer to it. Only these kinds share one set of names.
    pub fn stored(&self) -> Option<Stored> {
        match self.kind() {
            ResourceKind::Queue => Some(Stored::Queue(self.name())),
            ResourceKind::Topic => Some(Stored::Topic(self.name())),
            ResourceKind::Subscription | ResourceKind::Binding => Some(Stored::Subscription(self.name())),
            ResourceKind::Policy | ResourceKind::Schedule => None,
        }
    }

    /// The queue or topic on whose shard it is created.
    pub fn colocation_target(&self) -> Option<&str> {
        match self {
            Self::Queue(queue) => queue.colocate_with.as_deref(),
            Self::Topic(topic) => topic.colocate_with.as_deref(),
            _ => None,
        }
    }

    /// The queues and topics of its namespace without which it cannot be created.
    pub fn references(&self) -> Vec<&str> {
        let mut names: Vec<&str> = match self {
            Self::Subscription(topic, _) => vec![topic],
            Self::Standalone(source, _) if source.namespace.is_empty() => vec![&source.topic],
            Self::Binding(topic, one) => vec![topic, &one.to],
            Self::Schedule(one) => vec![&one.queue],
            _ => Vec::new(),
        };
        names.extend(self.dead_letter());
        names.extend(self.colocation_target());
        names
    }

    /// The same resource without a dead-letter target.
    pub fn without_dead_letter(&self) -> Self {
        let mut resource = self.clone();
        match &mut resource {
            Self::Queue(one) | Self::Subscription(_, one) | Self::Standalone(_, one) => {
                one.unset_dead_letter()
            }
            Self::Topic(_) | Self::Binding(..) | Self::Policy(_) | Self::Schedule(_) => {}
        }
        resource
    }

    /// All settings as text, to compare and to print.
    fn fields(&self) -> Vec<(&'static str, String)> {
        let settings = match self {
            Self::Queue(one) | Self::Subscription(_, one) | Self::Standalone(_, one) => {
                one.settings.without_defaults()
            }
            Self::Topic(topic) => topic.settings.without_defaults(),
            Self::Binding(_, one) => return one.fields(),
            Self::Policy(one) => return one.fields(),
            Self::Schedule(one) => return one.fields(),
        };
        let mut fields: Vec<_> =
            SETTINGS.iter().map(|setting| (setting.key, settings.text(setting))).collect();
        if let Self::Standalone(source, _) = self {
            fields.extend([(TOPIC, source.topic.clone()), (TOPIC_NAMESPACE, source.namespace.clone())]);
        }
        fields
    }

    /// A declared setting that only resources of another kind have.
    pub(super) fn misplaced_setting(&self) -> Option<&'static str> {
        let (declared, has_it): (_, fn(&Setting) -> bool) = match self {
            Self::Queue(queue) => (queue, Setting::is_of::<QueueSettings>),
            Self::Subscription(_, one) | Self::Standalone(_, one) => {
                (one, Setting::is_of::<SubscriptionSettings>)
            }
            Self::Topic(_) | Self::Binding(..) | Self::Policy(_) | Self::Schedule(_) => return None,
        };
        if declared.colocate_with.is_some() && self.kind() != ResourceKind::Queue {
            return Some(COLOCATE_WITH);
        }
        let settings = declared.settings.without_defaults();
        settings.iter().find(|(setting, _)| !has_it(setting)).map(|(setting, _)| setting.key)
    }

    /// Settings that differ between this resource and `current`.
    pub(super) fn differences(&self, current: &Self) -> Vec<Difference> {
        let pairs = self.fields().into_iter().zip(current.fields());
        pairs
            .filter(|(from, to)| from.1 != to.1)
            .map(|((setting, from), (_, to))| Difference { setting, from, to })
            .collect()
    }
}
