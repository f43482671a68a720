//! Exports message traces to an OpenTelemetry collector over OTLP.

use std::sync::Arc;
use std::time::{Duration, UNIX_EPOCH};

use opentelemetry::trace::{
    Span as _, SpanBuilder, SpanContext, SpanId, SpanKind, TraceContextExt as _, TraceFlags, TraceId,
    TraceState, Tracer as _, TracerProvider as _,
};
use opentelemetry::{Context, KeyValue};
use opentelemetry_otlp::{SpanExporter, WithExportConfig as _, WithTonicConfig as _};
use opentelemetry_sdk::Resource;
use opentelemetry_sdk::resource::{EnvResourceDetector, TelemetryResourceDetector};
use opentelemetry_sdk::trace::{SdkTracer, SdkTracerProvider};
use phalanx_server::config::NodeConfig;
use phalanx_server::replica::traces::{self, SettleResult, Span, SpanSink};
use tonic::transport::ClientTlsConfig;

use crate::Error;

/// Time that the last spans have to reach the collector when the node stops.
const SHUTDOWN_DEADLINE: Duration = Duration::from_secs(2);
/// Standard variable for the collector's address. Phalanx reads `traces.endpoint` instead.
const ENDPOINT_VARIABLE: &str = "OTEL_EXPORTER_OTLP_ENDPOINT";
/// Standard variable for the name of the service.
const NAME_VARIABLE: &str = "OTEL_SERVICE_NAME";

/// Sends spans in batches. Spans that the collector does not accept in time are dropped, and the node's log
/// says so.
pub(crate) struct OtlpExporter {
    provider: SdkTracerProvider,
    tracer: SdkTracer,
}

impl OtlpExporter {
    /// Starts the export to the configured collector, if there is one.
    pub(crate) fn start(config: &NodeConfig) -> Result<Option<Arc<Self>>, Error> {
        let endpoint = config.traces.endpoint.as_str();
        if endpoint.is_empty() {
            // Platforms set this variable for everything that runs on them, mostly for another protocol.
            if std::env::var_os(ENDPOINT_VARIABLE).is_some_and(|endpoint| !endpoint.is_empty()) {
                tracing::info!("no traces: {ENDPOINT_VARIABLE} is set, and traces.endpoint is not");
            }
            return Ok(None);
        }
        let mut exporter = SpanExporter::builder().with_tonic().with_endpoint(endpoint);
        if endpoint.starts_with("https:") {
            // The default trusts no certificate at all.
            exporter = exporter.with_tls_config(ClientTlsConfig::new().with_enabled_roots());
        }
        let exporter = exporter.build();
        let exporter =
            exporter.map_err(|error| Error::of(&format!("traces.endpoint = {endpoint:?}"), error))?;
        let provider = SdkTracerProvider::builder()
            .with_batch_exporter(exporter)
            .with_resource(resource(config))
            .build();
        Ok(Some(Arc::new(Self { tracer: provider.tracer("phalanx"), provider })))
    }

    /// Sends the remaining spans.
    pub(crate) async fn finish(self: Arc<Self>) {
        let sent =
            tokio::task::spawn_blocking(move || self.provider.shutdown_with_timeout(SHUTDOWN_DEADLINE)).await;
        if let Ok(Err(error)) = sent {
            tracing::warn!(%error, "the last traces did not reach their collector");
        }
    }
}

/// Describes the node that sends the spans. OpenTelemetry's own variables take precedence over our values.
fn resource(config: &NodeConfig) -> Resource {
    let instance = KeyValue::new("service.instance.id", config.node.id.to_string());
    let own = Resource::builder_empty().with_service_name("phalanx").with_attribute(instance);
    let resource =
        own.with_detectors(&[Box::new(TelemetryResourceDetector), Box::new(EnvResourceDetector::new())]);
    // By the specification, this variable takes precedence over a `service.name` in
    // `OTEL_RESOURCE_ATTRIBUTES`.
    let name = std::env::var(NAME_VARIABLE).ok().filter(|name| !name.is_empty());
    match name {
        Some(name) => resource.with_service_name(name).build(),
        None => resource.build(),
    }
}

/// Name of the step, and its outcome if it has one.
fn names(kind: traces::SpanKind) -> (&'static str, Option<&'static str>) {
    match kind {
        traces::SpanKind::Commit => ("commit", None),
        traces::SpanKind::Wait => ("wait", None),
        traces::SpanKind::Process(result) => (
            "process",
            Some(match result {
                SettleResult::Acked => "ack",
                SettleResult::Nacked => "nack",
                SettleResult::Rejected => "reject",
                SettleResult::Extended(_) => "extend",
                SettleResult::LeaseOver => "late",
            }),
        ),
    }
}

impl SpanSink for OtlpExporter {
    fn span(&self, span: Span) {
        let Span { parent, kind, queue, sequence, attempt, end_ms, duration: took } = span;
        let sender = SpanContext::new(
            TraceId::from(parent.trace_id),
            SpanId::from(parent.span_id),
            TraceFlags::SAMPLED,
            true,
            TraceState::default(),
        );
        let (name, outcome) = names(kind);
        let end = UNIX_EPOCH + Duration::from_millis(end_ms);
        let title = format!("{name} {queue}");
        // Attribute names are those of OpenTelemetry's messaging conventions, or our own where it has none.
        let mut attributes = vec![
            KeyValue::new("messaging.system", "phalanx"),
            KeyValue::new("messaging.destination.name", queue),
            KeyValue::new("messaging.message.id", sequence.to_string()),
        ];
        if attempt > 0 {
            attributes.push(KeyValue::new("phalanx.attempt", i64::from(attempt)));
        }
        attributes.extend(outcome.map(|outcome| KeyValue::new("phalanx.outcome", outcome)));
        let builder = SpanBuilder::from_name(title)
            .with_kind(SpanKind::Internal)
            .with_start_time(end.checked_sub(took).unwrap_or(UNIX_EPOCH))
            .with_attributes(attributes);
        let parent_context = Context::new().with_remote_span_context(sender);
        self.tracer.build_with_context(builder, &parent_context).end_with_timestamp(end);
    }
}
