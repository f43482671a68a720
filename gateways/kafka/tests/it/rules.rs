//! Access rules that a test can change.

use std::sync::{Arc, Mutex};

use phalanx_client::AccessAction;
use phalanx_gateway::{AccessKey, Directory, Resource};

/// Allows all but one action on one name.
#[derive(Clone, Default)]
pub struct Rules(Arc<Mutex<Option<(AccessAction, &'static str)>>>);

impl Rules {
    pub fn deny(&self, action: AccessAction, name: &'static str) {
        *self.0.lock().unwrap() = Some((action, name));
    }
}

impl Directory for Rules {
    fn access_key(&self, _: &str) -> Option<AccessKey> {
        None
    }
    fn is_proof_required(&self) -> bool {
        true
    }
    fn allows(&self, _: &str, action: AccessAction, resource: Resource<'_>, _: Option<&'static str>) -> bool {
        !matches!(resource, Resource::Name { name, .. } if *self.0.lock().unwrap() == Some((action, name)))
    }
}
