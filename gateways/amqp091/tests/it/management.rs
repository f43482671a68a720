//! The management API of one gateway answers for the clients of all.

use std::time::Duration;

use phalanx_gateway_amqp091::Settings;
use phalanx_gateway_amqp091::codec::method::*;
use phalanx_gateway_testkit::{GatewayHandle, MemoryCluster};
use serde_json::{Value, json};

use crate::support::{Fixture, TestGateway, expect_method, start_management, table, to};

/// `line` is the expected status, the method and the path.
pub async fn call(api: &GatewayHandle, line: &str) -> Value {
    call_with(api, line, Value::Null).await
}

pub async fn call_with(api: &GatewayHandle, line: &str, body: Value) -> Value {
    let (status, request) = line.split_once(' ').unwrap();
    let headers = ["host: broker.example:1", "authorization: Basic Z3Vlc3Q6Z3Vlc3Q="];
    let body = if body.is_null() { String::new() } else { body.to_string() };
    let response = api.http(&request.replacen(' ', " /api/", 1), &headers, &body).await;
    assert_eq!(response.status.to_string(), status, "{line}: {}", response.body());
    serde_json::from_str(response.body()).unwrap_or_default()
}

/// The API of a gateway without clients of its own.
pub async fn api_beside(fixture: &Fixture) -> GatewayHandle {
    fixture.gateway.objects().await;
    let mut settings = Settings::default();
    settings.node_id = 9;
    start_management(&fixture.native, settings)
}

#[tokio::test(start_paused = true)]
async fn connections_of_another_gateway_are_listed_counted_and_closed() {
    let (fixture, mut client) = Fixture::with_queue(&[]).await;
    let api = api_beside(&fixture).await;
    let tag = client.consume("q").await;
    let totals = &call(&api, "200 GET overview").await["object_totals"];
    assert_eq!([&totals["connections"], &totals["channels"], &totals["consumers"]], [1, 1, 1]);
    assert_eq!(call(&api, "200 GET queues/%2F/q").await["consumer_details"][0]["consumer_tag"], tag);
    assert_eq!(call(&api, "200 GET channels").await[0]["consumer_count"], 1);
    call(&api, "204 DELETE connections/username/nobody").await;
    client.expect_silence().await;
    call(&api, "204 DELETE connections/username/guest").await;
    assert_eq!(expect_method!(ConnectionClose, client.method().await).reply_code, 320);
}

#[tokio::test(start_paused = true)]
async fn a_list_that_exceeds_a_page_has_each_consumer_once() {
    let (fixture, _client) = Fixture::with_queue(&[]).await;
    let api = api_beside(&fixture).await;
    let arguments = table([("note", "\u{1}".repeat(3_000).as_str().into())]);
    let mut clients = Vec::new();
    for connection in 0..15 {
        let mut client = fixture.gateway.connect().await;
        for number in 0..10 {
            let consumer_tag = format!("{}", 10 * connection + number);
            let consume =
                BasicConsume { consumer_tag, arguments: arguments.clone(), ..crate::support::from("q") };
            expect_method!(BasicConsumeOk, client.call(consume).await);
        }
        clients.push(client);
    }
    let listed = call(&api, "200 GET consumers?columns=consumer_tag").await;
    let tag_of = |one: &Value| one["consumer_tag"].as_str().unwrap().parse().unwrap();
    let mut tags: Vec<u32> = listed.as_array().unwrap().iter().map(tag_of).collect();
    tags.sort_unstable();
    assert_eq!(tags, Vec::from_iter(0..150));
}

#[tokio::test(start_paused = true)]
async fn counters_count_what_channels_did_and_outlast_queues_and_gateways() {
    let (fixture, mut client) = Fixture::with_queue(&["a", "b"]).await;
    let api = api_beside(&fixture).await;
    client
        .publish_with(BasicPublish { exchange: "amq.direct".into(), ..to("x") }, &Default::default(), "m")
        .await;
    client.get("q", true).await.unwrap();
    let counts = async |path: &str| {
        let stats = &call(&api, &format!("200 GET {path}")).await["message_stats"];
        json!([stats["publish"], stats["get_no_ack"], stats["ack"], stats["drop_unroutable"]])
    };
    assert_eq!(client.ready_count("q").await, 1);
    assert_eq!(counts("queues/%2F/q").await, json!([2, 1, 0, null]));
    assert_eq!(counts("vhosts/%2F").await, json!([3, 1, 0, 1]));
    assert_eq!(counts("overview").await, json!([3, 1, 0, 1]));
    call(&api, "204 DELETE queues/%2F/q").await;
    fixture.gateway.shutdown.cancel();
    tokio::time::sleep(Duration::from_secs(1)).await;
    assert_eq!(counts("vhosts/%2F").await, json!([3, 1, 0, 1]));
    assert_eq!(counts("overview").await, json!([3, 1, 0, 1]));
}

#[tokio::test(start_paused = true)]
async fn a_list_fails_while_a_node_is_silent() {
    let cluster = MemoryCluster::start().await;
    let gateway = TestGateway::at(&cluster, 3);
    gateway.objects().await;
    let _client = gateway.connect().await;
    let api = start_management(&cluster.client(1), Settings::default());
    assert_eq!(call(&api, "200 GET connections").await[0]["node"], "phalanx@node-3");
    cluster.move_leader(1).await;
    cluster.silence(3);
    for line in ["503 GET connections", "503 GET connections/other", "503 DELETE connections/username/guest"]
    {
        assert!(call(&api, line).await["reason"].as_str().unwrap().contains("node 3 does not answer"));
    }
}

#[tokio::test(start_paused = true)]
async fn a_quorum_queue_shows_the_delivery_limit_of_the_version_that_is_named() {
    let fixture = Fixture::start().await;
    let api = api_beside(&fixture).await;
    assert_eq!(call(&api, "200 GET overview").await["rabbitmq_version"], "4.2.5");
    call_with(&api, "201 PUT queues/%2F/q", json!({"durable": true, "type": "quorum"})).await;
    assert_eq!(call(&api, "200 GET queues/%2F/q").await["delivery_limit"], 20);
    call_with(&api, "201 PUT policies/%2F/p", json!({"pattern": "q", "definition": {"delivery-limit": -1}}))
        .await;
    assert_eq!(call(&api, "200 GET queues/%2F/q").await["delivery_limit"], "unlimited");
}

#[tokio::test(start_paused = true)]
async fn a_node_has_its_limits_and_answers_to_the_name_that_rabbitmq_would_have() {
    let fixture = Fixture::start().await;
    let api = start_management(&fixture.native, Settings::default());
    let node = call(&api, "200 GET nodes/rabbit@broker").await;
    assert_eq!(node["name"], "phalanx@node-1");
    assert!(node["running"] == true && node["mem_limit"].as_u64() > Some(0), "{node}");
    call(&api, "404 GET nodes/rabbit@other").await;
}
