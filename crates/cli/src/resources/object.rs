//! The objects of gateways in the files of `phalanx apply`. Only their gateways know what the keys mean.

use std::collections::BTreeMap;

use phalanx_gateway::Protocol;
use phalanx_gateway::objects::{Definition, Spec};
use serde::{Deserialize, Serialize};

use super::ResourceFile;

/// The declared objects, by protocol and then by kind.
pub type DeclaredObjects = BTreeMap<&'static str, BTreeMap<String, Vec<DeclaredObject>>>;

/// An object as a file declares it.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize, Serialize)]
pub struct DeclaredObject {
    /// Name of the object, as its clients know it.
    pub name: String,
    /// Its settings.
    #[serde(flatten)]
    pub spec: Spec,
}

/// What files and commands call a kind, such as `kafka.topic`.
pub fn kind_path(protocol: &str, kind: &str) -> String {
    format!("{protocol}.{kind}")
}

impl ResourceFile {
    /// The file's objects of one protocol, in the order in which their kinds are created.
    pub fn definitions(&self, protocol: &Protocol) -> Vec<Definition> {
        let mut definitions = Vec::new();
        for kind in protocol.kinds {
            let objects = self.objects.get(protocol.name).and_then(|kinds| kinds.get(kind.name));
            for DeclaredObject { name, mut spec } in objects.into_iter().flatten().cloned() {
                // In YAML, a key without a value.
                spec.retain(|_, value| !value.is_null());
                definitions.push(Definition::new(kind.name, name, spec));
            }
        }
        definitions
    }

    /// Whether the file lists all objects of this kind that should exist.
    pub fn covers_kind(&self, protocol: &str, kind: &str) -> bool {
        self.covers.contains(protocol) || self.covers.contains(&kind_path(protocol, kind))
    }
}
