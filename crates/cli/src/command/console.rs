//! `phalanx console`: serves the web console on loopback, with the identity of the command line.

use std::net::SocketAddr;

use phalanx_console::{ConsoleOptions, SignIn};
use phalanx_host::console::bind_default;
use phalanx_host::{Binder, Services};
use phalanx_server::auth::access::weak_password_warning;
use serde_json::json;
use tokio::signal::unix::{SignalKind, signal};

use crate::args::{CommonArgs, ConsoleArgs, OutputFormat};
use crate::command::connect;
use crate::context::ClusterConnection;
use crate::terminal::output::{self, Failure, Outcome, note};

/// Runs `phalanx console`.
pub async fn run(args: ConsoleArgs, common: &CommonArgs) -> Outcome {
    let mut interrupt = signal(SignalKind::interrupt())?;
    let mut terminate = signal(SignalKind::terminate())?;
    let binder = Binder::of_process()?;
    let bound = match &args.listen {
        Some(address) => {
            let bound = binder.bind(loopback(address)?).await;
            bound.map_err(|error| Failure::new(format!("--listen {address}: {error}")))?
        }
        None => bind_default(&binder).await?,
    };
    let destination = ClusterConnection::of(common)?;
    let client = connect(common).await?;
    let mut options = ConsoleOptions::default();
    options.password_rating = Some(weak_password_warning);
    options.context = destination.context.unwrap_or_default();
    let first_server = destination.servers.first().filter(|_| options.context.is_empty());
    options.cluster_name = args.name.or(first_server.cloned()).unwrap_or_else(|| options.context.clone());
    options.server = first_server.cloned().unwrap_or_default();
    // The consoles on one machine share their cookies, and differ only in their ports.
    options.instance = bound.address.rsplit(':').next().unwrap_or_default().to_owned();
    let address = bound.address.clone();
    let is_json = common.output == OutputFormat::Json;
    let announce = move |key: &str| {
        let url = format!("http://{address}/sign-in?key={key}");
        output::print_line(&if is_json { json!({ "url": url }).to_string() } else { url });
    };
    note(
        "Open this address. It works once, and then the next one is printed. Ctrl-C stops the console \
         and its jobs.",
    );
    let running = Services::default();
    running.serve_console(options, SignIn::OneTimeKey(client, Box::new(announce)), bound);
    tokio::select! {
        _ = interrupt.recv() => {}
        _ = terminate.recv() => {}
    }
    running.stop().await;
    Ok(())
}

/// Reads `PORT`, `:PORT` or `HOST:PORT`. The console has no TLS here, so its key must not leave the machine.
fn loopback(text: &str) -> Result<SocketAddr, Failure> {
    let text = text.trim();
    let port = text.to_lowercase().trim_start_matches("localhost").trim_start_matches(':').parse();
    let address = port.map(|port| SocketAddr::from(([127, 0, 0, 1], port))).or_else(|_| text.parse());
    address.ok().filter(|address| address.ip().is_loopback()).ok_or_else(|| {
        Failure::usage(format!(
            "--listen {text}: expected a port, or an address on loopback such as 127.0.0.1:7720. For people \
             on other machines, let the nodes serve the console: `console.listen`"
        ))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_addresses_on_loopback_are_taken() {
        for text in ["7720", ":7720", " LocalHost:7720", "127.0.0.1:7720", "[::1]:7720"] {
            assert_eq!(loopback(text).ok().map(|address| address.port()), Some(7720), "{text}");
        }
        for text in ["0.0.0.0:7720", "[::]:7720", "example.org:7720", ""] {
            assert!(loopback(text).is_err(), "{text}");
        }
    }
}
