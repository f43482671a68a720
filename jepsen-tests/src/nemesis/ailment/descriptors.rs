//! Idle connections, more than a node may have open files.

use std::io::{self, ErrorKind};
use std::time::{Duration, Instant};

use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use tokio::net::TcpStream;

use crate::check::self_healing::Cure;
use crate::nemesis::Nemesis;
use crate::net::PORTS;

/// The soft and hard limit of open files of every node, in a run with this fault.
pub const DESCRIPTORS_MAX: usize = 1_024;
/// Descriptors that a node must have left at all times. It may survive without any, but writes no checkpoint.
const HEADROOM_MIN: usize = 16;
/// Connections to each port that are kept open.
const CONNECTIONS: usize = DESCRIPTORS_MAX + 100;
/// Connections to each port that are opened at a time: fewer than a listener's backlog.
const STEP_CONNECTIONS: usize = 64;
/// Deadline of one step, and the pause after it.
const STEP_TIME: Duration = Duration::from_millis(100);
/// How long the connections are kept: many checkpoints, and new files of the log and the value log.
const HOLD_TIME: Duration = Duration::from_secs(20);

impl Nemesis {
    /// Holds connections to the node's ports for clients and for health checks, and sends nothing. Those that
    /// the node closes are opened again. The checker `no-panic` says whether it survived.
    pub(super) async fn use_up_descriptors(&mut self, victim: u64) -> io::Result<()> {
        let hard_limit = getrlimit(Resource::Nofile).maximum;
        setrlimit(Resource::Nofile, Rlimit { current: hard_limit, maximum: hard_limit })?;
        let host = self.cluster.network().listen_host(victim);
        let [client, _, admin] = PORTS;
        let hold = |port| hold_connections(format!("{host}:{port}"));
        let begin = Instant::now();
        let node = self.cluster.node(victim);
        let count_files = async {
            let mut most = 0;
            while begin.elapsed() < HOLD_TIME {
                most = most.max(node.open_descriptors());
                tokio::time::sleep(STEP_TIME).await;
            }
            most
        };
        let (opened, _, most) = tokio::join!(hold(client), hold(admin), count_files);
        if most + HEADROOM_MIN > DESCRIPTORS_MAX {
            let why = format!("{most} of {DESCRIPTORS_MAX} descriptors were in use");
            self.note_cure(Cure::Headroom, victim, begin, Some(why));
        } else if opened < DESCRIPTORS_MAX {
            self.note_untested(Cure::Headroom, &format!("only {opened} connections could be opened"));
        } else {
            self.note_cure(Cure::Headroom, victim, begin, None);
        }
        Ok(())
    }
}

/// Returns how many connections it has opened.
async fn hold_connections(address: String) -> usize {
    let begin = Instant::now();
    let mut open: Vec<TcpStream> = Vec::new();
    let mut opened = 0;
    while begin.elapsed() < HOLD_TIME {
        open.retain(is_open);
        let connect = |_| tokio::time::timeout(STEP_TIME, TcpStream::connect(&address));
        let missing = 0..STEP_CONNECTIONS.min(CONNECTIONS - open.len());
        for stream in futures::future::join_all(missing.map(connect)).await.into_iter().flatten().flatten() {
            open.push(stream);
            opened += 1;
        }
        tokio::time::sleep(STEP_TIME).await;
    }
    opened
}

/// Discards what the node has sent, such as its HTTP/2 settings.
fn is_open(stream: &TcpStream) -> bool {
    match stream.try_read(&mut [0; 256]) {
        Ok(bytes) => bytes > 0,
        Err(error) => error.kind() == ErrorKind::WouldBlock,
    }
}
