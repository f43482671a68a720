//! Local clusters of real `phalanx server` processes: for `phalanx dev`, `phalanx demo`, and tests that need
//! real processes, real disks and real kills.
//!
//! Invariant: it ends only processes that it started, and no node outlives the program that started it. Each
//! child has a pipe from its parent as standard input, and stops when that closes. This crate does not know
//! what queues are.
#![deny(missing_docs)]

mod cluster;
mod data_dir;
mod node;
mod ports;
mod ready;
pub mod signer;
mod small_disk;

pub use cluster::{ClusterOptions, LocalCluster, START_DEADLINE};
pub use data_dir::DataDir;
pub use node::Node;
pub use ports::{NodePorts, PortReservation, Ports, hold_free_port};
pub use small_disk::SmallDisk;

use std::path::PathBuf;

/// Errors of a local cluster.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// A file or directory of a node cannot be written.
    #[error("{path}: {source}")]
    File {
        /// Path of the file or directory.
        path: PathBuf,
        /// The cause.
        source: std::io::Error,
    },
    /// The process cannot be started.
    #[error("cannot start {binary}: {source}")]
    Spawn {
        /// Path of the `phalanx` binary.
        binary: PathBuf,
        /// The cause.
        source: std::io::Error,
    },
    /// No port is free, or a requested port is taken.
    #[error("port {port}: {source}; is another cluster running? Choose other ports")]
    Port {
        /// The port; 0 if any free port was requested.
        port: u16,
        /// The cause.
        source: std::io::Error,
    },
    /// The machine has no such interface.
    #[error("cannot listen on {ip}: {source}")]
    Interface {
        /// Its address.
        ip: std::net::IpAddr,
        /// The cause.
        source: std::io::Error,
    },
    /// The node's process exited unexpectedly.
    #[error("node {node} ended ({status}); its log is {log}, and ends with: {last_line}")]
    Exited {
        /// Number of the node.
        node: u64,
        /// Exit status or signal.
        status: String,
        /// The node's log file.
        log: PathBuf,
        /// Last line of the log.
        last_line: String,
    },
    /// The node was not ready in time.
    #[error("node {node} is not ready after {seconds} s: {state}; its log is {log}")]
    NotReady {
        /// Number of the node.
        node: u64,
        /// Time that was waited, seconds.
        seconds: u64,
        /// The node's last response to the readiness check.
        state: String,
        /// The node's log file.
        log: PathBuf,
    },
}
