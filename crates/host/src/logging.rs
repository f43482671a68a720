//! The node's log, and the audit log, which goes to its own file if one is configured.

use std::fs::{File, OpenOptions};
use std::io::{self, Write};
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::Path;
use std::sync::Arc;

use phalanx_formats::escape::escape_as_json;
use phalanx_server::auth::audit;
use phalanx_server::config::AuditSection;
use tracing_subscriber::filter::Targets;
use tracing_subscriber::fmt::writer::{BoxMakeWriter, MakeWriter};
use tracing_subscriber::layer::{Layer as _, SubscriberExt as _};
use tracing_subscriber::util::SubscriberInitExt as _;
use tracing_subscriber::{EnvFilter, fmt};

use crate::Error;

/// Log levels unless `PHALANX_LOG` sets them.
const DEFAULT_LOG: &str = "info,openraft=error,sled=warn,h2=warn,hyper=warn,tower=warn,opentelemetry=warn";

/// Escapes log events, so that client-supplied names cannot forge a log line or inject terminal control
/// sequences. It relies on the subscriber writing each event in one call.
struct Escaping<W>(W);

impl<'a, M: MakeWriter<'a>> MakeWriter<'a> for Escaping<M> {
    type Writer = Escaping<M::Writer>;

    fn make_writer(&'a self) -> Self::Writer {
        Escaping(self.0.make_writer())
    }
}

impl<W: Write> Write for Escaping<W> {
    fn write(&mut self, event: &[u8]) -> io::Result<usize> {
        let line = escape_as_json(event.strip_suffix(b"\n").unwrap_or(event), false) + "\n";
        self.0.write_all(line.as_bytes())?;
        Ok(event.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        self.0.flush()
    }
}

/// Sets up both logs for the whole process. The node's log goes to `writer`.
pub(crate) fn init(writer: BoxMakeWriter, is_json: bool, audit: &AuditSection) -> Result<(), Error> {
    let filter = std::env::var("PHALANX_LOG").unwrap_or_else(|_| DEFAULT_LOG.to_owned());
    let mut filter = EnvFilter::try_new(&filter)
        .map_err(|error| Error::Usage(format!("PHALANX_LOG={filter}: {error}")))?;
    let file = open_audit(&audit.file)?;
    if file.is_some() {
        let without_audit = format!("{}=off", audit::TARGET).parse();
        filter = filter.add_directive(without_audit.map_err(|error| Error::of("audit", error))?);
    }
    let lines = fmt::layer().with_writer(Escaping(writer));
    let lines = if is_json { lines.json().boxed() } else { lines.with_ansi(false).boxed() };
    let audit = file.map(|file| {
        let lines = fmt::layer().json().flatten_event(true).with_target(false).with_level(false);
        let only = Targets::new().with_target(audit::TARGET, tracing::Level::INFO);
        lines.with_writer(Escaping(Arc::new(file))).with_filter(only)
    });
    tracing_subscriber::registry().with(lines.with_filter(filter)).with(audit).init();
    Ok(())
}

/// Opens the audit log for appending only, so that no entry is ever overwritten.
fn open_audit(path: &Path) -> Result<Option<File>, Error> {
    if path.as_os_str().is_empty() {
        return Ok(None);
    }
    let opened = OpenOptions::new().create(true).append(true).mode(0o600).open(path);
    opened.map(Some).map_err(|error| Error::of(&format!("audit.file = {:?}", path.display()), error))
}
