//! `phalanx check node`: whether the node on this machine is ready. It is the image's health check, so it
//! needs no configuration, certificate or login.

use std::time::Duration;

use phalanx_formats::escape::escape_line;
use phalanx_server::config::split_address;
use reqwest::redirect::Policy;

use super::check::Finding;
use crate::args::CommonArgs;
use crate::terminal::output::Failure;

const ADMIN_PORT_DEFAULT: u16 = 7620;
const TIMEOUT_DEFAULT_S: u64 = 3;
/// Both spellings set `admin.listen`.
const LISTEN_VARIABLES: [&str; 2] = ["PHALANX_ADMIN_LISTEN", "PHALANX_ADMIN__LISTEN"];

pub(super) async fn check_node(port: Option<u16>, common: &CommonArgs) -> Result<Finding, Failure> {
    let port = port.or_else(configured_port).unwrap_or(ADMIN_PORT_DEFAULT);
    let timeout = Duration::from_secs(common.timeout.unwrap_or(TIMEOUT_DEFAULT_S));
    match tokio::time::timeout(timeout, unready_reason(port)).await {
        Ok(Ok(None)) => Ok(Finding::new("the node is ready".to_owned(), Vec::new())),
        Ok(Ok(Some(reason))) => Err(Failure::new(reason)),
        Ok(Err(_)) => Err(Failure::new(format!("no node has its admin.listen at 127.0.0.1:{port}"))),
        Err(_) => Err(Failure::new(format!("no response from 127.0.0.1:{port} in {} s", timeout.as_secs()))),
    }
}

fn configured_port() -> Option<u16> {
    let address = LISTEN_VARIABLES.iter().find_map(|name| std::env::var(name).ok())?;
    split_address(&address).map(|(_, port)| port)
}

async fn unready_reason(port: u16) -> reqwest::Result<Option<String>> {
    // Fails if a provider was installed before; that one is used then.
    #[expect(deprecated, reason = "the other provider is a large C library: see ADR 0013")]
    let _ = rustls::crypto::ring::default_provider().install_default();
    let client = reqwest::Client::builder()
        .no_proxy()
        .redirect(Policy::none())
        // As in a kubelet's probe: the request stays on this machine, and carries no secret.
        .tls_danger_accept_invalid_certs(true)
        .build()?;
    let ask = |scheme: &str| client.get(format!("{scheme}://127.0.0.1:{port}/readyz")).send();
    // TLS comes first, because a node with TLS would log each request without it.
    let mut response = match ask("https").await {
        Ok(response) => response,
        Err(_) => ask("http").await?,
    };
    let status = response.status();
    if status.is_success() {
        return Ok(None);
    }
    let reason = response.chunk().await?.map(|body| escape_line(String::from_utf8_lossy(&body).trim()));
    Ok(Some(reason.unwrap_or_else(|| status.to_string())))
}
