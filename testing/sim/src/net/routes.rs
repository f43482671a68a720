//! Where the addresses of a cluster lead for its clients. An operator points them to a copy, as with DNS.

use std::collections::BTreeMap;
use std::sync::{Arc, OnceLock};

use parking_lot::Mutex;
use phalanx_client::{Channel, Connector};
use tonic::ConnectError;
use tonic::transport::Endpoint;
use tower::{ServiceExt as _, service_fn};

use super::HostNetwork;

/// The hosts whose names lead elsewhere: to another address, or nowhere. Clones share them.
#[derive(Clone, Default)]
pub struct Routes(Arc<Mutex<BTreeMap<String, Option<String>>>>);

impl Routes {
    /// Applies to the calls that begin from now on. A host gets at most one other address.
    pub fn point(&self, host: String, address: Option<String>) {
        self.0.lock().insert(host, address);
    }

    /// A connector that follows these routes.
    pub fn connector(&self, network: Arc<dyn HostNetwork>) -> Arc<dyn Connector> {
        let routes = self.clone();
        Arc::new(move |endpoint| routes.clone().channel(Arc::clone(&network), endpoint))
    }

    fn channel(self, network: Arc<dyn HostNetwork>, endpoint: Endpoint) -> Channel {
        let host: Arc<str> = endpoint.uri().host().unwrap_or_default().into();
        let original = Connector::channel(network.as_ref(), endpoint);
        let other = Arc::new(OnceLock::new());
        Channel::over(service_fn(move |request| {
            let connect = |address: &String| {
                let endpoint = Endpoint::from_shared(address.clone()).expect("the addresses are well-formed");
                other.get_or_init(|| Connector::channel(network.as_ref(), endpoint)).clone()
            };
            let channel = match self.0.lock().get(&*host) {
                None => Some(original.clone()),
                Some(address) => address.as_ref().map(connect),
            };
            async move {
                let channel = channel.ok_or_else(|| ConnectError("the name has no address".into()))?;
                channel.oneshot(request).await
            }
        }))
    }
}
