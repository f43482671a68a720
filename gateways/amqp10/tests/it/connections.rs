//! Who gets in, and into which namespace.

use std::time::Duration;

use phalanx_amqp10_wire::{
    AMQP_HEADER, DeliveryState, Frame, Open, Performative, SaslCode, Value, condition,
};
use phalanx_client::{AccessAction, QueueSettings};
use phalanx_gateway::{AccessKey, Directory, OpenDirectory, Peer, Resource};
use phalanx_gateway_amqp10::Settings;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::time::Instant;

use crate::support::{Fixture, RawClient, message, sender};

/// Has no passwords, and allows everything to one caller.
struct OneCaller(&'static str);

impl Directory for OneCaller {
    fn access_key(&self, _: &str) -> Option<AccessKey> {
        None
    }

    fn is_proof_required(&self) -> bool {
        true
    }

    fn allows(&self, name: &str, _: AccessAction, _: Resource<'_>, _: Option<&'static str>) -> bool {
        name == self.0
    }
}

/// Lets everybody connect to these namespaces.
struct InNamespaces(&'static [&'static str]);

impl Directory for InNamespaces {
    fn access_key(&self, _: &str) -> Option<AccessKey> {
        None
    }

    fn is_proof_required(&self) -> bool {
        true
    }

    fn allows(&self, _: &str, _: AccessAction, resource: Resource<'_>, _: Option<&'static str>) -> bool {
        matches!(resource, Resource::Namespace(name) if self.0.contains(&name))
    }
}

/// Whether the server's open frame says that the connection is established.
async fn is_admitted(client: &mut RawClient) -> bool {
    client.socket.write_all(&AMQP_HEADER).await.unwrap();
    client.socket.read_exact(&mut [0; 8]).await.unwrap();
    client.write(Frame::new(0, Open::default())).await;
    let Some(Performative::Open(open)) = client.read().await.performative else { panic!("no open") };
    open.properties.get("amqp:connection-establishment-failed") != Some(&Value::Bool(true))
}

#[tokio::test(start_paused = true)]
async fn a_client_without_a_password_needs_a_certificate_or_the_operators_consent() {
    for (allowed, allow_anonymous, certificate, mechanism, expected) in [
        ("user:ANONYMOUS", false, None, None, false),
        ("user:ANONYMOUS", false, None, Some("ANONYMOUS"), false),
        ("user:ANONYMOUS", true, None, Some("ANONYMOUS"), true),
        ("cert:ann", true, None, None, false),
        ("cert:ann", false, Some("cert:ann"), None, true),
        ("cert:ann", false, Some("cert:ann"), Some("EXTERNAL"), true),
        ("cert:ann", false, Some("cert:bob"), Some("EXTERNAL"), false),
    ] {
        let mut settings = Settings::default();
        settings.allow_anonymous = allow_anonymous;
        let fixture = Fixture::start_with(settings, OneCaller(allowed)).await;
        let peer = Peer { certificate_name: certificate.map(str::to_owned), ..Peer::default() };
        let mut client = RawClient::new(fixture.gateway.socket(peer));
        if let Some(mechanism) = mechanism {
            assert_eq!(client.log_in(mechanism, "").await, SaslCode::Ok);
        }
        assert_eq!(is_admitted(&mut client).await, expected, "{certificate:?} by {mechanism:?}");
        if !expected {
            assert_eq!(client.closed().await.unwrap().condition, condition::UNAUTHORIZED_ACCESS);
        }
    }
}

#[tokio::test(start_paused = true)]
async fn the_page_of_another_site_cannot_use_the_rights_of_anonymous_clients() {
    let mut settings = Settings::default();
    settings.allow_anonymous = true;
    let fixture = Fixture::start_with(settings, OneCaller("user:ANONYMOUS")).await;
    let page = ["host: localhost", "upgrade: websocket", "user-agent: Mozilla", "origin: https://a.example"];
    assert_eq!(fixture.gateway.http("GET /", &page, "").await.status, 403);
    assert_eq!(fixture.gateway.http("GET /", &page[..1], "").await.status, 400);
}

#[tokio::test(start_paused = true)]
async fn the_hostname_chooses_the_namespace() {
    let mut settings = Settings::default();
    settings.namespace = "usual".to_owned();
    settings.hosts = "QM2=second".to_owned();
    settings.auto_create = false;
    let fixture = Fixture::start_with(settings, OpenDirectory).await;
    for (hostname, namespace) in
        [("localhost", "usual"), ("QM2", "second"), ("vhost:shop", "shop"), ("vhost:/", "default")]
    {
        let native = fixture.native.in_namespace(namespace);
        native.admin().create_queue(namespace, QueueSettings::default()).await.unwrap();
        let mut client = RawClient::new(fixture.gateway.socket(Peer::default())).open(hostname).await;
        let link = client.attach(sender(namespace)).await.unwrap();
        assert_eq!(client.send(link, &message("hello")).await, DeliveryState::Accepted);
    }
}

#[tokio::test(start_paused = true)]
async fn a_silent_client_is_closed_after_twice_the_idle_timeout() {
    let mut settings = Settings::default();
    settings.idle_timeout_ms = 5_000;
    let fixture = Fixture::start_with(settings, OpenDirectory).await;
    let mut client = fixture.connect().await;
    let started = Instant::now();
    assert_eq!(client.closed().await.unwrap().condition, condition::CONNECTION_FORCED);
    assert!((Duration::from_secs(9)..Duration::from_secs(14)).contains(&started.elapsed()));
}

#[tokio::test(start_paused = true)]
async fn a_client_with_the_protocol_of_ibm_mq_is_closed_at_once() {
    let fixture = Fixture::start().await;
    let mut client = RawClient::new(fixture.gateway.socket(Peer::default()));
    let started = Instant::now();
    client.socket.write_all(b"TSH \x00\x00\x01\x0c").await.unwrap();
    assert_eq!(client.socket.read_to_end(&mut Vec::new()).await.unwrap(), 0);
    assert!(started.elapsed() < Duration::from_secs(10));
}

#[tokio::test(start_paused = true)]
async fn a_caller_who_names_no_namespace_gets_the_only_one_in_which_it_has_rights() {
    for (rules, expected) in [(InNamespaces(&["shop"]), true), (InNamespaces(&["shop", "bank"]), false)] {
        let mut settings = Settings::default();
        settings.allow_anonymous = true;
        settings.hosts = "QM2=shop,mq2.test=shop,QM3=bank".to_owned();
        let fixture = Fixture::start_with(settings, rules).await;
        let mut client = RawClient::new(fixture.gateway.socket(Peer::default()));
        assert_eq!(is_admitted(&mut client).await, expected);
    }
}
