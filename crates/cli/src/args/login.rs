//! Options of `phalanx login`.

use std::path::PathBuf;

use clap::Args;

/// Options of `phalanx login`. The context remembers the first five.
#[derive(Debug, Args)]
pub struct LoginArgs {
    /// The OpenID Connect issuer that the cluster trusts. Needed only the first time.
    #[arg(long, value_name = "URL")]
    pub issuer: Option<String>,
    /// The command line's client at the issuer, a public one. Needed only the first time.
    #[arg(long, value_name = "ID")]
    pub client_id: Option<String>,
    /// Scopes to ask for, comma-separated [default: those for a name, groups and a refresh token].
    #[arg(long = "scope", value_name = "SCOPE", value_delimiter = ',')]
    pub scopes: Option<Vec<String>>,
    /// The CA that has signed the issuer's certificate, if this machine does not trust it: a PEM file.
    #[arg(long, value_name = "FILE")]
    pub issuer_ca: Option<PathBuf>,
    /// The browser comes back to this port of localhost [default: any free one].
    #[arg(long, conflicts_with = "no_browser")]
    pub port: Option<u16>,
    /// Print a code to enter in a browser on any other machine.
    #[arg(long, visible_alias = "device")]
    pub no_browser: bool,
    /// Only keep the token fresh while this process is the parent. `phalanx migrate` uses it.
    #[arg(long, hide = true, value_name = "PID")]
    pub refresh_for: Option<u32>,
}
