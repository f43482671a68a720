//! Topics and bindings in the files of `phalanx apply`.

use phalanx_client::{Binding, Conditions, Declaration, Extended, Topic};
use phalanx_formats::settings::SettingValues;
use serde::{Deserialize, Serialize};

use super::queue::DeclaredQueue;
use crate::annotations::DeclaredAnnotations;

/// A topic as a file declares it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct DeclaredTopic {
    /// Name of the topic.
    pub name: String,
    /// The settings that it sets.
    pub settings: SettingValues,
    /// Metadata of other programs. `None` keeps the existing annotations.
    pub annotations: Option<DeclaredAnnotations>,
    /// The queue or topic on whose shard it is created.
    pub colocate_with: Option<String>,
    /// What it is. This is fixed at creation. `None`: the file does not say.
    pub declaration: Option<Declaration>,
    /// Whether a gateway or someone else creates the topic. The file then declares only its subscriptions and
    /// bindings.
    pub is_external: bool,
    /// Its subscriptions.
    pub subscriptions: Vec<DeclaredQueue>,
    /// Its bindings.
    pub bindings: Vec<DeclaredBinding>,
}

/// A binding as a file declares it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize, Serialize)]
#[serde(deny_unknown_fields)]
pub struct DeclaredBinding {
    /// Name of the binding within its topic.
    pub name: String,
    /// Queue or topic that it forwards messages to. Fixed when the binding is created.
    pub to: String,
    /// Pattern that routing keys must match; empty: any.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub pattern: String,
    /// Condition on headers; empty: any.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub filter: String,
    /// Metadata of other programs. `None` keeps the existing annotations.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub annotations: Option<DeclaredAnnotations>,
}

impl DeclaredTopic {
    /// Converts a topic of the cluster, without subscriptions and bindings.
    pub fn of(topic: &Extended<Topic>) -> Self {
        Self {
            name: topic.name.clone(),
            settings: SettingValues::of(&topic.settings()).without_defaults(),
            annotations: DeclaredAnnotations::of(&topic.annotations),
            declaration: Some(topic.declaration().clone()),
            ..Self::default()
        }
    }

    /// The topic without its subscriptions and bindings.
    pub fn alone(&self) -> Self {
        Self { subscriptions: Vec::new(), bindings: Vec::new(), ..self.clone() }
    }
}

impl DeclaredBinding {
    /// Converts a binding of the cluster.
    pub fn of(one: &Binding) -> Self {
        let Conditions { pattern, filter } = one.conditions.clone();
        let annotations = DeclaredAnnotations::of(&one.annotations);
        Self { name: one.name.clone(), to: one.target.clone(), pattern, filter, annotations }
    }

    /// Converts to the type of the client library.
    pub fn conditions(&self) -> Conditions {
        Conditions { pattern: self.pattern.clone(), filter: self.filter.clone() }
    }

    /// All settings as text, to compare and to print.
    pub fn fields(&self) -> Vec<(&'static str, String)> {
        let or_any = |text: &str| if text.is_empty() { "any (default)" } else { text }.to_owned();
        vec![("to", self.to.clone()), ("pattern", or_any(&self.pattern)), ("filter", or_any(&self.filter))]
    }
}
