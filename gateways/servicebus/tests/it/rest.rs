//! Messages over HTTP.

use phalanx_amqp10_wire::Value;
use phalanx_gateway_testkit::HttpResponse;
use serde_json::Value as Json;

use crate::support::{Fixture, receiver};

const BATCH: &str = "content-type: application/vnd.microsoft.servicebus.json";

async fn with_queue(properties: &str) -> Fixture {
    let fixture = Fixture::start().await;
    fixture.create("Queue", "q", properties).await;
    fixture
}

async fn send(fixture: &Fixture, headers: &[&str], body: &str) -> u16 {
    let mut all = vec!["host: localhost"];
    all.extend_from_slice(headers);
    fixture.gateway.http("POST /q/messages", &all, body).await.status
}

async fn call(fixture: &Fixture, target: &str) -> HttpResponse {
    fixture.gateway.http(target, &["host: localhost"], "").await
}

async fn at_location(fixture: &Fixture, method: &str, locked: &HttpResponse) -> u16 {
    let path = locked.header("location").unwrap().strip_prefix("http://localhost").unwrap();
    call(fixture, &format!("{method} {path}")).await.status
}

fn broker_properties(response: &HttpResponse) -> Json {
    serde_json::from_str(response.header("brokerproperties").unwrap()).unwrap()
}

#[tokio::test(start_paused = true)]
async fn a_message_is_locked_renewed_unlocked_and_deleted_at_its_location() {
    let fixture = with_queue("").await;
    assert_eq!(send(&fixture, &[r#"BrokerProperties: {"Label":"é","TimeToLive":900}"#], "m").await, 201);
    let first = call(&fixture, "POST /q/messages/head").await;
    assert_eq!((first.status, first.body()), (201, "m"));
    assert_eq!(broker_properties(&first)["Label"], "é");
    assert_eq!(broker_properties(&first)["TimeToLive"], 900);
    assert_eq!(call(&fixture, "POST /q/messages/head?timeout=1").await.status, 204);
    assert_eq!(at_location(&fixture, "POST", &first).await, 200);
    assert_eq!(at_location(&fixture, "PUT", &first).await, 200);
    let second = call(&fixture, "POST /q/messages/head").await;
    assert_eq!(broker_properties(&second)["DeliveryCount"], 2);
    assert_eq!(at_location(&fixture, "DELETE", &first).await, 404);
    assert_eq!(at_location(&fixture, "DELETE", &second).await, 200);
    // Longer than a lock.
    assert_eq!(call(&fixture, "POST /q/messages/head?timeout=70").await.status, 204);
}

#[tokio::test(start_paused = true)]
async fn headers_keep_their_case_and_type_for_amqp_and_return_in_lower_case_over_http() {
    let fixture = with_queue("").await;
    let headers = ["OrderId: 7", "Code: \"7\"", "Tier: High", "Authorization: secret", "User-Agent: curl"];
    for _ in 0..2 {
        assert_eq!(send(&fixture, &headers, "m").await, 201);
    }
    let response = call(&fixture, "DELETE /q/messages/head").await;
    assert_eq!((response.header("orderid"), response.header("code")), (Some("7"), Some("\"7\"")));
    let mut client = fixture.connect().await;
    let link = client.attach(receiver("q")).await.unwrap();
    let properties = client.drain(link, 1).await.remove(0).message.application_properties;
    assert_eq!(properties.get("OrderId"), Some(&Value::Long(7)));
    assert_eq!(properties.get("Code"), Some(&Value::from("7")));
    assert_eq!(properties.get("Tier"), Some(&Value::from("High")));
    assert_eq!(properties.len(), 3);
}

#[tokio::test(start_paused = true)]
async fn a_batch_is_stored_in_order_or_not_at_all() {
    let fixture = with_queue("").await;
    for invalid in ["[]", "{}", r#"[{"Body":"x"},{"Body":"y","BrokerProperties":{"TimeToLive":-1}}]"#] {
        assert_eq!(send(&fixture, &[BATCH], invalid).await, 400, "{invalid}");
    }
    assert_eq!(
        send(&fixture, &[BATCH], r#"[{"Body":"a"},{"Body":"b","UserProperties":{"n":1}}]"#).await,
        201
    );
    for expected in [(200, "a", None), (200, "b", Some("1")), (204, "", None)] {
        let response = call(&fixture, "DELETE /q/messages/head?timeout=70").await;
        assert_eq!((response.status, response.body(), response.header("n")), expected);
    }
}

#[tokio::test(start_paused = true)]
async fn the_rules_of_an_entity_apply_over_http() {
    let fixture = with_queue("<RequiresSession>true</RequiresSession>").await;
    assert_eq!(send(&fixture, &[], "m").await, 400);
    assert_eq!(send(&fixture, &[r#"BrokerProperties: {"SessionId":"ann"}"#], "m").await, 201);
    for (target, status) in [
        ("POST /q/messages/head", 400),
        ("POST /q/$DeadLetterQueue/messages/head?timeout=0", 204),
        ("POST /q/$DeadLetterQueue/messages/head?timeout=soon", 400),
        ("POST /q/$DeadLetterQueue/messages", 400),
        ("POST /missing/messages", 410),
        ("DELETE /missing/messages/head", 410),
    ] {
        assert_eq!(call(&fixture, target).await.status, status, "{target}");
    }
}

#[tokio::test(start_paused = true)]
async fn an_entity_named_like_the_head_of_another_is_deleted_in_place_of_a_message() {
    let fixture = with_queue("").await;
    assert_eq!(send(&fixture, &[], "m").await, 201);
    for (kind, path) in [("Queue", "q/messages/head"), ("Topic", "Q/Messages/Head")] {
        fixture.create(kind, path, "").await;
        for (method, status) in [("POST", 405), ("GET", 200), ("DELETE", 200), ("GET", 404)] {
            assert_eq!(call(&fixture, &format!("{method} /{path}")).await.status, status, "{method} {path}");
        }
    }
    let sdk = ["host: localhost", "user-agent: azsdk-go-azsbadmin/v1.11.0"];
    let repeated = fixture.gateway.http("DELETE /q/messages/head?api-version=2021-05", &sdk, "").await;
    assert_eq!(repeated.status, 404);
    let received = call(&fixture, "DELETE /q/messages/head").await;
    assert_eq!(received.body(), "m");
    assert_eq!(broker_properties(&received)["DeliveryCount"], 1);
}

#[tokio::test(start_paused = true)]
async fn an_entity_named_like_a_lock_is_created_and_deleted_without_ending_the_lock() {
    let fixture = with_queue("").await;
    assert_eq!(send(&fixture, &[], "m").await, 201);
    let locked = call(&fixture, "POST /q/messages/head").await;
    let path = locked.header("location").unwrap().strip_prefix("http://localhost/").unwrap();
    fixture.create("Queue", path, "").await;
    for (method, status) in [("POST", 405), ("PUT", 400), ("DELETE", 200), ("GET", 404), ("POST", 200)] {
        assert_eq!(at_location(&fixture, method, &locked).await, status, "{method}");
    }
}
