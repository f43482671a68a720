//! Chooses the ports of a local cluster: consecutive ones, or free ones.
//!
//! Free ports are chosen outside the ephemeral range. Other nodes try to connect to a port before its node
//! listens, and while it is down. With an ephemeral port, such a connection could connect to itself, and hold
//! the port for as long as it lives.
//!
//! A TCP port also looks free at those times. So a cluster holds the UDP port of the same number as a lock
//! against other clusters. The system releases it however the process exits.

use std::io::{Error as IoError, ErrorKind};
use std::net::{IpAddr, Ipv4Addr, TcpListener, UdpSocket};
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

/// Ports that no other local cluster chooses until this is dropped.
#[derive(Debug, Default)]
pub struct PortReservation {
    ports: Vec<NodePorts>,
    locks: Vec<UdpSocket>,
}

struct HeldPort {
    /// Dropped first: the port is free when the lock is.
    listener: TcpListener,
    lock: UdpSocket,
}

pub(crate) const LOOPBACK: IpAddr = IpAddr::V4(Ipv4Addr::LOCALHOST);
/// Lowest port that is chosen.
const FREE_PORT_MIN: u32 = 10_000;
/// Default end of the range: where Linux begins the ports of outgoing connections, unless configured
/// otherwise.
const FREE_PORT_END_DEFAULT: u32 = 32_768;
/// Smallest usable range. If the system leaves fewer ports to listeners, nearly all are used for outgoing
/// connections, and the default range must do.
const FREE_MIN: u32 = 1_000;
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
    hold_any(LOOPBACK).map(|held| held.listener)
}

fn hold(ip: IpAddr, port: u16) -> Result<HeldPort, IoError> {
    // The lock comes first: even a short probe could make the owner's node fail to listen.
    let lock = UdpSocket::bind((LOOPBACK, port))?;
    Ok(HeldPort { listener: TcpListener::bind((ip, port))?, lock })
}

fn hold_any(ip: IpAddr) -> Result<HeldPort, IoError> {
    let range = requested_range().unwrap_or_else(range_below_outgoing);
    let count = range.end - range.start;
    for _ in 0..count {
        // Processes start at distant ports, and a process tries every port before it repeats one.
        let place = std::process::id()
            .wrapping_mul(7_919)
            .wrapping_add(REQUESTED_COUNT.fetch_add(1, Ordering::Relaxed));
        let port = (range.start + place % count) as u16;
        match hold(ip, port) {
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
    let end = phalanx_os::system().first_outgoing_port().map(u32::from);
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
        Ok(self.reserve(nodes, LOOPBACK, &[])?.ports)
    }

    /// Reserves ports for `nodes` nodes that serve clients on `client_ip`. Nodes that have run before keep
    /// their `peer_ports`.
    ///
    /// # Errors
    /// [`Error::Port`] if a port is taken, [`Error::Interface`] if the address is not this machine's.
    pub fn reserve(
        self,
        nodes: usize,
        client_ip: IpAddr,
        peer_ports: &[u16],
    ) -> Result<PortReservation, Error> {
        let mut reservation = PortReservation::default();
        for port in peer_ports {
            reservation.take(LOOPBACK, *port)?;
        }
        for index in 0..nodes {
            let wanted = |above: u16| match self {
                Self::Free => 0,
                Self::From(first) => first.saturating_add(above + index as u16),
            };
            let client = reservation.take(client_ip, wanted(0))?;
            let peer = match peer_ports.get(index) {
                Some(kept) => *kept,
                None => reservation.take(LOOPBACK, wanted(LISTENER_SPACING))?,
            };
            let admin = reservation.take(LOOPBACK, wanted(2 * LISTENER_SPACING))?;
            reservation.ports.push(NodePorts { client, peer, admin });
        }
        Ok(reservation)
    }
}

impl PortReservation {
    /// The ports, in the order of the nodes.
    #[must_use]
    pub fn ports(&self) -> &[NodePorts] {
        &self.ports
    }

    /// Port 0 stands for any free one.
    fn take(&mut self, ip: IpAddr, port: u16) -> Result<u16, Error> {
        let failed = |source: IoError| match source.kind() {
            ErrorKind::AddrNotAvailable => Error::Interface { ip, source },
            _ => Error::Port { port, source },
        };
        let held = if port == 0 { hold_any(ip) } else { hold(ip, port) }.map_err(failed)?;
        self.locks.push(held.lock);
        Ok(held.listener.local_addr().map_err(failed)?.port())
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
    fn a_reserved_port_is_free_for_its_node_and_taken_for_other_clusters() {
        let reservation = Ports::Free.reserve(1, LOOPBACK, &[]).unwrap();
        let reserved = reservation.ports()[0].client;
        assert!(matches!(Ports::From(reserved).choose(1), Err(Error::Port { port, .. }) if port == reserved));
        TcpListener::bind((LOOPBACK, reserved)).unwrap();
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
