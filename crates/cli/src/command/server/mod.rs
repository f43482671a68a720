//! `phalanx server`: runs a node.

pub mod cert;
pub mod recover;

use std::fs::{File, OpenOptions};
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::Path;
use std::sync::Arc;

use phalanx_server::auth::audit;
use phalanx_server::config::{self, AuditSection, NodeConfig};
use phalanx_server::node::platform::Platform;
use phalanx_server::replica::traces::SpanSink;
use phalanx_server::{Node, RunningNode};
use tokio::io::AsyncReadExt as _;
use tokio::signal::unix::{SignalKind, signal};
use tracing_subscriber::filter::Targets;
use tracing_subscriber::layer::{Layer as _, SubscriberExt as _};
use tracing_subscriber::util::SubscriberInitExt as _;
use tracing_subscriber::{EnvFilter, fmt};

use crate::args::ServerArgs;
use crate::gateway::{self, RunningGateways};
use crate::otlp::OtlpExporter;
use crate::output::{self, Failure, Outcome};

/// Log levels unless `PHALANX_LOG` sets them.
const DEFAULT_LOG: &str = "info,openraft=error,sled=warn,h2=warn,hyper=warn,tower=warn,opentelemetry=warn";

/// Runs `phalanx server`.
pub async fn run(args: ServerArgs) -> Outcome {
    let config = read(&args)?;
    if args.check {
        output::print_line("configuration is valid");
        return Ok(());
    }
    init_logging(&args, &config.audit)?;
    let mut interrupt = signal(SignalKind::interrupt())?;
    let mut terminate = signal(SignalKind::terminate())?;
    let traces = OtlpExporter::start(&config)?;
    let platform =
        Platform::production(&config, Arc::new(fatal)).map_err(|error| Failure::new(error_chain(&error)))?;
    let platform =
        Platform { span_sink: traces.clone().map(|traces| traces as Arc<dyn SpanSink>), ..platform };
    let node = tokio::select! {
        started = Node::start(config.clone(), platform) => started.map_err(|error| Failure::new(error_chain(&error)))?,
        _ = interrupt.recv() => return Ok(()),
        _ = terminate.recv() => return Ok(()),
        () = stdin_closed(args.until_stdin_closes) => return Ok(()),
    };
    let gateways = gateway::node::start(&node, &config.gateway, config.tls.is_enabled()).await?;
    gateways.serve_console_of(&node, &config, args.until_stdin_closes).await?;
    let why = tokio::select! {
        _ = interrupt.recv() => "interrupted",
        _ = terminate.recv() => "terminated",
        () = stdin_closed(args.until_stdin_closes) => "standard input closed",
    };
    tracing::info!(why, "stopping: leaderships are handed over");
    stop(node, gateways, traces).await
}

async fn stop(node: RunningNode, gateways: RunningGateways, traces: Option<Arc<OtlpExporter>>) -> Outcome {
    gateways.stop().await;
    node.shutdown().await;
    if let Some(traces) = traces {
        traces.finish().await;
    }
    tracing::info!("stopped");
    Ok(())
}

fn read(args: &ServerArgs) -> Result<NodeConfig, Failure> {
    let path = args.config.display();
    let text =
        std::fs::read_to_string(&args.config).map_err(|error| Failure::new(format!("{path}: {error}")))?;
    let mut environment: Vec<(String, String)> = std::env::vars().collect();
    if args.insecure {
        environment.push(("PHALANX_INSECURE".to_owned(), "true".to_owned()));
    }
    if let Some(seeds) = &args.join {
        environment.retain(|(name, _)| name != "PHALANX_CLUSTER_JOIN" && name != "PHALANX_CLUSTER__JOIN");
        environment.push(("PHALANX_CLUSTER_JOIN".to_owned(), seeds.clone()));
    }
    config::load(&text, environment).map_err(|error| Failure::new(format!("{path}: {}", error_chain(&error))))
}

/// Sets up logging: the node's log goes to standard error, the audit log to its own file if one is
/// configured.
fn init_logging(args: &ServerArgs, audit: &AuditSection) -> Outcome {
    let filter = std::env::var("PHALANX_LOG").unwrap_or_else(|_| DEFAULT_LOG.to_owned());
    let mut filter = EnvFilter::try_new(&filter)
        .map_err(|error| Failure::usage(format!("PHALANX_LOG={filter}: {error}")))?;
    let file = open_audit(&audit.file)?;
    if file.is_some() {
        let without_audit = format!("{}=off", audit::TARGET).parse();
        filter =
            filter.add_directive(without_audit.map_err(|error| Failure::new(format!("audit: {error}")))?);
    }
    let lines = fmt::layer().with_writer(std::io::stderr);
    let lines = if args.log_json { lines.json().boxed() } else { lines.with_ansi(false).boxed() };
    let audit = file.map(|file| {
        let lines = fmt::layer().json().flatten_event(true).with_target(false).with_level(false);
        let only = Targets::new().with_target(audit::TARGET, tracing::Level::INFO);
        lines.with_writer(Arc::new(file)).with_filter(only)
    });
    tracing_subscriber::registry().with(lines.with_filter(filter)).with(audit).init();
    Ok(())
}

/// Opens the audit log for appending only, so that no entry is ever overwritten.
fn open_audit(path: &Path) -> Result<Option<File>, Failure> {
    if path.as_os_str().is_empty() {
        return Ok(None);
    }
    let opened = OpenOptions::new().create(true).append(true).mode(0o600).open(path);
    opened.map(Some).map_err(|error| Failure::new(format!("audit.file = {:?}: {error}", path.display())))
}

/// Ends the process at once, without a graceful shutdown: data in memory may not be on disk.
fn fatal(why: String) {
    tracing::error!(why, "the node stops at once");
    output::note(&format!("phalanx: {why}"));
    std::process::exit(i32::from(output::EXIT_FAILED));
}

/// Waits until standard input closes; forever unless `watched`.
async fn stdin_closed(watched: bool) {
    if !watched {
        return std::future::pending().await;
    }
    let mut stdin = tokio::io::stdin();
    let mut buffer = [0; 64];
    while stdin.read(&mut buffer).await.is_ok_and(|read| read > 0) {}
}

/// Formats an error with all its causes in one line.
fn error_chain(error: &dyn std::error::Error) -> String {
    let mut text = error.to_string();
    let mut source = error.source();
    while let Some(cause) = source {
        let cause_text = cause.to_string();
        if !text.contains(&cause_text) {
            text.push_str(": ");
            text.push_str(&cause_text);
        }
        source = cause.source();
    }
    text
}
