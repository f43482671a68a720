//! The spans that a trace collector receives for a message: from its commit to its acknowledgement, below the
//! sender's span.

use std::fs::Permissions;
use std::os::unix::fs::PermissionsExt as _;
use std::sync::Arc;
use std::time::Duration;

use opentelemetry_proto::tonic::collector::trace::v1::trace_service_server::{
    TraceService, TraceServiceServer,
};
use opentelemetry_proto::tonic::collector::trace::v1::{
    ExportTraceServiceRequest, ExportTraceServiceResponse,
};
use opentelemetry_proto::tonic::common::v1::KeyValue;
use opentelemetry_proto::tonic::common::v1::any_value::Value;
use opentelemetry_proto::tonic::trace::v1::Span;
use parking_lot::Mutex;
use phalanx_client::{Client, Message, QueueSettings};
use phalanx_local_cluster::{ClusterOptions, LocalCluster};
use tokio_stream::wrappers::TcpListenerStream;
use tonic::{Request, Response, Status};

const DEADLINE: Duration = Duration::from_secs(60);
const TRACE: u128 = 0x4bf9_2f35_77b3_4da6_a3ce_929d_0e0e_4736;
const PARENT: u64 = 0x00f0_67aa_0ba9_02b7;

/// A collector that keeps all spans, and the resource attributes of their senders.
#[derive(Clone, Default)]
struct Collector(Arc<Mutex<(Vec<Span>, Vec<KeyValue>)>>);

impl Collector {
    /// Serves on a free port. Returns the configuration for nodes that export to it.
    async fn serve(&self) -> String {
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.expect("a free port");
        let address = listener.local_addr().expect("it is bound");
        let service = TraceServiceServer::new(self.clone());
        let server = tonic::transport::Server::builder().add_service(service);
        tokio::spawn(server.serve_with_incoming(TcpListenerStream::new(listener)));
        format!("[traces]\nendpoint = \"http://{address}\"\n")
    }
}

#[tonic::async_trait]
impl TraceService for Collector {
    async fn export(
        &self,
        request: Request<ExportTraceServiceRequest>,
    ) -> Result<Response<ExportTraceServiceResponse>, Status> {
        let mut heard = self.0.lock();
        for one in request.into_inner().resource_spans {
            heard.0.extend(one.scope_spans.into_iter().flat_map(|one| one.spans));
            heard.1.extend(one.resource.into_iter().flat_map(|resource| resource.attributes));
        }
        Ok(Response::new(ExportTraceServiceResponse::default()))
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_collector_hears_of_a_sampled_message_from_its_commit_to_its_acknowledgement() {
    let collector = Collector::default();
    let dir = tempfile::tempdir().expect("a directory");
    let mut options = ClusterOptions::new(env!("CARGO_BIN_EXE_phalanx"), dir.path());
    options.config = collector.serve().await;
    let mut cluster = LocalCluster::start(&options).await.expect("free nodes become a cluster");
    let client = Client::connect(cluster.addresses()).await.expect("the cluster is there");
    client.admin().create_queue("orders", QueueSettings::default()).await.expect("a new queue");

    let traced =
        |flags: &str| Message::from("m").traceparent(format!("00-{TRACE:032x}-{PARENT:016x}-{flags}"));
    client.send("orders", [traced("00"), traced("01")]).await.expect("it is confirmed");
    for one in client.receiver("orders").receive(2, DEADLINE).await.expect("they are there") {
        one.ack().await.expect("it is in hand");
    }
    // The nodes export the remaining spans when they stop.
    cluster.stop().await.expect("they stop");
    let spans = collector.0.lock().0.clone();
    let mut names: Vec<&str> = spans.iter().map(|span| span.name.as_str()).collect();
    names.sort_unstable();
    assert_eq!(names, ["commit orders", "process orders", "wait orders"], "of the sampled one alone");
    for span in &spans {
        assert_eq!(span.trace_id, TRACE.to_be_bytes());
        assert_eq!(span.parent_span_id, PARENT.to_be_bytes());
        assert!(span.end_time_unix_nano >= span.start_time_unix_nano && span.start_time_unix_nano > 0);
        let has = |key: &str| span.attributes.iter().any(|one| one.key == key);
        assert!(has("messaging.destination.name") && has("messaging.message.id"));
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_variables_of_opentelemetry_say_who_sends() {
    let (collector, dir) = (Collector::default(), tempfile::tempdir().expect("a directory"));
    // The variables are set in a script for the node, because all tests share the variables of this process.
    let binary = dir.path().join("phalanx");
    let script = format!(
        "#!/bin/sh\n\
         export OTEL_SERVICE_NAME=orders OTEL_RESOURCE_ATTRIBUTES=service.name=other,team=shop\n\
         exec {} \"$@\"\n",
        env!("CARGO_BIN_EXE_phalanx")
    );
    std::fs::write(&binary, script).expect("it can be written");
    std::fs::set_permissions(&binary, Permissions::from_mode(0o755)).expect("it is ours");
    let mut options = ClusterOptions::new(binary, dir.path());
    options.nodes = 1;
    options.config = collector.serve().await;
    let mut cluster = LocalCluster::start(&options).await.expect("a free node becomes a cluster");
    let client = Client::connect(cluster.addresses()).await.expect("the cluster is there");
    client.admin().create_queue("orders", QueueSettings::default()).await.expect("a new queue");
    let traced = Message::from("m").traceparent(format!("00-{TRACE:032x}-{PARENT:016x}-01"));
    client.send("orders", [traced]).await.expect("it is confirmed");
    cluster.stop().await.expect("it stops");
    let said = collector.0.lock().1.clone();
    let said = |key: &str| {
        let value = said.iter().find(|one| one.key == key)?.value.clone()?.value;
        if let Some(Value::StringValue(text)) = value { Some(text) } else { None }
    };
    assert_eq!(said("service.name").as_deref(), Some("orders"), "this variable counts most");
    assert_eq!(said("team").as_deref(), Some("shop"));
    assert_eq!(said("service.instance.id").as_deref(), Some("1"), "what they do not say is as ever");
}
