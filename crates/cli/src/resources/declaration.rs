//! The key `declaration` in the files of `phalanx apply`, and what its absence means (ADR 0096).
//!
//! Released command lines reject the key, and their own files lack it. So it is never written for an object
//! from below feature level 11. Instead, an entry that looks like such an object is created as a recognised
//! one, and a native object that only looks so gets the key.

use phalanx_client::{Declaration, QueueSettings, Trait, Traits};
use phalanx_proto::v1;
use phalanx_server::api::recognition::{QueueKind, Recognition, TOPIC_TREE_NAME};
use serde::{Deserialize, Serialize};

use super::{Resource, ResourceFile};

/// The key under which a queue, topic or subscription has its declaration.
pub(super) const DECLARATION: &str = "declaration";

/// Every release has set these on a partition of Kafka.
const PARTITION_SETTINGS: [&str; 3] = ["length_max", "body_bytes_max", "retain_bytes"];

/// A declaration as files have it.
#[derive(Deserialize, Serialize)]
#[serde(deny_unknown_fields)]
pub(super) struct DeclarationForm {
    /// Empty for a native object.
    gateway: String,
    #[serde(default, skip_serializing_if = "String::is_empty")]
    kind: String,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    traits: Vec<String>,
}

impl DeclarationForm {
    /// Converts a declaration that is not that of a recognised object.
    pub(super) fn of(declaration: &Declaration) -> Self {
        Self {
            gateway: declaration.gateway.clone(),
            kind: declaration.kind.clone(),
            traits: declaration.traits.names(),
        }
    }

    /// Fails for an unknown trait, since the object would behave differently without it.
    pub(super) fn parse(&self) -> Result<Declaration, String> {
        let known = |all: Traits, name: &String| {
            all.with_named(name).ok_or_else(|| format!("{DECLARATION}: this version knows no trait {name:?}"))
        };
        let mut declaration = Declaration::new(&self.gateway, &self.kind, []);
        declaration.traits = self.traits.iter().try_fold(Traits::default(), known)?;
        Ok(declaration)
    }
}

impl Resource {
    /// What the file or the cluster says that the resource is.
    pub fn declaration(&self) -> Option<&Declaration> {
        match self {
            Self::Queue(one) | Self::Subscription(_, one) | Self::Standalone(_, one) => {
                one.declaration.as_ref()
            }
            Self::Topic(topic) => topic.declaration.as_ref(),
            Self::Binding(..) | Self::Policy(_) | Self::Schedule(_) => None,
        }
    }

    /// [`Self::declaration`], for a request.
    pub fn declaration_to_wire(&self) -> Option<v1::Declaration> {
        let declaration = self.declaration()?;
        let DeclarationForm { gateway, kind, traits } = DeclarationForm::of(declaration);
        Some(v1::Declaration { gateway, kind, traits, is_recognised: declaration.is_recognised })
    }

    /// The resource as it is created: recognised, if its file declares nothing and it looks like an older one.
    pub(super) fn with_implied_declaration(mut self, is_export: bool) -> Self {
        if self.declaration().is_some() || !self.looks_older(is_export) {
            return self;
        }
        let recognised = Some(Declaration::recognised());
        match &mut self {
            Self::Queue(one) | Self::Subscription(_, one) | Self::Standalone(_, one) => {
                one.declaration = recognised;
            }
            Self::Topic(topic) => topic.declaration = recognised,
            Self::Binding(..) | Self::Policy(_) | Self::Schedule(_) => {}
        }
        self
    }

    /// Whether an entry without a declaration stands for an older object that differs from a native one.
    fn looks_older(&self, is_export: bool) -> bool {
        let (kind, settings) = match self {
            Self::Queue(one) => (QueueKind::Queue, &one.settings),
            Self::Topic(one) => (QueueKind::Topic, &one.settings),
            Self::Subscription(_, one) | Self::Standalone(_, one) => (QueueKind::Subscription, &one.settings),
            Self::Binding(..) | Self::Policy(_) | Self::Schedule(_) => return false,
        };
        let has = |key| settings.get(key).is_some();
        let entries = self.annotations().unwrap_or_default().into_iter().collect();
        let wire = settings.to::<QueueSettings>().to_wire();
        let found = Recognition::of(kind, &self.name(), wire, v1::Annotations { entries });
        if found.is_marked {
            return true;
        }
        if is_export {
            // A link of AMQP 1.0 leaves no other sign on the queue that it creates.
            let is_of_link = self.colocation_target() == Some(TOPIC_TREE_NAME) && has("body_bytes_max");
            return found.is_of_gateway || found.traits.iter().next().is_some() || is_of_link;
        }
        // The exports of 0.1.1 cannot be told from files that people write, so its gateways' objects count here.
        if found.traits.has(Trait::LimitsOnlyBytes) {
            return PARTITION_SETTINGS.into_iter().all(has);
        }
        found.is_of_gateway || (kind == QueueKind::Topic && found.traits.has(Trait::FeedsByName))
    }
}

impl ResourceFile {
    /// Removes from an export the declarations that `apply` concludes by itself.
    pub fn omit_implied_declarations(&mut self) {
        // Look at each entry as `apply` will read it, after all else has been left out.
        let omit = |resource: Resource, declaration: &mut Option<Declaration>| {
            declaration.take_if(|one| {
                one.is_recognised || (*one == Declaration::default() && !resource.looks_older(true))
            });
        };
        for one in &mut self.queues {
            omit(Resource::Queue(one.clone()), &mut one.declaration);
        }
        for topic in &mut self.topics {
            omit(Resource::Topic(topic.alone()), &mut topic.declaration);
            for one in &mut topic.subscriptions {
                omit(Resource::Subscription(topic.name.clone(), one.clone()), &mut one.declaration);
            }
        }
        for one in &mut self.standalone {
            let resource = Resource::Standalone(one.source.clone(), one.subscription.clone());
            omit(resource, &mut one.subscription.declaration);
        }
    }
}
