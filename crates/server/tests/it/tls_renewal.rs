//! The gateways' own certificate and the revocation lists, which change while listeners are open.

use std::fs;
use std::io;
use std::sync::Arc;

use futures::StreamExt as _;
use phalanx_client::QueueSettings;
use phalanx_proto::v1::StatusRequest;
use phalanx_proto::v1::cluster_client::ClusterClient;
use phalanx_raft::{ConnectionPurpose, Dialer as _};
use phalanx_server::config::TlsSection;
use phalanx_server::net::tcp::TcpListen;
use phalanx_server::net::tls::{ListenerKind, NODE_NAME, Tls, TlsDialer};
use phalanx_server::net::transport::Listen as _;
use rcgen::{CertificateRevocationListParams, KeyIdMethod, RevokedCertParams, SerialNumber, date_time_ymd};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tokio::time::timeout;
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;
use tokio_rustls::rustls::crypto::ring;
use tokio_rustls::rustls::pki_types::pem::PemObject as _;
use tokio_rustls::rustls::pki_types::{CertificateDer, PrivateKeyDer};
use tokio_rustls::rustls::{ClientConfig, RootCertStore};
use tonic::transport::Identity;

use crate::support::{SOON, TestCluster, eventually};
use crate::tls::{Ca, connect};

const GATEWAYS: [ListenerKind; 3] =
    [ListenerKind::Gateway, ListenerKind::GatewayWithCertificates, ListenerKind::GrpcGateway];

fn der(pem: &str) -> CertificateDer<'static> {
    CertificateDer::from_pem_slice(pem.as_bytes()).unwrap()
}

/// A list that is long past its next update.
fn list(ca: &Ca, certificates: &[&str]) -> String {
    let entry = |pem: &&str| {
        let certificate = der(pem);
        let (_, parsed) = x509_parser::parse_x509_certificate(&certificate).unwrap();
        RevokedCertParams {
            serial_number: SerialNumber::from_slice(parsed.raw_serial()),
            revocation_time: date_time_ymd(2020, 1, 1),
            reason_code: None,
            invalidity_date: None,
        }
    };
    let params = CertificateRevocationListParams {
        this_update: date_time_ymd(2020, 1, 1),
        next_update: date_time_ymd(2021, 1, 1),
        crl_number: (certificates.len() as u64 + 1).into(),
        issuing_distribution_point: None,
        revoked_certs: certificates.iter().map(entry).collect(),
        key_identifier_method: KeyIdMethod::Sha256,
    };
    params.signed_by(&ca.issuer).unwrap().pem().unwrap()
}

/// Opens a listener that returns what it reads.
async fn listen(tls: &Arc<Tls>, kind: ListenerKind) -> String {
    let bound = Arc::clone(tls).guard(TcpListen.listen("127.0.0.1:0").await.unwrap(), kind, Arc::default());
    let mut incoming = bound.incoming;
    tokio::spawn(async move {
        while let Some(Ok(connection)) = incoming.next().await {
            let (mut from, mut to) = tokio::io::split(connection);
            tokio::spawn(async move { tokio::io::copy(&mut from, &mut to).await });
        }
    });
    bound.address
}

async fn open(address: &str, trusted: &Ca, own: &(String, String)) -> io::Result<TlsStream<TcpStream>> {
    let mut roots = RootCertStore::empty();
    roots.add(der(&trusted.pem)).unwrap();
    #[expect(deprecated, reason = "the other provider is a large C library: see ADR 0013")]
    let config = ClientConfig::builder_with_provider(Arc::new(ring::default_provider()))
        .with_safe_default_protocol_versions()
        .unwrap()
        .with_root_certificates(roots)
        .with_client_auth_cert(vec![der(&own.0)], PrivateKeyDer::from_pem_slice(own.1.as_bytes()).unwrap())
        .unwrap();
    let socket = TcpStream::connect(address).await?;
    let mut stream =
        TlsConnector::from(Arc::new(config)).connect("127.0.0.1".try_into().unwrap(), socket).await?;
    echo(&mut stream).await?;
    Ok(stream)
}

async fn echo(stream: &mut TlsStream<TcpStream>) -> io::Result<u8> {
    stream.write_u8(1).await?;
    stream.read_u8().await
}

#[tokio::test]
async fn gateways_show_their_own_certificate_and_renew_it_and_its_ca_admits_nobody() {
    let dir = tempfile::tempdir().unwrap();
    let ca = Ca::new();
    let public = Ca::new();
    let next = Ca::new();
    let section = TlsSection {
        client_certificates: true,
        gateway_certificate: dir.path().join("gateways.pem"),
        gateway_key: dir.path().join("gateways.key"),
        ..ca.write_node_files(dir.path())
    };
    let write = |(certificate, key): (String, String)| {
        fs::write(&section.gateway_certificate, certificate).unwrap();
        fs::write(&section.gateway_key, key).unwrap();
    };
    let own = ca.sign(&[NODE_NAME]);
    write((public.sign(&["127.0.0.1"]).0, own.1.clone()));
    let refused = Tls::load(&section, true).map(drop).expect_err("another key").to_string();
    assert!(refused.starts_with("tls.gateway_certificate"), "{refused}");
    write(public.sign(&["127.0.0.1"]));
    let tls = Tls::load(&section, true).unwrap().unwrap();
    for kind in [ListenerKind::Clients, ListenerKind::Peers, ListenerKind::Admin] {
        open(&listen(&tls, kind).await, &ca, &own).await.expect("the node's certificate");
    }
    let mut connected = Vec::new();
    for kind in GATEWAYS {
        let address = listen(&tls, kind).await;
        assert!(open(&address, &public, &public.sign(&["stranger"])).await.is_err());
        connected.push((open(&address, &public, &own).await.expect("the gateways' certificate"), address));
    }
    ca.write_node_files(dir.path());
    write(next.sign(&["127.0.0.1"]));
    for (mut stream, address) in connected {
        eventually("the renewal", async || open(&address, &next, &own).await.ok().map(drop)).await;
        echo(&mut stream).await.expect("open connections stay");
    }
}

#[tokio::test]
async fn a_revocation_ends_idle_connections_on_every_listener_and_no_others() {
    let dir = tempfile::tempdir().unwrap();
    let ca = Ca::new();
    let crl = dir.path().join("crl.pem");
    let section = TlsSection { client_certificates: true, crl, ..ca.write_node_files(dir.path()) };
    fs::write(&section.crl, list(&ca, &[])).unwrap();
    let tls = Tls::load(&section, true).unwrap().unwrap();
    let lost = ca.sign(&[NODE_NAME]);
    let kept = ca.sign(&[NODE_NAME]);
    let mut connected = Vec::new();
    for kind in GATEWAYS.into_iter().chain([ListenerKind::Clients, ListenerKind::Peers]) {
        let address = listen(&tls, kind).await;
        let ending = open(&address, &ca, &lost).await.unwrap();
        let staying = open(&address, &ca, &kept).await.unwrap();
        connected.push((kind, address, ending, staying));
    }
    fs::write(&section.crl, list(&ca, &[&lost.0])).unwrap();
    for (kind, address, mut ending, mut staying) in connected {
        timeout(SOON, ending.read_u8()).await.expect("it ends").expect_err("it is closed");
        echo(&mut staying).await.unwrap();
        // The client listener refuses each call instead.
        assert_eq!(open(&address, &ca, &lost).await.is_ok(), kind == ListenerKind::Clients, "{kind:?}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_revoked_client_is_told_why_and_nodes_outlive_the_revocation_of_their_old_certificate() {
    let dir = tempfile::tempdir().unwrap();
    let ca = Ca::new();
    let crl = dir.path().join("crl.pem");
    let section = TlsSection { client_certificates: true, crl, ..ca.write_node_files(dir.path()) };
    fs::write(&section.crl, list(&ca, &[])).unwrap();
    let mut cluster = TestCluster::new(3);
    for id in 1..=3 {
        cluster.config_mut(id).tls = section.clone();
    }
    cluster.start_all().await;
    let as_client = |own: &(String, String)| ca.trusted().identity(Identity::from_pem(&own.0, &own.1));
    let client = connect(&cluster, as_client(&ca.sign(&["kept"]))).await.unwrap();
    client.admin().create_queue("orders", QueueSettings::default()).await.unwrap();

    let lost = ca.sign(&["lost"]);
    let old = fs::read_to_string(&section.certificate).unwrap();
    ca.write_node_files(dir.path());
    fs::write(&section.crl, list(&ca, &[&lost.0, &old])).unwrap();
    eventually("the client is told", async || {
        let refused = connect(&cluster, as_client(&lost)).await.err()?;
        refused.to_string().contains("revoked").then_some(())
    })
    .await;
    eventually("the nodes agree again", async || client.send("orders", ["x"]).await.ok().map(drop)).await;
    cluster.stop_all().await;
}

#[tokio::test]
async fn a_node_does_not_call_a_revoked_peer_and_reports_an_overdue_list() {
    let ca = Ca::new();
    let dirs = [(); 2].map(|()| tempfile::tempdir().unwrap());
    let peer = ca.write_node_files(dirs[0].path());
    let own = TlsSection { crl: dirs[1].path().join("crl.pem"), ..ca.write_node_files(dirs[1].path()) };
    fs::write(&own.crl, list(&ca, &[&fs::read_to_string(&peer.certificate).unwrap()])).unwrap();
    let [peer, own] = [peer, own].map(|section| Tls::load(&section, true).unwrap().unwrap());
    let address = listen(&peer, ListenerKind::Peers).await;
    let channel = TlsDialer(Arc::clone(&own)).channel(&address, ConnectionPurpose::Control);
    let refused = ClusterClient::new(channel).status(StatusRequest::default()).await.unwrap_err();
    assert!(format!("{refused:?}").contains("has been revoked"), "{refused:?}");

    listen(&own, ListenerKind::Peers).await;
    let failure = eventually("the report", async || own.failures().pop()).await;
    assert!(failure.contains("past its next update"), "{failure}");
}
