//! Opens and configures the gateways of `phalanx dev` before its nodes start, so that a mistake shows at
//! once. Clients that come early wait in the backlog.

use std::collections::BTreeMap;
use std::io::ErrorKind;
use std::net::{IpAddr, SocketAddr};
use std::path::PathBuf;
use std::sync::Arc;

use futures::future::BoxFuture;
use futures::{FutureExt as _, StreamExt as _, stream};
use phalanx_client::Id;
use phalanx_gateway::config::{ConfigError, NodeSettings, split_address};
use phalanx_gateway::{Callers, Listener, ListenerSpec, Protocol};
use phalanx_server::config::{REQUEST_BYTES_DEFAULT, environment_names};
use tokio_util::sync::CancellationToken;
use toml::Table;

use super::selection::{PortWish, Selection, listener_name};
use super::tls::DevTls;
use crate::config::read_keys;
use crate::services::{OpenGateway, OpenListener, Surroundings, is_needed_by, share_port};
use crate::{Binder, Config, Error, PROTOCOLS, Services};

/// The keys without which no configuration loads.
const REQUIRED_CONFIG: &str = "node = { id = 1, data_dir = 'unused' }";

/// Objects of each kind that have metrics of their own, as many as queues do.
const NAMED_OBJECTS_MAX: usize = 100;

/// Where and how the gateways are served.
pub struct GatewayOptions {
    /// Which are.
    pub selection: Selection,
    /// The interface to listen on.
    pub ip: IpAddr,
    /// The host that clients are told, as it stands in a URL.
    pub advertised_host: String,
    /// Whether a listener for which any port will do tries its customary one first.
    pub prefers_customary_ports: bool,
    /// Keys of the configuration, such as `gateway.kafka.partitions`, with their values.
    pub settings: Vec<(String, String)>,
    /// Where a certificate is kept, if a gateway needs one.
    pub data_dir: PathBuf,
}

/// Gateways whose ports are open, and not served yet.
pub struct DevGateways {
    /// The ports of all.
    pub ports: Vec<DevPort>,
    /// The variables with which their clients find them.
    pub environment: BTreeMap<&'static str, String>,
    pub(super) prefers_customary_ports: bool,
    node: NodeSettings,
    opened: Vec<OpenGateway>,
}

/// One port of a gateway.
#[derive(Clone)]
pub struct DevPort {
    /// Its name in a [`Selection`].
    pub name: String,
    /// What people call it.
    pub title: &'static str,
    /// Where clients reach it: `host:port`.
    pub address: String,
    /// What a program needs to connect.
    pub hint: String,
    /// Its customary port, if that was tried and another program has it.
    pub taken_port: Option<u16>,
}

impl DevGateways {
    /// Opens the ports.
    ///
    /// # Errors
    /// A port that was asked for cannot be opened, or a setting is wrong.
    pub fn open(binder: &Binder, options: GatewayOptions) -> BoxFuture<'_, Result<Self, Error>> {
        Box::pin(async move {
            let mut node = NodeSettings::default();
            node.id = 1;
            node.client_host = options.advertised_host.trim_matches(['[', ']']).to_owned();
            node.request_bytes_max = REQUEST_BYTES_DEFAULT as usize;
            node.is_dev = true;
            let mut gateways = Self {
                ports: Vec::new(),
                environment: BTreeMap::new(),
                prefers_customary_ports: options.prefers_customary_ports,
                node,
                opened: Vec::new(),
            };
            let sections = read_settings(&options.settings)?;
            for protocol in PROTOCOLS.0 {
                let section = sections.get(protocol.name).and_then(toml::Value::as_table).cloned();
                gateways.open_one(binder, protocol, section.unwrap_or_default(), &options).await?;
            }
            Ok(gateways)
        })
    }

    /// Keeps clients waiting until the token is cancelled, so that running gateways can make objects first.
    pub fn hold_clients(&mut self) -> CancellationToken {
        let admitted = CancellationToken::new();
        for open in self.opened.iter_mut().flat_map(|gateway| &mut gateway.listeners) {
            let clients = std::mem::replace(&mut open.listener.clients, stream::empty().boxed());
            open.listener.clients =
                admitted.clone().cancelled_owned().map(|()| clients).flatten_stream().boxed();
        }
        admitted
    }

    /// The tokens to cancel when the set-up is complete. A gateway with a health path finds its token in the
    /// [`PortState`](phalanx_gateway::PortState) of its listener, and reports status 503 until then.
    #[must_use]
    pub fn set_up_signals(&self) -> Vec<Arc<CancellationToken>> {
        let listeners = self.opened.iter().flat_map(|gateway| &gateway.listeners);
        listeners.map(|open| open.listener.shared.get()).collect()
    }

    pub(super) async fn start(
        self,
        services: &Services,
        callers: &Callers,
        cluster_id: Id,
    ) -> Result<(), Error> {
        let surroundings = Surroundings { node: self.node, cluster_id, named_objects_max: NAMED_OBJECTS_MAX };
        let gateways = self.opened.into_iter().map(|gateway| (gateway, callers.clone()));
        services.start_gateways(gateways.collect(), &surroundings).await
    }

    async fn open_one(
        &mut self,
        binder: &Binder,
        protocol: &Protocol,
        mut section: Table,
        options: &GatewayOptions,
    ) -> Result<(), Error> {
        let mut listeners = Vec::new();
        let mut tries_customary = options.prefers_customary_ports;
        for spec in protocol.listeners {
            let wish = match options.selection.wish(spec) {
                None => continue,
                Some(PortWish::Any) if !tries_customary => PortWish::Exactly(0),
                Some(wish) => wish,
            };
            let (mut listener, mut port) =
                bind(binder, &mut self.opened, protocol, spec, wish, options).await?;
            if let Some(variable) = protocol.dev_certificate_variable {
                let tls = DevTls::open(&options.data_dir, &self.node.client_host)
                    .map_err(|error| Error::Failed(format!("no certificate for {}: {error}", port.name)))?;
                let path = tls.certificate_path.display().to_string();
                listener = tls.offer_on(listener);
                port.hint = port.hint.replace("{certificate}", &path);
                self.environment.insert(variable, path);
            }
            // The original may run on the main port. Its clients must not find the rest of it here.
            tries_customary &= port_of(&listener) == spec.dev_port;
            // The listener is open, so this is only what the gateway tells its clients.
            section.insert(spec.field().to_owned(), port.address.clone().into());
            listeners.push(OpenListener { spec, address: listener.address.clone(), listener });
            self.ports.push(port);
        }
        let is_needed = self.opened.iter().any(|earlier| is_needed_by(protocol, &earlier.protocol));
        if listeners.is_empty() && !is_needed {
            let unused = || Error::Usage(format!("the gateway {} has settings, but is off", protocol.name));
            return if section.is_empty() { Ok(()) } else { Err(unused()) };
        }
        let wrong = |error: ConfigError| Error::Usage(error.message);
        let start = protocol.configure(section.clone(), &self.node).map_err(wrong)?;
        if !listeners.is_empty() {
            self.environment.extend(protocol.dev_environment(section).map_err(wrong)?);
        }
        self.opened.push(OpenGateway { protocol: *protocol, start, listeners });
        Ok(())
    }
}

async fn bind(
    binder: &Binder,
    opened: &mut [OpenGateway],
    protocol: &Protocol,
    spec: &ListenerSpec,
    wish: PortWish,
    options: &GatewayOptions,
) -> Result<(Listener, DevPort), Error> {
    let name = listener_name(protocol, spec);
    let wanted = match wish {
        PortWish::Any => SocketAddr::new(options.ip, spec.dev_port),
        PortWish::Exactly(port) => SocketAddr::new(options.ip, port),
    };
    let mut bound = match share_port(opened, protocol, &wanted.to_string()) {
        Some(shared) => Ok(shared),
        None => binder.bind(wanted).await,
    };
    let mut taken_port = None;
    if matches!((&bound, wish), (Err(error), PortWish::Any) if error.kind() == ErrorKind::AddrInUse) {
        taken_port = Some(spec.dev_port);
        bound = binder.bind(SocketAddr::new(options.ip, 0)).await;
    }
    let listener = bound.map_err(|error| {
        Error::Failed(format!(
            "the gateway {name} cannot listen on {wanted}: {error}; {name}=0 takes a free port"
        ))
    })?;
    let address = format!("{}:{}", options.advertised_host, port_of(&listener));
    let hint = spec.dev_hint.replace("{address}", &address);
    Ok((listener, DevPort { name, title: spec.title, address, hint, taken_port }))
}

fn port_of(listener: &Listener) -> u16 {
    split_address(&listener.address).map_or(0, |(_, port)| port)
}

/// The section of each gateway. The values are read as those of a node's variables are.
fn read_settings(settings: &[(String, String)]) -> Result<Table, Error> {
    let known = Config::gateway_keys();
    let mut variables = BTreeMap::new();
    for (key, value) in settings {
        let mut listeners = PROTOCOLS.0.iter().flat_map(|protocol| protocol.listeners);
        if listeners.any(|spec| spec.key == key) {
            return Err(Error::Usage(format!("{key} cannot be set: give the gateway a port instead")));
        }
        if known.iter().all(|(name, _)| name != key) {
            return Err(Error::Usage(format!(
                "{key} is no key of a gateway: see docs/operating/configuration.md"
            )));
        }
        let [variable, ..] = environment_names(key);
        if variables.insert(variable, value.clone()).is_some() {
            return Err(Error::Usage(format!("{key} is set twice")));
        }
    }
    let config = read_keys(REQUIRED_CONFIG, variables.into_iter().collect());
    Ok(config.map_err(|error| Error::Usage(error.message))?.gateway)
}
