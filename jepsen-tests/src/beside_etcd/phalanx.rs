//! Phalanx in the comparison. A write is a send of one message.

use std::io;
use std::path::{Path, PathBuf};

use phalanx_client::{Client, QueueSettings};
use phalanx_proto::v1::{Message, SendRequest, SendResponse};
use tonic::transport::Channel;

use super::{Contender, writer};
use crate::cluster::{Cluster, ClusterConfig, START_DEADLINE};
use crate::net::Network;
use crate::run::SHARDS;
use crate::survey;

const QUEUE: &str = "writes";

pub(super) struct Phalanx {
    cluster: Cluster,
    client: Client,
}

impl Phalanx {
    pub(super) fn new(
        binary: &Path,
        dir: &Path,
        data_dirs: Vec<PathBuf>,
        network: Network,
    ) -> io::Result<Self> {
        let config = ClusterConfig {
            binary: binary.to_owned(),
            dir: dir.to_owned(),
            copies: data_dirs.len(),
            data_dirs,
            shards: SHARDS,
            engine: "sled",
            gateways: Vec::new(),
            has_standby: false,
        };
        let cluster = Cluster::prepare(&config, network)?;
        let client = Client::builder().addresses(cluster.addresses()).build().map_err(io::Error::other)?;
        Ok(Self { cluster, client })
    }
}

impl Contender for Phalanx {
    async fn write(channel: Channel) -> Result<(), tonic::Status> {
        let message = Message { body: "value".into(), ..Message::default() };
        let request =
            SendRequest { queue: QUEUE.to_owned(), messages: vec![message], ..SendRequest::default() };
        writer::call::<_, SendResponse>(channel, "/phalanx.v1.Messages/Send", request).await.map(drop)
    }

    fn network(&self) -> &Network {
        self.cluster.network()
    }

    async fn start(&mut self) -> io::Result<()> {
        self.cluster.start_all().await?;
        self.client.admin().create_queue(QUEUE, QueueSettings::default()).await.map_err(io::Error::other)?;
        let addresses = self.cluster.addresses();
        let (replicas, is_level) =
            survey::wait_level(&self.client, &addresses, self.cluster.copies(), START_DEADLINE).await;
        if is_level { Ok(()) } else { Err(io::Error::other(survey::describe(&replicas))) }
    }

    async fn leader(&self) -> Option<u64> {
        self.client.admin().topology(QUEUE).await.ok()?.leader_node
    }

    async fn kill(&mut self, node: u64) -> io::Result<()> {
        self.cluster.node(node).kill().await
    }
}
