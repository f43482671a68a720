//! Connection settings, and the factory that applies them to every channel.

use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use http::Uri;
use http::uri::Scheme;
use phalanx_proto::channel::Channel;
use tonic::transport::Endpoint;

use crate::connections::Connections;
use crate::connector::Connector;
use crate::error::Error;
use crate::limits;
use crate::replaced_clusters::ReplacedClusters;

/// Connection settings, shared by all handles of a client.
///
/// The client opens one connection to each address, and opens more when a node has more than
/// [`calls_per_connection`](Self::calls_per_connection) concurrent calls.
///
/// ```
/// use phalanx_client::{ChannelSettings, Client};
///
/// let mut settings = ChannelSettings::default();
/// settings.user_agent = format!("billing/2.1 {}", settings.user_agent);
/// settings.connection_window_bytes = 64 * 1024 * 1024; // for a link with high latency
/// let builder = Client::builder().channel(settings);
/// # drop(builder);
/// ```
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct ChannelSettings {
    /// Timeout for establishing one connection. Default: 2 s.
    pub connect_timeout: Duration,
    /// Interval between keepalive pings, which are also sent on idle connections. Default: 2 s.
    pub keepalive_interval: Duration,
    /// How long to wait for a ping's acknowledgement before the connection is closed. Default: 2 s.
    pub keepalive_timeout: Duration,
    /// HTTP/2 flow-control window of one stream, in bytes: how far a node may send ahead of the reader.
    /// Default: 4 MiB.
    pub stream_window_bytes: u32,
    /// HTTP/2 flow-control window of one connection, in bytes. Default: 16 MiB.
    pub connection_window_bytes: u32,
    /// Maximum size of a response or stream frame that the client accepts, in bytes. Default: 64 MiB, which
    /// is more than a server sends. The size of requests is bounded by the limits on messages and batches.
    pub decode_bytes_max: usize,
    /// Maximum number of concurrent calls on one connection, including open producers and consumers.
    /// Additional calls use another connection. Default: 200.
    ///
    /// Keep it below the nodes' `limits.streams` (256 by default), because calls beyond that limit wait in
    /// the transport without an error.
    pub calls_per_connection: usize,
    /// The `user-agent` header, which appears in the logs of servers and proxies. The transport appends its
    /// own name. Default: `phalanx-rust/` followed by the version of this crate.
    pub user_agent: String,
}

impl Default for ChannelSettings {
    fn default() -> Self {
        Self {
            connect_timeout: limits::CONNECT_TIMEOUT,
            keepalive_interval: limits::KEEPALIVE_INTERVAL,
            keepalive_timeout: limits::KEEPALIVE_TIMEOUT,
            stream_window_bytes: limits::STREAM_WINDOW_BYTES,
            connection_window_bytes: limits::CONNECTION_WINDOW_BYTES,
            decode_bytes_max: limits::DECODE_BYTES_MAX,
            calls_per_connection: limits::CALLS_PER_CONNECTION,
            user_agent: format!("phalanx-rust/{}", env!("CARGO_PKG_VERSION")),
        }
    }
}

impl ChannelSettings {
    fn apply(&self, endpoint: Endpoint) -> Result<Endpoint, Error> {
        let invalid = || Error::Invalid {
            message: format!("user agent {:?}: use printable ASCII characters only", self.user_agent),
        };
        Ok(endpoint
            .user_agent(self.user_agent.as_str())
            .map_err(|_| invalid())?
            .connect_timeout(self.connect_timeout)
            .tcp_nodelay(true)
            .http2_keep_alive_interval(self.keepalive_interval)
            .keep_alive_timeout(self.keepalive_timeout)
            .keep_alive_while_idle(true)
            .max_frame_size(limits::FRAME_BYTES_MAX)
            .initial_stream_window_size(self.stream_window_bytes)
            .initial_connection_window_size(self.connection_window_bytes))
    }
}

/// Adjusts an endpoint before it is used.
pub(crate) type EndpointHook = Arc<dyn Fn(Endpoint) -> Endpoint + Send + Sync>;
/// Configures TLS for an endpoint.
pub(crate) type TlsHook = Arc<dyn Fn(Endpoint) -> Result<Endpoint, tonic::transport::Error> + Send + Sync>;

/// Creates the channels to nodes.
pub(crate) struct ChannelFactory {
    pub(crate) settings: ChannelSettings,
    pub(crate) connector: Arc<dyn Connector>,
    /// Whether the application supplied the connector, which then handles TLS too.
    pub(crate) own_connector: bool,
    pub(crate) tls: Option<TlsHook>,
    pub(crate) endpoint: Option<EndpointHook>,
    /// Whether the configured addresses are https. If so, all discovered addresses must be https too.
    pub(crate) only_https: bool,
    pub(crate) replaced_clusters: Arc<ReplacedClusters>,
}

impl ChannelFactory {
    /// Converts an address to a URI. An address without a scheme gets the scheme of the configured addresses.
    pub(crate) fn uri(&self, address: &str) -> String {
        let scheme = if self.only_https { "https" } else { "http" };
        if address.contains("://") { address.to_owned() } else { format!("{scheme}://{address}") }
    }

    /// A channel to the address. It connects lazily and opens as many connections as its calls need.
    pub(crate) fn channel(&self, uri: &str) -> Result<Channel, Error> {
        let invalid = |why: &str| Error::Invalid { message: format!("address {uri:?}: {why}") };
        let endpoint = Endpoint::from_shared(uri.to_owned()).map_err(|error| invalid(&error.to_string()))?;
        if endpoint.uri().authority().is_none() {
            return Err(invalid("use http://host:port"));
        }
        let is_https = match endpoint.uri().scheme_str() {
            Some("https") => true,
            Some("http") if !self.only_https => false,
            Some("http") => return Err(invalid("the other addresses are https: use https for all or none")),
            _ => return Err(invalid("use http://host:port")),
        };
        let mut endpoint = self.settings.apply(endpoint)?;
        if is_https {
            endpoint = match &self.tls {
                Some(tls) => tls(endpoint).map_err(|error| invalid(&format!("TLS: {error:?}")))?,
                None if self.own_connector => endpoint,
                None => {
                    return Err(invalid(
                        "https needs TLS: enable one of tonic's TLS features and call tls_config in ClientBuilder::tls, \
                         or use http://",
                    ));
                }
            };
        }
        let endpoint = self.endpoint.iter().fold(endpoint, |endpoint, hook| hook(endpoint));
        let connector = Arc::clone(&self.connector);
        let open = move || connector.channel(endpoint.clone());
        let replaced_clusters = Arc::clone(&self.replaced_clusters);
        Ok(Channel::over(Connections::new(open, self.settings.calls_per_connection, replaced_clusters)))
    }

    /// Whether credentials may be sent to this address: the connection is encrypted or local. With a custom
    /// connector, the application is responsible for that.
    pub(crate) fn is_secure(&self, uri: &str) -> bool {
        let is_safe = |uri: Uri| uri.scheme() == Some(&Scheme::HTTPS) || is_loopback(&uri);
        self.own_connector || uri.parse().is_ok_and(is_safe)
    }
}

fn is_loopback(uri: &Uri) -> bool {
    let host = uri.host().unwrap_or_default().trim_matches(['[', ']']);
    host == "localhost" || host.parse::<IpAddr>().is_ok_and(|address| address.is_loopback())
}
