//! Links as proxies on 127.0.0.0/8, where namespaces are not allowed.
//!
//! Each node is known to all others by the address of its proxy. A proxy finds out which node has opened a
//! connection as `ss -p` does: the port leads to the socket, in the kernel's table, and the socket to the
//! process that has it among its open files. A cut link holds its bytes back, in each direction by itself. So
//! nobody gets an error, as in a network that drops packets.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::tcp::{OwnedReadHalf, OwnedWriteHalf};
use tokio::net::{TcpListener, TcpStream};
use tokio::task::JoinSet;

use super::{Gateway, LinkEnd, LinkFaults, PORTS};

/// How often a connection on a cut link checks whether it may go on.
const POLL_INTERVAL: Duration = Duration::from_millis(20);
/// Bytes that are passed on at once.
const PIECE_BYTES: usize = 64 * 1024;

#[derive(Default)]
struct State {
    cut: BTreeSet<(LinkEnd, LinkEnd)>,
    /// The cuts that are never healed.
    permanent: BTreeSet<(LinkEnd, LinkEnd)>,
    bad: BTreeMap<u64, LinkFaults>,
    pids: BTreeMap<u64, u32>,
}

/// The proxies of a cluster.
pub struct Proxies {
    state: Arc<Mutex<State>>,
    _tasks: JoinSet<()>,
}

impl Proxies {
    /// Listens for all nodes.
    ///
    /// # Errors
    /// When an address is taken.
    pub async fn new(nodes: u64) -> io::Result<Self> {
        let state = Arc::new(Mutex::new(State::default()));
        let mut tasks = JoinSet::new();
        for node in 1..=nodes {
            for port in [PORTS[0], PORTS[1]].into_iter().chain(Gateway::ALL.map(|gateway| gateway.port)) {
                let listener = TcpListener::bind((format!("127.77.{node}.1"), port)).await?;
                tasks.spawn(serve(listener, node, port, state.clone()));
            }
        }
        Ok(Self { state, _tasks: tasks })
    }

    pub(super) fn started(&self, node: u64, pid: u32) {
        self.state.lock().pids.insert(node, pid);
    }

    pub(super) fn cut(&self, links: &[(LinkEnd, LinkEnd)]) {
        self.state.lock().cut.extend(links);
    }

    pub(super) fn cut_off(&self, node: u64) {
        let State { cut, permanent, pids, .. } = &mut *self.state.lock();
        let others = pids.keys().filter(|other| **other != node).map(|other| LinkEnd::Node(*other));
        permanent
            .extend(others.flat_map(|other| [(LinkEnd::Node(node), other), (other, LinkEnd::Node(node))]));
        cut.extend(permanent.iter());
    }

    pub(super) fn worsen(&self, node: u64, bad: LinkFaults) {
        self.state.lock().bad.insert(node, bad);
    }

    pub(super) fn heal(&self) {
        let mut state = self.state.lock();
        state.cut = state.permanent.clone();
        state.bad.clear();
    }
}

async fn serve(listener: TcpListener, node: u64, port: u16, state: Arc<Mutex<State>>) {
    let mut links = JoinSet::new();
    loop {
        let Ok((incoming, from)) = listener.accept().await else { continue };
        links.spawn(link(incoming, from, node, port, state.clone()));
        while links.try_join_next().is_some() {}
    }
}

async fn link(incoming: TcpStream, from: SocketAddr, node: u64, port: u16, state: Arc<Mutex<State>>) {
    let pids = state.lock().pids.clone();
    let caller = tokio::task::spawn_blocking(move || owner(from, &pids)).await.ok().flatten();
    let (caller, called) = (caller.map_or(LinkEnd::Clients, LinkEnd::Node), LinkEnd::Node(node));
    wait_until_mended(&state, caller, called).await;
    let Ok(outgoing) = TcpStream::connect((format!("127.77.{node}.2"), port)).await else { return };
    let ((from_caller, to_caller), (from_called, to_called)) = (incoming.into_split(), outgoing.into_split());
    tokio::select! {
        () = pass(from_caller, to_called, (caller, called), &state) => {}
        () = pass(from_called, to_caller, (called, caller), &state) => {}
    }
}

async fn wait_until_mended(state: &Mutex<State>, from: LinkEnd, to: LinkEnd) {
    while state.lock().cut.contains(&(from, to)) {
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

async fn pass(
    mut from: OwnedReadHalf,
    mut to: OwnedWriteHalf,
    link: (LinkEnd, LinkEnd),
    state: &Mutex<State>,
) {
    let mut piece = vec![0; PIECE_BYTES];
    loop {
        let Ok(length) = from.read(&mut piece).await else { return };
        // A cut link also holds back the end of a connection.
        wait_until_mended(state, link.0, link.1).await;
        let bad = [link.0, link.1].into_iter().find_map(|end| match end {
            LinkEnd::Node(node) => state.lock().bad.get(&node).copied(),
            LinkEnd::Clients => None,
        });
        if let Some(bad) = bad.filter(|_| link.0 != LinkEnd::Clients && link.1 != LinkEnd::Clients) {
            // TCP sends a lost packet again, later.
            let lost = rand::random_range(0..100) < bad.loss_percent;
            let late = bad.delay_ms + rand::random_range(0..=bad.jitter_ms) + if lost { 200 } else { 0 };
            tokio::time::sleep(Duration::from_millis(late)).await;
        }
        if length == 0 || to.write_all(&piece[..length]).await.is_err() {
            return;
        }
    }
}

/// The node whose process has the other end of a connection from this address.
fn owner(from: SocketAddr, pids: &BTreeMap<u64, u32>) -> Option<u64> {
    let table = std::fs::read_to_string("/proc/net/tcp").ok()?;
    let port = format!(":{:04X}", from.port());
    let rows = table.lines().map(|line| line.split_whitespace().collect::<Vec<_>>());
    let row = rows.into_iter().find(|row| row.get(1).is_some_and(|local| local.ends_with(&port)))?;
    let socket = format!("socket:[{}]", row.get(9)?);
    let has_it = |pid: u32| {
        let files = std::fs::read_dir(format!("/proc/{pid}/fd")).into_iter().flatten().flatten();
        files.into_iter().any(|file| {
            std::fs::read_link(file.path()).is_ok_and(|target| target.to_string_lossy() == socket)
        })
    };
    pids.iter().find(|(_, pid)| has_it(**pid)).map(|(node, _)| *node)
}
