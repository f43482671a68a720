//! Opens the listeners of a node.

use std::sync::Arc;

use crate::auth::audit::Audit;
use crate::config::NodeConfig;
use crate::net::descriptors::{DescriptorBudget, Share};
use crate::net::tls::{ListenerKind, Tls};
use crate::net::transport::{BoundListener, Listen};
use crate::node::platform::Platform;
use crate::node::{Addresses, StartError};

/// Opens listeners within the file descriptor budget, with TLS if the node has certificates.
pub(super) struct Binder {
    listen: Arc<dyn Listen>,
    pub(super) tls: Option<Arc<Tls>>,
    descriptors: Option<Arc<DescriptorBudget>>,
    audit: Arc<Audit>,
}

impl Binder {
    pub(super) fn new(platform: &Platform) -> Self {
        Self {
            listen: Arc::clone(&platform.listen),
            tls: platform.tls.clone(),
            descriptors: platform.descriptors.clone(),
            audit: Arc::clone(&platform.access.audit),
        }
    }

    /// Binds the listeners for clients, peers and health checks, in that order.
    pub(super) async fn bind_all(
        &self,
        config: &NodeConfig,
        addresses: &Addresses,
    ) -> Result<[BoundListener; 3], StartError> {
        let admin_kind = config.admin_speaks_tls().then_some(ListenerKind::Admin);
        Ok([
            self.bind("client.listen", &addresses.client, Share::Clients, Some(ListenerKind::Clients))
                .await?,
            self.bind("peer.listen", &addresses.peer, Share::Peers, Some(ListenerKind::Peers)).await?,
            self.bind("admin.listen", &addresses.admin, Share::Admin, admin_kind).await?,
        ])
    }

    /// Binds `address`, the value of the configuration key `key`. Without a `kind`, the listener has no TLS.
    pub(super) async fn bind(
        &self,
        key: &'static str,
        address: &str,
        share: Share,
        kind: Option<ListenerKind>,
    ) -> Result<BoundListener, StartError> {
        let wrap = |source| StartError::Listen { key, address: address.to_owned(), source };
        let mut bound = self.listen.listen(address).await.map_err(wrap)?;
        if let Some(descriptors) = &self.descriptors {
            bound = descriptors.guard(bound, share);
        }
        Ok(match (&self.tls, kind) {
            (Some(tls), Some(listener_kind)) => {
                Arc::clone(tls).guard(bound, listener_kind, Arc::clone(&self.audit))
            }
            _ => bound,
        })
    }
}
