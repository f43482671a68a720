//! Finds the entities whose path an older object has in another spelling (ADR 0097).
//!
//! Each spelling keeps the object that it has reached so far. Either of them may have a backlog and
//! consumers, so giving the path to one would strand the messages of the other.

use std::collections::BTreeSet;

use phalanx_gateway::upgrade::UpgradeNote;

use crate::address::EntityPath;
use crate::entity::Entity;

/// Collects the names of a namespace.
#[derive(Default)]
pub(super) struct SharedPaths {
    entities: BTreeSet<String>,
    /// The names that a new entity of that path would not get.
    other_spellings: Vec<String>,
}

impl SharedPaths {
    pub(super) fn add(&mut self, object: &Entity) {
        if object.is_of_service_bus() {
            self.entities.insert(object.name.clone());
        }
        if entity_name(&object.name) != object.name {
            self.other_spellings.push(object.name.clone());
        }
    }

    pub(super) fn notes(&self) -> impl Iterator<Item = UpgradeNote> {
        self.other_spellings.iter().filter_map(|other| {
            let entity = self.entities.get(&entity_name(other))?;
            let text = format!(
                "clients that write '{other}' reach another object, and miss this one's messages. That stays \
                 so until you move the messages and clients of '{other}' here, and delete it"
            );
            Some(UpgradeNote::change(&format!("entity {entity}"), &text))
        })
    }
}

fn entity_name(path: &str) -> String {
    EntityPath::parse(path).map_or_else(|| path.to_owned(), |path| path.engine_name())
}
