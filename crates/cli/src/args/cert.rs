//! Arguments of `phalanx cert ...`.

use std::path::PathBuf;

use clap::{Args, Subcommand};

/// Arguments of `phalanx cert`.
#[derive(Debug, Args)]
pub struct CertArgs {
    /// Directory for the certificate files. Keep `ca.key` where neither nodes nor users can read it.
    #[arg(long, global = true, default_value = "certificates", value_name = "DIR")]
    pub dir: PathBuf,
    /// Validity in days [default: 3650 for a CA or a revocation list, 365 for others].
    #[arg(long, global = true, value_parser = clap::value_parser!(u16).range(1..=7300))]
    pub days: Option<u16>,
    /// The kind of certificate.
    #[command(subcommand)]
    pub command: CertCommand,
}

/// The kind of certificate.
#[derive(Debug, Subcommand)]
pub enum CertCommand {
    /// Create a CA, which signs the other certificates: `ca.pem` and `ca.key`.
    Ca,
    /// Create a node certificate: `NAME.pem` and `NAME.key`. Existing files are replaced, and a running node
    /// reloads them.
    Node {
        /// Base name of the files.
        name: String,
        /// Host names and IP addresses under which clients reach the node, comma-separated. `localhost` and
        /// the loopback addresses are always included.
        #[arg(long, value_delimiter = ',', value_name = "HOST")]
        hosts: Vec<String>,
    },
    /// Create a client certificate for a user or program: `NAME.pem` and `NAME.key`.
    Client {
        /// Name of the user or program.
        name: String,
    },
    /// Add certificates to the revocation list `crl.pem`, which nodes read as `tls.crl`. Without arguments,
    /// create or renew the list.
    Revoke {
        /// The name of a certificate in the directory, or the path of its file.
        #[arg(value_name = "CERTIFICATE")]
        certificates: Vec<String>,
    },
}
