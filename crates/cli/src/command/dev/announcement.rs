//! Says that the cluster is ready, and where: to people on standard error, to programs on standard output.

use std::collections::BTreeMap;
use std::fs::File;
use std::io;

use phalanx_host::dev::{DevGateways, DevPort};
use phalanx_local_cluster::{DataDir, Node};
use serde::{Serialize, Serializer};

use super::layout::{DEFAULT_PORT, Layout};
use crate::args::{DevArgs, OutputFormat, Preset};
use crate::terminal::output::{Failure, Outcome, explain_write_error, note, write_stdout};

/// All addresses, as `--output json` shows them.
#[derive(Serialize)]
pub struct Announcement {
    pid: u32,
    data: String,
    servers: Vec<String>,
    console: String,
    #[serde(serialize_with = "addresses_by_name")]
    gateways: Vec<DevPort>,
    nodes: Vec<NodeJson>,
    environment: BTreeMap<&'static str, String>,
}

#[derive(Serialize)]
struct NodeJson {
    id: u64,
    address: String,
    admin: String,
    pid: u32,
    log: String,
}

impl Announcement {
    /// What is known before the nodes start.
    pub fn new(data: &DataDir, layout: &Layout, gateways: &DevGateways) -> Self {
        let mut environment = gateways.environment.clone();
        environment.insert("PHALANX_SERVERS", layout.servers.join(","));
        Self {
            pid: std::process::id(),
            data: data.path().display().to_string(),
            servers: layout.servers.clone(),
            console: String::new(),
            gateways: gateways.ports.clone(),
            nodes: Vec::new(),
            environment,
        }
    }

    /// The address of node 1.
    pub fn first_server(&self) -> String {
        self.servers.first().cloned().unwrap_or_default()
    }

    /// The variables with which clients find the cluster.
    pub fn environment(&self) -> &BTreeMap<&'static str, String> {
        &self.environment
    }

    /// Adds what is known afterwards.
    pub fn complete(&mut self, console_address: &str, nodes: &[Node]) {
        self.console = format!("http://{console_address}/");
        for (node, address) in nodes.iter().zip(&self.servers) {
            self.nodes.push(NodeJson {
                id: node.id(),
                address: address.clone(),
                admin: format!("127.0.0.1:{}", node.ports().admin),
                pid: node.pid().unwrap_or(self.pid),
                log: node.log_path().display().to_string(),
            });
        }
    }

    /// Prints it. Fails if a program has asked for it and is gone.
    pub fn print(&self, args: &DevArgs, output: OutputFormat) -> Outcome {
        for DevPort { title, address, taken_port, .. } in &self.gateways {
            if let Some(port) = taken_port {
                note(&format!("port {port} is taken by another program, so {title} is at {address}"));
            }
        }
        for NodeJson { id, address, pid, log, .. } in &self.nodes {
            note(&format!("node {id}  http://{address}  pid {pid}  log {log}"));
        }
        if args.preset == Some(Preset::IbmMq) {
            note("IBM MQ: QM1 has DEV.QUEUE.1 to 3. Log in as app or admin, with any password.");
        }
        let text = if output == OutputFormat::Json {
            serde_json::to_string(self).map_err(io::Error::from)? + "\n"
        } else if args.env {
            self.environment.iter().map(|(name, value)| format!("export {name}={}\n", quote(value))).collect()
        } else {
            self.introduce(args.data.is_some());
            return Ok(());
        };
        write_stdout(text.as_bytes()).map_err(|error| Failure::new(explain_write_error(&error)))?;
        // The reader sees the end of the file, so `$(phalanx dev --env &)` returns.
        rustix::stdio::dup2_stdout(File::options().write(true).open("/dev/null")?)
            .map_err(io::Error::from)?;
        note("ready");
        Ok(())
    }

    fn introduce(&self, is_kept: bool) {
        let fate = if is_kept { "kept" } else { "removed at the end; --data DIR keeps it" };
        let mut text = format!("data in {} ({fate})\n\nready. In another terminal:\n\n", self.data);
        if self.first_server() != format!("127.0.0.1:{DEFAULT_PORT}") {
            let urls: Vec<_> = self.servers.iter().map(|server| format!("http://{server}")).collect();
            text += &format!("  export PHALANX_SERVERS={}\n", quote(&urls.join(",")));
        }
        text += "  phalanx queue create orders\n  phalanx send orders 'hello'\n  \
                 phalanx consume orders --follow\n  phalanx queue info orders\n  phalanx cluster status\n\n";
        text += &format!("The console is at {}\n\n", self.console);
        if !self.gateways.is_empty() {
            text += "Programs for other systems work, too (--env prints all their variables):\n\n";
            text.extend(self.gateways.iter().map(|port| format!("  {:<15} {}\n", port.title, port.hint)));
            text += "\n";
        }
        if self.nodes.len() > 1 {
            text += "Kill a node (kill -9 PID) and see that nothing is lost. ";
        }
        note(&format!("{text}Ctrl-C stops the cluster."));
    }
}

fn addresses_by_name<S: Serializer>(ports: &[DevPort], serializer: S) -> Result<S::Ok, S::Error> {
    serializer.collect_map(ports.iter().map(|port| (&port.name, &port.address)))
}

/// A word of the shell. Plain values stay bare, for readers that know no quotes.
fn quote(value: &str) -> String {
    if value.chars().all(|letter| letter.is_ascii_alphanumeric() || "-_.,:/@%".contains(letter)) {
        return value.to_owned();
    }
    format!("'{}'", value.replace('\'', r"'\''"))
}
