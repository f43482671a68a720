//! Two regions of three nodes on 127.78.0.0/16. The standbys reach the first region over a `LongLink`.

mod long_link;
pub mod outage;
pub mod speed;

use std::error::Error;
use std::path::PathBuf;
use std::time::{Duration, Instant};

use phalanx_client::Client;

use crate::cluster::Node;
use crate::net::PORTS;
use long_link::LongLink;

const NODES: [u64; 3] = [1, 2, 3];
/// The third byte of addresses.
const FIRST: u8 = 1;
const STANDBY: u8 = 2;
const LINK: u8 = 3;
const WITHOUT_STANDBYS: u8 = 4;
const POLL_PAUSE: Duration = Duration::from_millis(100);
/// Longest wait for standbys that catch up, or are promoted.
const WAIT_MAX: Duration = Duration::from_secs(300);
const BODY_BYTES: usize = 256;

/// An error means that the run shows nothing.
pub type Outcome<T = ()> = Result<T, Box<dyn Error + Send + Sync>>;

/// What to run.
pub struct Settings {
    /// The server.
    pub binary: PathBuf,
    /// Gets a directory for each node.
    pub dir: PathBuf,
    /// Of each direction between the regions.
    pub delay: Duration,
    /// Messages a second.
    pub rate: u32,
    /// Of the outage, or of each measurement.
    pub length: Duration,
}

struct Region {
    nodes: Vec<Node>,
    pids: Vec<u32>,
    client: Client,
}

fn address(region: u8, node: u64, port: u16) -> String {
    format!("127.78.{region}.{node}:{port}")
}

fn config(region: u8, node: u64, data_dir: &std::path::Path) -> String {
    let [client, peer, admin] = PORTS.map(|port| address(region, node, port));
    let peers = NODES.map(|id| {
        let [client, peer, _] = PORTS.map(|port| address(region, id, port));
        format!("{{ id = {id}, client = '{client}', peer = '{peer}' }}")
    });
    format!(
        "insecure = true\npeers = [{}]\nnode = {{ id = {node}, data_dir = '{}' }}\n\
         client.listen = '{client}'\n\
         peer.listen = '{peer}'\nadmin.listen = '{admin}'\n\
         wal = {{ segment_bytes = 16777216, budget_bytes = 134217728 }}\nlimits.request_bytes = 1572864\n",
        peers.join(", "),
        data_dir.display(),
    )
}

impl Region {
    fn start(settings: &Settings, region: u8) -> Outcome<Self> {
        let (mut nodes, mut pids) = (Vec::new(), Vec::new());
        for id in NODES {
            let dir = settings.dir.join(format!("region-{region}-node-{id}"));
            let data_dir = dir.join("data");
            if data_dir.exists() {
                return Err(format!("{} holds an earlier run", dir.display()).into());
            }
            let mut node =
                Node::new(id, &dir, &data_dir, &config(region, id, &data_dir), Vec::new(), &settings.binary)?;
            if region == STANDBY {
                let sources = NODES.map(|node| address(LINK, node, PORTS[1]));
                node.set_environment("PHALANX_CLUSTER_STANDBY_OF", sources.join(","));
            }
            pids.push(node.spawn()?);
            nodes.push(node);
        }
        let addresses = NODES.map(|node| format!("http://{}", address(region, node, PORTS[0])));
        Ok(Self {
            nodes,
            pids,
            client: Client::builder().addresses(addresses).request_deadline(WAIT_MAX).build()?,
        })
    }

    /// The lags that this region shows. An unknown one is the longest.
    async fn lags(&self) -> Outcome<[Duration; 3]> {
        let nodes = self.client.admin().standbys().await?.nodes;
        Ok(std::array::from_fn(|at| nodes.get(at).and_then(|node| node.lag).unwrap_or(Duration::MAX)))
    }

    /// Waits until all standbys have what is confirmed by now. Returns how long that took.
    async fn wait_for_standbys(&self) -> Outcome<Duration> {
        let began = Instant::now();
        while began.elapsed() < WAIT_MAX {
            let waited = began.elapsed();
            if self.lags().await?.iter().all(|lag| *lag < waited) {
                return Ok(waited);
            }
            tokio::time::sleep(POLL_PAUSE).await;
        }
        Err("the standbys do not catch up".into())
    }

    /// Kills all nodes at once, and deletes their data.
    async fn destroy(mut self) -> Outcome {
        self.nodes.iter_mut().try_for_each(Node::send_kill)?;
        for node in &mut self.nodes {
            node.kill().await?;
            std::fs::remove_dir_all(node.data_dir())?;
        }
        Ok(())
    }
}

async fn link(settings: &Settings) -> Outcome<LongLink> {
    let routes = NODES.map(|node| (address(LINK, node, PORTS[1]), address(FIRST, node, PORTS[1])));
    Ok(LongLink::open(&routes, settings.delay).await?)
}
