//! Keeps a client from calling a cluster that has been replaced by a promoted standby.
//!
//! A promoted cluster names its predecessor in each response. The client echoes that id in each request, and
//! a node of the named cluster rejects the call before it has any effect.

use std::collections::VecDeque;

use http::{HeaderMap, HeaderValue};
use parking_lot::RwLock;
use phalanx_proto::REPLACED_CLUSTER_HEADER;

/// Maximum number of replaced clusters that are remembered. Each promotion adds one.
const CLUSTERS_MAX: usize = 4;

/// The ids of the replaced clusters, the latest last. All connections of a client share them.
#[derive(Default)]
pub(crate) struct ReplacedClusters(RwLock<VecDeque<HeaderValue>>);

impl ReplacedClusters {
    pub(crate) fn name_in(&self, request: &mut HeaderMap) {
        for id in self.0.read().iter() {
            request.append(REPLACED_CLUSTER_HEADER, id.clone());
        }
    }

    pub(crate) fn learn_from(&self, response: &HeaderMap) {
        let named = response.get(REPLACED_CLUSTER_HEADER);
        let Some(id) = named.filter(|id| !self.0.read().contains(id)) else { return };
        let mut known = self.0.write();
        known.retain(|other| other != id);
        if known.len() == CLUSTERS_MAX {
            known.pop_front();
        }
        known.push_back(id.clone());
    }
}
