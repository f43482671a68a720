//! How a node interprets the responses of a Kubernetes API server, which is mocked here.

use phalanx_host::kubernetes::{KubernetesApi, StopCause};
use phalanx_server::config::KubernetesSection;
use tempfile::TempDir;
use tokio::io::{AsyncBufReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::net::TcpListener;

use super::refusal;

struct ApiServer {
    listener: TcpListener,
    client: KubernetesApi,
    _credentials: TempDir,
}

impl ApiServer {
    async fn start() -> std::io::Result<Self> {
        let (listener, credentials) = (TcpListener::bind("127.0.0.1:0").await?, tempfile::tempdir()?);
        std::fs::write(credentials.path().join("token"), "secret\n")?;
        std::fs::write(credentials.path().join("namespace"), "shop")?;
        let section = KubernetesSection {
            api: format!("http://{}/", listener.local_addr()?),
            credentials_dir: credentials.path().to_owned(),
            node_name: "machine-1".to_owned(),
            stateful_set: "queue".to_owned(),
            ..KubernetesSection::default()
        };
        let client = KubernetesApi::new(&section).expect("it has a URL");
        Ok(Self { listener, client, _credentials: credentials })
    }

    async fn answer(&self, path: &str, status: u16, body: &str) {
        let mut stream = BufReader::new(self.listener.accept().await.expect("a client").0);
        let mut head = String::new();
        while stream.read_line(&mut head).await.expect("a request") > "\r\n".len() {}
        assert!(head.starts_with(&format!("GET {path} ")) && head.contains("Bearer secret\r\n"), "{head}");
        let response = format!("HTTP/1.1 {status} -\r\ncontent-length: {}\r\n\r\n{body}", body.len());
        stream.write_all(response.as_bytes()).await.expect("the client waits");
    }
}

#[tokio::test]
async fn a_pod_is_scaled_away_only_if_its_stateful_set_goes_on_without_it() {
    let server = ApiServer::start().await.unwrap();
    let cases = [
        (200, r#"{"spec": {"replicas": 3, "ordinals": {"start": 1}}}"#, Some(StopCause::ScaleDown)),
        (200, r#"{"spec": {"replicas": 4, "ordinals": {"start": 1}}}"#, Some(StopCause::Restart)),
        (200, r#"{"spec": {"replicas": 4}}"#, Some(StopCause::ScaleDown)),
        (200, r#"{"spec": {"replicas": 0}}"#, Some(StopCause::Shutdown)),
        (
            200,
            r#"{"metadata": {"deletionTimestamp": "x"}, "spec": {"replicas": 3}}"#,
            Some(StopCause::Shutdown),
        ),
        (401, "", Some(StopCause::Shutdown)),
        (403, "", Some(StopCause::Shutdown)),
        (404, "", Some(StopCause::Shutdown)),
        (503, "", None),
        (200, "[]", None),
        (200, "<html>", None),
    ];
    for (status, body, expected) in cases {
        let answer = server.answer("/apis/apps/v1/namespaces/shop/statefulsets/queue", status, body);
        assert_eq!(tokio::join!(server.client.stop_cause(4), answer).0.ok(), expected, "{status} {body}");
    }
}

#[tokio::test]
async fn a_machine_without_a_zone_is_told_from_one_that_cannot_be_read() {
    let server = ApiServer::start().await.unwrap();
    let labelled = r#"{"metadata": {"labels": {"topology.kubernetes.io/zone": "b"}}}"#;
    for (status, body, expected) in [(200, labelled, Some("b")), (200, "{}", Some("")), (403, "", None)] {
        let answer = server.answer("/api/v1/nodes/machine-1", status, body);
        assert_eq!(tokio::join!(server.client.zone(), answer).0.ok().as_deref(), expected);
    }
}

#[test]
fn the_token_goes_only_to_a_configured_server_and_not_in_the_clear() {
    assert!(KubernetesApi::new(&KubernetesSection::default()).is_none());
    let plain = [("kubernetes.api", "http://api.invalid:80"), ("kubernetes.credentials_dir", "x")];
    assert_eq!(refusal("", &plain).rule, "kubernetes.api");
    assert_eq!(refusal("", &[("kubernetes.api", "https://api.invalid")]).rule, "kubernetes.api");
    assert_eq!(refusal("", &[("kubernetes.stateful_set", "shop/queue")]).rule, "kubernetes.names");
}
