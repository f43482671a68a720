//! One `redis-server` that syncs each write.

use std::path::{Path, PathBuf};

use phalanx_local_cluster::Ports;
use tokio::process::Command;

use super::peer::{self, Peer};
use super::{ClientOptions, RunPaths, System};
use crate::Error;
use crate::target::Redis;

const NAME: &str = "redis";
const PROGRAM: &str = "redis-server";

/// A single server. Redis has no replicas that confirm a write together.
#[derive(Debug)]
pub struct RedisServer {
    server: Peer,
    data_dir: PathBuf,
    address: String,
    version: String,
}

impl System for RedisServer {
    type Target = Redis;

    async fn start(place: &RunPaths) -> Result<Self, Error> {
        let ports = Ports::Free.choose(1).map_err(|error| Error::failed(NAME, error))?;
        let data_dir = place.dir.join("data");
        peer::make_dir(&data_dir)?;
        let port = ports[0].client.to_string();
        let mut command = Command::new(PROGRAM);
        command.args(["--bind", "127.0.0.1", "--port", &port, "--save", "", "--daemonize", "no"]);
        command.args(["--appendonly", "yes", "--appendfsync", "always", "--dir"]).arg(&data_dir);
        let version = peer::version(NAME, Path::new(PROGRAM), "--version").await?;
        let mut server = Peer::spawn(NAME, command, place.dir.join("log"), place)?;
        let address = format!("redis://127.0.0.1:{port}/");
        server.wait_ready(|| Redis::connect(&address)).await?;
        Ok(Self { server, data_dir, address, version })
    }

    fn version(&self) -> &str {
        &self.version
    }

    fn pids(&self) -> Vec<Option<u32>> {
        vec![self.server.pid()]
    }

    fn data_dirs(&self) -> Vec<PathBuf> {
        vec![self.data_dir.clone()]
    }

    async fn connect(&self, _options: ClientOptions) -> Result<Redis, Error> {
        Ok(Redis::connect(&self.address).await?)
    }

    async fn leader(&self, _target: &Redis, _queue: &str) -> Result<Option<usize>, Error> {
        Ok(None)
    }

    async fn kill(&mut self, _node: usize) -> Result<(), Error> {
        self.server.kill().await
    }

    async fn stop(mut self) -> Result<(), Error> {
        self.server.kill().await
    }
}
