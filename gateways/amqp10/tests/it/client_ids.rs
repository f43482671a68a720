//! Which of two connections with one client id stays. Each is at a gateway of its own.

use std::time::Duration;

use phalanx_amqp10_wire::{Open, Value, condition};
use phalanx_gateway::{OpenDirectory, Peer};
use phalanx_gateway_amqp10::{Amqp10Gateway, Settings};
use phalanx_gateway_testkit::GatewayHandle;
use tokio::time::{Instant, timeout};

use crate::support::{Fixture, RawClient};

const ANN: &str = "\0ann\0secret";

async fn two_gateways(takeover: bool) -> (Fixture, GatewayHandle) {
    let mut settings = Settings::default();
    settings.takeover = takeover;
    let fixture = Fixture::start_with(settings.clone(), OpenDirectory).await;
    let other = GatewayHandle::start::<Amqp10Gateway>(&fixture.native, settings, OpenDirectory);
    (fixture, other)
}

async fn connect(gateway: &GatewayHandle, login: &'static str, open: Open) -> RawClient {
    let mut client = RawClient::new(gateway.socket(Peer::default()));
    client.log_in("PLAIN", login).await;
    client.open_with(open).await
}

fn plain(client_id: &str) -> Open {
    Open { container_id: client_id.to_owned(), ..Open::default() }
}

fn sole(client_id: &str) -> Open {
    Open { desired_capabilities: vec!["sole-connection-for-container".into()], ..plain(client_id) }
}

/// For longer than a hold lasts without renewal.
async fn assert_stays(client: &mut RawClient) {
    timeout(Duration::from_secs(15), client.closed()).await.unwrap_err();
}

#[tokio::test(start_paused = true)]
async fn a_second_client_of_jms_is_refused_until_the_node_of_the_first_stops() {
    let (fixture, other) = two_gateways(true).await;
    let mut first = connect(&fixture.gateway, ANN, sole("billing")).await;
    assert_stays(&mut first).await;
    let refusal = connect(&other, ANN, sole("billing")).await.closed().await.unwrap();
    assert_eq!(refusal.condition, condition::INVALID_FIELD);
    assert_eq!(refusal.info.get("invalid-field"), Some(&Value::symbol("container-id")));

    fixture.gateway.shutdown.cancel();
    assert_eq!(first.closed().await.unwrap().condition, condition::CONNECTION_FORCED);
    assert_stays(&mut connect(&other, ANN, sole("billing")).await).await;
}

#[tokio::test(start_paused = true)]
async fn a_takeover_ends_the_first_connection_at_once_and_keeps_the_second() {
    let mut closing = sole("billing");
    closing.properties.push(Value::symbol("sole-connection-enforcement-policy"), 1_u32);
    for (takeover, open, expected) in
        [(true, plain("billing"), condition::STOLEN), (false, closing, condition::RESOURCE_LOCKED)]
    {
        let (fixture, other) = two_gateways(takeover).await;
        let mut first = connect(&fixture.gateway, ANN, open.clone()).await;
        let started = Instant::now();
        let mut second = connect(&other, ANN, open).await;
        assert!(started.elapsed() < Duration::from_secs(1));
        assert_eq!(fixture.gateway.metric("phalanx_amqp10_takeovers_total"), 1);
        assert_eq!(first.closed().await.unwrap().condition, expected);
        assert_stays(&mut second).await;
    }
}

#[tokio::test(start_paused = true)]
async fn other_users_other_namespaces_and_ids_that_are_not_compared_end_nobody() {
    let generated = sole("ID:0b0e7c9e-3f0a-4c55-9d0e-1c2f3a4b5c6d:1");
    for (takeover, first, login, second) in [
        (false, plain("a"), ANN, plain("a")),
        (false, generated.clone(), ANN, generated),
        (true, plain("a"), "\0bob\0secret", plain("a")),
        (true, plain("a"), ANN, Open { hostname: Some("vhost:shop".to_owned()), ..plain("a") }),
    ] {
        let (fixture, other) = two_gateways(takeover).await;
        let mut first = connect(&fixture.gateway, ANN, first).await;
        let mut second = connect(&other, login, second).await;
        tokio::join!(assert_stays(&mut first), assert_stays(&mut second));
    }
}

#[tokio::test(start_paused = true)]
async fn a_connection_gets_back_an_id_that_the_cluster_has_lost() {
    let (fixture, other) = two_gateways(false).await;
    let mut first = connect(&fixture.gateway, ANN, sole("billing")).await;
    fixture.native.admin().delete_queue("~gateway.amqp10.client-ids").await.unwrap();
    assert_stays(&mut first).await;
    let refusal = connect(&other, ANN, sole("billing")).await.closed().await.unwrap();
    assert_eq!(refusal.condition, condition::INVALID_FIELD);
}
