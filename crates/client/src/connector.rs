//! The extension point for opening channels, through which simulations and proxies supply their own network.

use phalanx_proto::channel::{Channel, tcp};
use tonic::transport::Endpoint;

/// Opens channels to nodes. The default, [`TcpConnector`], opens TCP connections.
///
/// The endpoint carries the address and all settings: timeouts, keepalive and flow-control windows. The
/// channel must be *lazy*: it connects on first use, and reconnects after its connection breaks. The client
/// requests another channel to the same address when it has more concurrent calls than one connection allows.
///
/// ```
/// use tonic::transport::Endpoint;
///
/// let connector = |endpoint: Endpoint| endpoint.connect_lazy();
/// let builder = phalanx_client::Client::builder().connector(connector);
/// # drop(builder);
/// ```
pub trait Connector: Send + Sync + 'static {
    /// Returns a lazy channel to the endpoint's address.
    fn channel(&self, endpoint: Endpoint) -> Channel;
}

impl<F, C> Connector for F
where
    F: Fn(Endpoint) -> C + Send + Sync + 'static,
    C: Into<Channel>,
{
    fn channel(&self, endpoint: Endpoint) -> Channel {
        self(endpoint).into()
    }
}

/// Opens plain TCP connections.
#[derive(Clone, Copy, Debug, Default)]
pub struct TcpConnector;

impl Connector for TcpConnector {
    fn channel(&self, endpoint: Endpoint) -> Channel {
        tcp(&endpoint)
    }
}
