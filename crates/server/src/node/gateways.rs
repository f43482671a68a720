//! What a running node gives to gateways, which speak other protocols with their clients. They run in the
//! same process, and use the node through its public API.

use std::io;
use std::sync::Arc;

use crate::auth::access::{AccessKeys, GatewayAccess};
use crate::config::ConsoleSection;
use crate::net::browser_tls::BrowserTls;
use crate::net::descriptors::Share;
use crate::net::listener::LocalApi;
use crate::net::tls::{ListenerKind, Tls};
use crate::net::transport::BoundListener;
use crate::node::{RunningNode, StartError};

impl RunningNode {
    /// Answers calls of `phalanx.v1` in this process.
    ///
    /// A call says in whose name it is made: `authorization: Bearer PRINCIPAL`, where `PRINCIPAL` is
    /// `anonymous` or `name:NAME`, such as `name:user:ann`. Access rules, quotas, limits of requests and the
    /// audit log apply as on the client listener; only the quota of connections does not. Nothing of this can
    /// be reached over a socket. When the node stops, new calls fail as if no connection could be made, and
    /// those that have begun are drained.
    #[must_use]
    pub fn local_api(&self) -> LocalApi {
        self.local_calls.api()
    }

    /// The cluster's access keys, with which clients of gateways prove who they are.
    #[must_use]
    pub fn access_keys(&self) -> AccessKeys {
        AccessKeys::new(Arc::clone(&self.state().access))
    }

    /// Appends what `text` returns, in the format of Prometheus, to each page of `/metrics`. Only the first
    /// call has an effect.
    pub fn set_gateway_metrics(&self, text: impl Fn() -> String + Send + Sync + 'static) {
        self.state().gateway_metrics.get_or_init(|| Box::new(text));
    }

    /// The cluster's passwords and access rules, for gateways whose clients log in.
    #[must_use]
    pub fn gateway_access(&self) -> GatewayAccess {
        GatewayAccess(Arc::clone(&self.state().access))
    }

    /// The certificates of the listeners of gateways, if they have TLS.
    #[must_use]
    pub fn tls(&self) -> Option<Arc<Tls>> {
        self.binder.tls.clone()
    }

    /// Binds a listener for a gateway, with the node's TLS if it has any. `key` is the key of the
    /// configuration that has the address. The listener yields connections while there are file descriptors
    /// for clients; any other limit, and to end them, is up to the gateway.
    ///
    /// # Errors
    /// [`StartError::Listen`] when the address cannot be bound.
    pub async fn bind_gateway(&self, key: &'static str, address: &str) -> Result<BoundListener, StartError> {
        self.binder.bind(key, address, Share::Clients, Some(ListenerKind::Gateway)).await
    }

    /// Binds the listener of the console: with its own certificate if it has one, else with that of the
    /// gateways beyond loopback.
    ///
    /// # Errors
    /// [`StartError::Listen`] when the address cannot be bound, or the certificate cannot be used.
    pub async fn bind_console(
        &self,
        address: &str,
        console: &ConsoleSection,
    ) -> Result<BoundListener, StartError> {
        let key = "console.listen";
        if !console.has_certificate() {
            return self
                .binder
                .bind(key, address, Share::Clients, console.has_tls().then_some(ListenerKind::Gateway))
                .await;
        }
        let failed =
            |error| StartError::Listen { key, address: address.to_owned(), source: io::Error::other(error) };
        let tls = BrowserTls::load(console).await.map_err(failed)?;
        Ok(tls.guard(self.binder.bind(key, address, Share::Clients, None).await?))
    }

    /// Like [`Self::bind_gateway`], for a protocol other than HTTP whose clients may log in by a certificate.
    ///
    /// # Errors
    /// [`StartError::Listen`] when the address cannot be bound.
    pub async fn bind_gateway_with_certificates(
        &self,
        key: &'static str,
        address: &str,
    ) -> Result<BoundListener, StartError> {
        self.binder.bind(key, address, Share::Clients, Some(ListenerKind::GatewayWithCertificates)).await
    }

    /// Like [`Self::bind_gateway_with_certificates`], for gRPC, whose clients need TLS to agree on HTTP/2.
    ///
    /// # Errors
    /// [`StartError::Listen`] when the address cannot be bound.
    pub async fn bind_grpc_gateway(
        &self,
        key: &'static str,
        address: &str,
    ) -> Result<BoundListener, StartError> {
        self.binder.bind(key, address, Share::Clients, Some(ListenerKind::GrpcGateway)).await
    }
}
