//! The builder that configures and connects a [`Client`].

use std::sync::Arc;
use std::time::Duration;

use tonic::transport::Endpoint;

use crate::backoff::Entropy;
use crate::caller::Credentials;
use crate::channel::{ChannelFactory, ChannelSettings, EndpointHook, TlsHook};
use crate::client::{Client, Shared};
use crate::connector::{Connector, TcpConnector};
use crate::error::Error;
use crate::limits;
use crate::metrics::Metrics;
use crate::request::SharedRequester;
use crate::router::Router;
use crate::trace::TraceSource;

/// Timeouts and options that all handles of a client share.
#[derive(Clone, Debug)]
pub(crate) struct Settings {
    pub(crate) request_deadline: Duration,
    pub(crate) stall_timeout: Duration,
    pub(crate) go_to_leader: bool,
    /// Whether messages are sent with a checksum.
    pub(crate) checksums: bool,
}

/// Builds a [`Client`].
///
/// ```no_run
/// # async fn example() -> Result<(), phalanx_client::Error> {
/// use std::time::Duration;
///
/// let client = phalanx_client::Client::builder()
///     .addresses(["http://10.0.0.1:7420", "http://10.0.0.2:7420"])
///     .namespace("shop")
///     .request_deadline(Duration::from_secs(5))
///     .connect()
///     .await?;
/// # drop(client);
/// # Ok(())
/// # }
/// ```
#[must_use]
pub struct ClientBuilder {
    addresses: Vec<String>,
    namespace: String,
    settings: Settings,
    channel: ChannelSettings,
    connector: Option<Arc<dyn Connector>>,
    tls: Option<TlsHook>,
    user: Option<(String, String)>,
    token: Option<Credentials>,
    endpoint: Option<EndpointHook>,
    seed: Option<u64>,
    metrics: Option<Arc<dyn Metrics>>,
    traceparent: Option<TraceSource>,
}

impl Default for ClientBuilder {
    fn default() -> Self {
        Self {
            addresses: Vec::new(),
            namespace: String::from("default"),
            settings: Settings {
                request_deadline: limits::REQUEST_DEADLINE,
                stall_timeout: limits::STALL_TIMEOUT,
                go_to_leader: true,
                checksums: false,
            },
            channel: ChannelSettings::default(),
            connector: None,
            tls: None,
            user: None,
            token: None,
            endpoint: None,
            seed: None,
            metrics: None,
            traceparent: None,
        }
    }
}

impl ClientBuilder {
    /// Adds the addresses of seed nodes, as `http://host:port`, `host:port` or, with [`tls`](Self::tls),
    /// `https://host:port`.
    ///
    /// One address is enough, because the client discovers the other nodes. With several, the client can also
    /// start while some nodes are down. Default: the three nodes of `phalanx dev`, 127.0.0.1:7420 to 7422.
    pub fn addresses<I>(mut self, addresses: I) -> Self
    where
        I: IntoIterator,
        I::Item: Into<String>,
    {
        self.addresses.extend(addresses.into_iter().map(Into::into));
        self
    }

    /// Sets the namespace in which queue and topic names are resolved. Default: `default`.
    pub fn namespace(mut self, namespace: impl Into<String>) -> Self {
        self.namespace = namespace.into();
        self
    }

    /// Sets the timeout for establishing one connection. Default: 2 s.
    pub fn connect_timeout(mut self, timeout: Duration) -> Self {
        self.channel.connect_timeout = timeout;
        self
    }

    /// Configures keepalive: the client sends a ping every `interval`, and closes the connection if the ping
    /// is not acknowledged within `timeout`. Default: 2 s for both.
    pub fn keepalive(mut self, interval: Duration, timeout: Duration) -> Self {
        self.channel.keepalive_interval = interval;
        self.channel.keepalive_timeout = timeout;
        self
    }

    /// Sets the overall timeout of a call, including its retries. Default: 30 s.
    pub fn request_deadline(mut self, deadline: Duration) -> Self {
        self.settings.request_deadline = deadline;
        self
    }

    /// Sets how long the client waits for a response on a stream before it fails over to another node. An
    /// attempt of a unary call may take twice as long. Default: 3 s.
    ///
    /// The client fails over sooner if another node reports a new leader. For a minute after a response has
    /// taken more than half of the timeout, it is up to four times as long, so that a slow cluster gets the
    /// time that it needs.
    pub fn stall_timeout(mut self, timeout: Duration) -> Self {
        self.settings.stall_timeout = timeout;
        self
    }

    /// Sets whether the client connects directly to the leader of each queue. Default: `true`.
    ///
    /// Pass `false` if the cluster is behind a load balancer. The client then uses only the configured
    /// addresses, and those nodes forward its calls.
    pub fn go_to_leader(mut self, direct: bool) -> Self {
        self.settings.go_to_leader = direct;
        self
    }

    /// Replaces all connection settings, including those set by [`connect_timeout`](Self::connect_timeout)
    /// and [`keepalive`](Self::keepalive).
    pub fn channel(mut self, settings: ChannelSettings) -> Self {
        self.channel = settings;
        self
    }

    /// Configures TLS for each `https://` address. Without it, `https://` addresses are rejected.
    ///
    /// This crate does not include a TLS implementation. To use TLS, depend on `tonic` with one of its TLS
    /// features, and choose the certificates to trust:
    ///
    /// ```text
    /// let tls = ClientTlsConfig::new().with_enabled_roots();
    /// builder
    ///     .addresses(["https://queues.example.org:7420"])
    ///     .tls(move |endpoint| endpoint.tls_config(tls.clone()))
    /// ```
    ///
    /// If the closure returns an endpoint without TLS, all traffic is unencrypted. If one address is https,
    /// all must be, including those that nodes advertise. An address without a scheme then defaults to https.
    pub fn tls<F>(mut self, tls: F) -> Self
    where
        F: Fn(Endpoint) -> Result<Endpoint, tonic::transport::Error> + Send + Sync + 'static,
    {
        self.tls = Some(Arc::new(tls));
        self
    }

    /// Authenticates with a user name and password, for a cluster with access rules. The client never sends
    /// the password to another machine over an unencrypted connection.
    pub fn user(mut self, name: impl Into<String>, password: impl Into<String>) -> Self {
        self.user = Some((name.into(), password.into()));
        self
    }

    /// Authenticates with a signed token, for a cluster with access rules that trusts the token's issuer.
    ///
    /// `source` is called before each call, so it can refresh the token before it expires. Without TLS, the
    /// token is sent only to loopback addresses.
    ///
    /// ```no_run
    /// # async fn example() -> Result<(), phalanx_client::Error> {
    /// let token = || std::fs::read_to_string("/var/run/secrets/phalanx/token").unwrap_or_default();
    /// let client = phalanx_client::Client::builder().token(token).connect().await?;
    /// # drop(client);
    /// # Ok(())
    /// # }
    /// ```
    pub fn token(mut self, source: impl Fn() -> String + Send + Sync + 'static) -> Self {
        self.token = Some(Credentials::token(source));
        self
    }

    /// Sets whether each message carries an end-to-end checksum of its queue name and body. Default: `false`.
    ///
    /// Nodes reject a message that does not match its checksum, and the consumers of all clients return such
    /// a message to the queue. The overhead per message is about 20 bytes plus the names of its namespace and
    /// queue.
    pub fn checksums(mut self, on: bool) -> Self {
        self.settings.checksums = on;
        self
    }

    /// Customises each endpoint before it is used, for options that [`ChannelSettings`] does not cover. The
    /// closure gets an endpoint to which those settings and TLS are already applied.
    ///
    /// ```
    /// use std::time::Duration;
    ///
    /// use phalanx_client::Client;
    ///
    /// let interval = Some(Duration::from_secs(30));
    /// let builder = Client::builder().endpoint(move |endpoint| endpoint.tcp_keepalive(interval));
    /// # drop(builder);
    /// ```
    pub fn endpoint(mut self, change: impl Fn(Endpoint) -> Endpoint + Send + Sync + 'static) -> Self {
        self.endpoint = Some(Arc::new(change));
        self
    }

    /// Replaces the [`Connector`] that opens channels. Default: TCP.
    ///
    /// A custom connector must set up TLS itself. If tonic was built with TLS, tonic rejects an https
    /// endpoint that has no `tls_config`, whichever connector is used.
    pub fn connector(mut self, connector: impl Connector) -> Self {
        self.connector = Some(Arc::new(connector));
        self
    }

    /// Sets the [`Metrics`] implementation to which the client reports its events. Default: none.
    pub fn metrics(mut self, metrics: Arc<dyn Metrics>) -> Self {
        self.metrics = Some(metrics);
        self
    }

    /// Sets the source of W3C trace contexts for messages that have no `traceparent`.
    ///
    /// `source` is called on the task that calls `send` or `enqueue`. If it returns `None` or a malformed
    /// context, the message is sent without a context.
    ///
    /// `source` runs inside the client's `send` span, so that span becomes the parent of all later processing
    /// of the message. For example, with the `tracing-opentelemetry` crate:
    ///
    /// ```text
    /// .traceparent(|| {
    ///     let context = tracing::Span::current().context(); // OpenTelemetrySpanExt
    ///     let mut carrier = HashMap::new();
    ///     TraceContextPropagator::new().inject_context(&context, &mut carrier);
    ///     carrier.remove("traceparent")
    /// })
    /// ```
    ///
    /// Consumers read the context with [`Delivery::traceparent`](crate::Delivery::traceparent).
    pub fn traceparent(mut self, source: impl Fn() -> Option<String> + Send + Sync + 'static) -> Self {
        self.traceparent = Some(Arc::new(source));
        self
    }

    /// Seeds the generator of all ids and jitter, which makes simulations reproducible. Two clients of one
    /// cluster must never share a seed, because they would generate the same ids.
    pub fn seed(mut self, seed: u64) -> Self {
        self.seed = Some(seed);
        self
    }

    /// Builds the client and waits until one of the nodes responds.
    ///
    /// # Errors
    /// Returns [`Error::Invalid`] if an address is malformed, and [`Error::Unavailable`] if no node responds
    /// in time.
    pub async fn connect(self) -> Result<Client, Error> {
        let client = self.build()?;
        client.shared.probe(&client.namespace).await?;
        Ok(client)
    }

    /// Builds a client that connects lazily, on its first call. Must be called inside a tokio runtime.
    ///
    /// # Errors
    /// Returns [`Error::Invalid`] if an address is malformed.
    pub fn build(self) -> Result<Client, Error> {
        let addresses = if self.addresses.is_empty() {
            limits::DEFAULT_ADDRESSES.iter().map(ToString::to_string).collect()
        } else {
            self.addresses
        };
        let channels = ChannelFactory {
            replaced_clusters: Arc::default(),
            settings: self.channel,
            own_connector: self.connector.is_some(),
            connector: self.connector.unwrap_or_else(|| Arc::new(TcpConnector)),
            tls: self.tls,
            endpoint: self.endpoint,
            only_https: addresses.iter().any(|address| is_https(address)),
        };
        let credentials = match (self.token, self.user) {
            (Some(token), _) => token,
            (None, Some((name, password))) => Credentials::password(&name, &password)
                .map_err(|reason| Error::Invalid { message: reason.to_string() })?,
            (None, None) => Credentials::None,
        };
        let router = Router::new(&addresses, self.settings.clone(), channels, credentials)?;
        let entropy = Entropy::new(self.seed);
        let shared = Shared {
            stall_backoff: Arc::default(),
            known_parts: Arc::default(),
            home_uids: Arc::default(),
            send_guard: None,
            feature_level: Arc::default(),
            router,
            entropy,
            settings: self.settings,
            metrics: self.metrics,
            traceparent: self.traceparent,
        };
        Ok(Client {
            shared: Arc::new(shared),
            namespace: self.namespace.into(),
            requester: SharedRequester::default(),
        })
    }
}

fn is_https(address: &str) -> bool {
    address.split_once("://").is_some_and(|(scheme, _)| scheme.eq_ignore_ascii_case("https"))
}
