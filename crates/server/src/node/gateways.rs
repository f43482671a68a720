//! The interface of a running node for gateways, which serve the clients of other protocols. Gateways run in
//! the same process, and use the node through its public API.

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
    /// An in-process transport for calls of `phalanx.v1`.
    ///
    /// A call states its principal as `authorization: Bearer PRINCIPAL`, where `PRINCIPAL` is `anonymous` or
    /// `name:NAME`, such as `name:user:ann`. Access rules, quotas, request limits and the audit log apply as
    /// on the client listener, except for the connection quota. This API cannot be reached over a socket.
    /// When the node stops, new calls fail with a connection error, and calls in progress are drained.
    #[must_use]
    pub fn local_api(&self) -> LocalApi {
        self.local_calls.api()
    }

    /// The cluster's access keys, with which the clients of gateways authenticate.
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

    /// Binds a listener for a gateway, with the node's TLS if that is configured. `key` is the configuration
    /// key that holds the address. The listener accepts connections while file descriptors for clients are
    /// left. The gateway is responsible for any other limit, and for closing connections.
    ///
    /// # Errors
    /// [`StartError::Listen`] when the address cannot be bound.
    pub async fn bind_gateway(&self, key: &'static str, address: &str) -> Result<BoundListener, StartError> {
        self.binder.bind(key, address, Share::Clients, Some(ListenerKind::Gateway)).await
    }

    /// Binds the console's listener. It uses the console's own certificate if there is one. Otherwise it uses
    /// the gateways' certificate, except on loopback.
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
