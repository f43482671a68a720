//! Chooses ports on 127.0.0.1: consecutive ones, or free ones.
//!
//! Free ports are outside the range that the system uses for outgoing connections. Other nodes try to connect
//! to a port before its node listens, and while that is down. With a port of that range, such a connection
//! could connect to itself, and hold the port as long as it lives.

use std::io::{Error as IoError, ErrorKind};
use std::net::TcpListener;
use std::ops::Range;
use std::sync::atomic::{AtomicU32, Ordering};

use crate::Error;

/// Ports of one node's listeners.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct NodePorts {
    /// For clients.
    pub client: u16,
    /// For other nodes.
    pub peer: u16,
    /// For health checks and metrics.
    pub admin: u16,
}

/// Ports on which the nodes of a cluster listen.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Ports {
    /// Free ports.
    Free,
    /// Client ports from this one upward. Peer ports are 100 above, admin ports 200 above.
    From(u16),
}

/// Lowest port that is chosen.
const FREE_PORT_MIN: u32 = 10_000;
/// Default end of the range: where Linux begins the ports of outgoing connections, unless configured
/// otherwise.
const FREE_PORT_END_DEFAULT: u32 = 32_768;
/// Smallest usable range. If the system leaves fewer ports to listeners, nearly all are used for outgoing
/// connections, and the default range must do.
const FREE_MIN: u32 = 1_000;
const OUTGOING_RANGE: &str = "/proc/sys/net/ipv4/ip_local_port_range";
/// Names the ports to choose from, as `FIRST-LAST`. The port of a node that is down looks free, so programs
/// that run side by side need ranges of their own.
const RANGE_VARIABLE: &str = "FREE_PORT_RANGE";

/// Number of free ports that this process has requested.
static REQUESTED_COUNT: AtomicU32 = AtomicU32::new(0);

/// Finds a free port on 127.0.0.1, and returns a listener that holds it. After that is dropped, only another
/// program that chooses its port can take it.
///
/// # Errors
/// If no port is free, or listening is not allowed.
pub fn hold_free_port() -> Result<TcpListener, IoError> {
    let range = requested_range().unwrap_or_else(range_below_outgoing);
    let count = range.end - range.start;
    for _ in 0..count {
        // Processes start at distant ports, and a process tries every port before it repeats one.
        let place = std::process::id()
            .wrapping_mul(7_919)
            .wrapping_add(REQUESTED_COUNT.fetch_add(1, Ordering::Relaxed));
        let port = (range.start + place % count) as u16;
        match TcpListener::bind(("127.0.0.1", port)) {
            Err(error) if error.kind() == ErrorKind::AddrInUse => {}
            held => return held,
        }
    }
    Err(ErrorKind::AddrInUse.into())
}

fn requested_range() -> Option<Range<u32>> {
    let text = std::env::var(RANGE_VARIABLE).ok()?;
    let (first, last) = text.split_once('-')?;
    let first = u32::from(first.parse::<u16>().ok()?);
    let last = u32::from(last.parse::<u16>().ok()?);
    (first <= last).then_some(first..last + 1)
}

fn range_below_outgoing() -> Range<u32> {
    let outgoing = std::fs::read_to_string(OUTGOING_RANGE).unwrap_or_default();
    let end = outgoing.split_whitespace().next().and_then(|first| first.parse::<u16>().ok()).map(u32::from);
    FREE_PORT_MIN..end.filter(|end| *end >= FREE_PORT_MIN + FREE_MIN).unwrap_or(FREE_PORT_END_DEFAULT)
}

/// Distance from a node's client port to its peer port, and from that to its admin port.
const LISTENER_SPACING: u16 = 100;

impl Ports {
    /// Chooses ports for `nodes` nodes. All are held until the last one is chosen, so that none is chosen
    /// twice.
    ///
    /// # Errors
    /// [`Error::Port`] if a port is taken.
    pub fn choose(self, nodes: usize) -> Result<Vec<NodePorts>, Error> {
        let mut listeners = Vec::new();
        let mut bind = |port: u16| -> Result<u16, Error> {
            let bound = if port == 0 { hold_free_port() } else { TcpListener::bind(("127.0.0.1", port)) };
            let listener = bound.map_err(|source| Error::Port { port, source })?;
            let port = listener.local_addr().map_err(|source| Error::Port { port, source })?.port();
            listeners.push(listener);
            Ok(port)
        };
        let mut ports = Vec::new();
        for index in 0..nodes as u16 {
            let base = match self {
                Self::Free => [0; 3],
                Self::From(first) => [0, LISTENER_SPACING, 2 * LISTENER_SPACING]
                    .map(|above| first.saturating_add(above + index)),
            };
            ports.push(NodePorts { client: bind(base[0])?, peer: bind(base[1])?, admin: bind(base[2])? });
        }
        Ok(ports)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn free_ports_are_all_different() {
        let ports = Ports::Free.choose(5).unwrap();
        let mut all: Vec<u16> = ports.iter().flat_map(|p| [p.client, p.peer, p.admin]).collect();
        all.sort_unstable();
        all.dedup();
        assert_eq!(all.len(), 15);
    }

    #[test]
    fn a_taken_port_is_named() {
        let holder = TcpListener::bind("127.0.0.1:0").unwrap();
        let taken = holder.local_addr().unwrap().port();
        let Err(Error::Port { port, .. }) = Ports::From(taken).choose(1) else {
            panic!("the port was taken")
        };
        assert_eq!(port, taken);
    }
}
