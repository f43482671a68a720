//! The management API on a node in memory. Time is simulated.

mod cluster;

use std::time::Duration;

use phalanx_gateway::metrics::Metrics;
use phalanx_gateway::{Callers, Features, MemoryPool, OpenDirectory};
use phalanx_memory::MemoryBroker;
use serde_json::{Value, json};

use super::*;
use crate::Settings;

struct Fixture {
    api: ManagementApi,
    broker: MemoryBroker,
}

fn api_over(client: phalanx_client::Client) -> ManagementApi {
    let callers = Callers::new(client, OpenDirectory, Features::newest());
    let settings =
        Settings { listeners: vec![("amqp", ([127, 0, 0, 1], 5672).into())], ..Settings::default() };
    let gateway = AmqpGateway::new(settings, callers, &Metrics::default(), CancellationToken::new());
    let memory = MemoryPool::new(64 << 20, None);
    ManagementApi::new(gateway, memory)
}

impl Fixture {
    async fn start() -> Self {
        let broker = MemoryBroker::start().await.unwrap();
        Self { api: api_over(broker.client().await.unwrap()), broker }
    }

    /// `line` is the expected status, the method, the path, and the body if there is one.
    async fn call(&self, line: &str) -> Value {
        let parts: Vec<_> = line.splitn(4, ' ').collect();
        let request = Request::builder().method(parts[1]).uri(format!("/api/{}", parts[2]));
        let request =
            request.header("authorization", "Basic Z3Vlc3Q6Z3Vlc3Q=").body(parts[3..].concat().into());
        let response = self.api.respond(request.unwrap()).await;
        assert_eq!(response.status().as_str(), parts[0], "{line}: {:?}", response.body());
        serde_json::from_slice(response.body()).unwrap_or_default()
    }

    async fn publish(&self, queue: &str, count: usize) {
        for number in 0..count {
            let message = json!({"routing_key": queue, "payload": number.to_string()});
            self.call(&format!("200 POST exchanges/%2F/amq.default/publish {message}")).await;
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_tool_declares_publishes_gets_and_deletes() {
    let fixture = Fixture::start().await;
    for line in [
        r#"201 PUT vhosts/shop"#,
        r#"201 PUT queues/shop/q {"durable":true}"#,
        r#"204 PUT queues/shop/q {"durable":"true","arguments":[]}"#,
        r#"400 PUT queues/shop/q {"durable":false}"#,
        r#"400 PUT queues/shop/q {"#,
        r#"404 PUT queues/typo/q {}"#,
        r#"201 PUT exchanges/shop/x {"type":"headers"}"#,
        r#"201 POST bindings/shop/e/x/q/q {"arguments":{"a":1}}"#,
        r#"400 DELETE exchanges/shop/x?if-unused=true"#,
        r#"200 GET health/checks/alarms"#,
    ] {
        fixture.call(line).await;
    }
    let properties = json!({"headers": {"a": 1}, "message_id": "007", "delivery_mode": 2});
    let message = json!({"properties": properties, "payload": "/w==", "payload_encoding": "base64"});
    let publish = format!("200 POST exchanges/shop/x/publish {message}");
    assert_eq!(fixture.call(&publish).await["routed"], true);
    fixture.call("400 DELETE queues/shop/q?if-empty=true").await;
    for requeue in [true, false] {
        let got = fixture
            .call(&format!(r#"200 POST queues/shop/q/get {{"ackmode":"ack_requeue_{requeue}"}}"#))
            .await;
        assert_eq!((&got[0]["payload"], &got[0]["properties"]), (&json!("/w=="), &properties));
    }
    let key = &fixture.call("200 GET exchanges/shop/x/bindings/source").await[0]["properties_key"];
    fixture.call(&format!("204 DELETE bindings/shop/e/x/q/q/{}", key.as_str().unwrap())).await;
    assert_eq!(fixture.call(&publish).await["routed"], false);
    fixture.call("204 DELETE queues/shop/q?if-empty=true").await;
    fixture.call("404 GET queues/shop/q").await;
}

#[tokio::test(start_paused = true)]
async fn monitors_get_depths_rates_and_pages() {
    let fixture = Fixture::start().await;
    for name in ["a1", "a2", "b"] {
        fixture.call(&format!("201 PUT queues/%2F/{name}")).await;
    }
    assert_eq!(fixture.call("200 GET overview").await["object_totals"]["queues"], 3);
    fixture.publish("a2", 20).await;
    tokio::time::sleep(Duration::from_secs(10)).await;
    let rate = &fixture.call("200 GET queues/%2f/a2").await["message_stats"]["publish_details"]["rate"];
    assert_eq!(rate.as_f64().unwrap().round(), 2.0);
    let query = "page=1&page_size=1&use_regex=true&name=%5EA&sort=messages&sort_reverse=true";
    let page = fixture.call(&format!("200 GET queues?{query}&columns=name,message_stats.publish")).await;
    assert_eq!(page["items"], json!([{"name": "a2", "message_stats": {"publish": 20}}]));
    assert_eq!([&page["total_count"], &page["filtered_count"], &page["page_count"]], [3, 2, 2]);
    fixture.call("400 GET queues?page=2").await;
}

#[tokio::test(start_paused = true)]
async fn a_policy_changes_old_and_new_queues_until_it_is_deleted() {
    let fixture = Fixture::start().await;
    let depth =
        async |queue: &str| fixture.call(&format!("200 GET queues/%2F/{queue}")).await["messages"].clone();
    let definition = json!({"max-length": 3, "dead-letter-exchange": "", "dead-letter-routing-key": "dead"});
    for line in [
        "201 PUT queues/%2F/old",
        "201 PUT queues/%2F/dead",
        &format!(r#"201 PUT policies/%2F/p {{"pattern":"^(?!dead)","definition":{definition}}}"#),
        r#"201 PUT policies/%2F/lower {"pattern":"old","priority":-1,"definition":{"max-length":1}}"#,
        r#"201 PUT operator-policies/%2F/p {"pattern":"new","definition":{"max-length":2}}"#,
        r#"400 PUT policies/%2F/typo {"pattern":"","definition":{"max-lenght":2}}"#,
        r#"201 PUT queues/%2F/new {"arguments":{"x-max-length":9}}"#,
    ] {
        fixture.call(line).await;
    }
    fixture.publish("old", 4).await;
    fixture.publish("new", 4).await;
    tokio::time::sleep(Duration::from_secs(5)).await;
    assert_eq!([depth("old").await, depth("new").await, depth("dead").await], [3, 2, 3]);
    fixture.call("204 DELETE policies/%2F/lower").await;
    fixture.call("204 DELETE policies/%2F/p").await;
    fixture.publish("old", 4).await;
    assert_eq!(depth("old").await, 7);
}

#[tokio::test(start_paused = true)]
async fn definitions_of_rabbitmq_come_out_as_they_went_in() {
    let fixture = Fixture::start().await;
    let original: Value =
        serde_json::from_str(include_str!("../../tests/golden/definitions-rabbitmq-4.2.5.json")).unwrap();
    for _ in 0..2 {
        let report = fixture.call(&format!("200 POST definitions {original}")).await;
        assert!(report["warnings"].to_string().contains("phalanx access password user:guest"));
    }
    let exported = fixture.call("200 GET definitions").await;
    for section in ["vhosts", "queues", "exchanges", "bindings", "policies", "parameters", "permissions"] {
        let [before, after] = [&original, &exported].map(|document| document[section].as_array().unwrap());
        assert_eq!(before.len(), after.len(), "{section}");
        for item in before {
            let is_same =
                |other: &Value| item.as_object().unwrap().iter().all(|(name, value)| other[name] == *value);
            assert!(after.iter().any(is_same), "{item} is not in {after:?}");
        }
    }
    assert_eq!(fixture.call("200 GET users/ann").await["tags"], json!(["management"]));
}

#[tokio::test(start_paused = true)]
async fn an_import_takes_what_it_can_and_names_the_rest() {
    let fixture = Fixture::start().await;
    let document = json!({
        "parameters": [{"component": "shovel", "name": "s"}],
        "exchanges": [{"name": "x", "type": "x-random"}],
        "queues": [{"name": "log", "type": "stream"}, {"name": "q"}],
    });
    let report = &fixture.call(&format!("400 POST definitions {document}")).await["report"];
    assert_eq!((&report["imported"], report["failed"].as_array().unwrap().len()), (&json!({"queues": 1}), 3));
    fixture.call(r#"400 POST definitions {"services":{}}"#).await;
}

#[tokio::test(start_paused = true)]
async fn an_import_names_a_binding_that_may_have_asked_only_for_a_header() {
    let fixture = Fixture::start().await;
    let binding = json!({
        "source": "amq.headers",
        "destination": "amq.fanout",
        "destination_type": "exchange",
        "arguments": {"urgent": "undefined"},
    });
    let report = fixture.call(&format!("200 POST definitions {}", json!({"bindings": [binding]}))).await;
    assert!(report.to_string().contains("write null"), "{report}");
}

#[tokio::test(start_paused = true)]
async fn bodies_with_too_many_values_are_refused() {
    let fixture = Fixture::start().await;
    let values = json!(vec![""; 10_001]);
    fixture.call(&format!("400 PUT vhosts/v {}", json!({"other": values}))).await;
    fixture.call(&format!("201 PUT vhosts/v {}", json!({"other": values.to_string()}))).await;
    fixture.call(r#"400 PUT policies/v/p {"pattern":"","definition":{"dead-letter-exchange":""}}"#).await;
}

#[tokio::test(start_paused = true)]
async fn a_delay_and_a_copy_key_take_effect_once() {
    let fixture = Fixture::start().await;
    for line in [
        r#"201 PUT exchanges/%2F/x {"type":"x-delayed-message","arguments":{"x-delayed-type":"fanout"}}"#,
        r#"201 PUT queues/%2F/q {"arguments":{"x-dead-letter-exchange":"x","x-dead-letter-routing-key":""}}"#,
        r#"201 POST bindings/%2F/e/x/q/q"#,
        r#"200 POST exchanges/%2F/x/publish {"payload":"","properties":{"headers":{"x-delay":600,"CC":[]}}}"#,
    ] {
        fixture.call(line).await;
    }
    let reject_next = async || {
        tokio::time::sleep(Duration::from_millis(500)).await;
        let got = fixture.call(r#"200 POST queues/%2F/q/get {"ackmode":"reject_requeue_false"}"#).await;
        got[0]["properties"]["headers"].clone()
    };
    assert_eq!(reject_next().await, Value::Null);
    assert_eq!(reject_next().await, json!({"x-delay": -600, "CC": []}));
    let dead = reject_next().await;
    assert!(dead["x-death"].is_array() && dead["CC"].is_null(), "{dead}");
}

#[tokio::test(start_paused = true)]
async fn a_purge_leaves_messages_that_wait_for_their_delay() {
    let fixture = Fixture::start().await;
    for line in [
        r#"201 PUT exchanges/%2F/x {"type":"x-delayed-message","arguments":{"x-delayed-type":"fanout"}}"#,
        r#"201 PUT queues/%2F/q"#,
        r#"201 POST bindings/%2F/e/x/q/q"#,
        r#"200 POST exchanges/%2F/x/publish {"payload":"","properties":{"headers":{"x-delay":60000}}}"#,
        r#"200 POST exchanges/%2F/x/publish {"payload":""}"#,
        r#"204 DELETE queues/%2F/q/contents"#,
    ] {
        fixture.call(line).await;
    }
    let queue = fixture.call("200 GET queues/%2F/q").await;
    assert_eq!(queue["messages"], 0);
    tokio::time::sleep(Duration::from_secs(70)).await;
    let got = fixture.call(r#"200 POST queues/%2F/q/get {"ackmode":"ack_requeue_false"}"#).await;
    assert_eq!(got[0]["properties"]["headers"], json!({"x-delay": -60_000}));
}

#[tokio::test(start_paused = true)]
async fn messages_are_shown_beside_a_consumer_that_has_the_queue_alone() {
    let fixture = Fixture::start().await;
    let client = fixture.api.gateway.callers().own();
    for (queue, kind, status) in
        [("active", "classic", 200), ("exclusive", "classic", 200), ("locked", "quorum", 400)]
    {
        let is_exclusive = queue == "exclusive";
        let body = json!({
            "durable": true, "type": kind, "arguments": {"x-single-active-consumer": !is_exclusive},
        });
        fixture.call(&format!("201 PUT queues/%2F/{queue} {body}")).await;
        let _consumer = client.consumer(queue).window(1).exclusive(is_exclusive).open().await.unwrap();
        fixture.publish(queue, 3).await;
        let got =
            fixture.call(&format!(r#"200 POST queues/%2F/{queue}/get {{"requeue":true,"count":9}}"#)).await;
        assert_eq!([&got[0]["payload"], &got[1]["payload"]], ["1", "2"]);
        fixture.call(&format!(r#"{status} POST queues/%2F/{queue}/get {{"requeue":false}}"#)).await;
    }
}

#[tokio::test(start_paused = true)]
async fn an_import_passes_over_names_that_a_broker_gave() {
    let document = json!({"queues": [{"name": "amq.gen-1"}], "exchanges": [{"name": "amq.x"}, {"name": ""}]});
    Fixture::start().await.call(&format!("204 POST definitions {document}")).await;
}

#[tokio::test(start_paused = true)]
async fn the_bytes_of_a_queue_or_stream_are_those_of_its_bodies() {
    let fixture = Fixture::start().await;
    for kind in ["classic", "stream"] {
        let queue = json!({"durable": true, "arguments": {"x-queue-type": kind}});
        fixture.call(&format!("201 PUT queues/%2F/{kind} {queue}")).await;
        for body in ["one", "three"] {
            let message = json!({"payload": body, "routing_key": kind, "properties": {"type": "order"}});
            fixture.call(&format!("200 POST exchanges/%2F/amq.default/publish {message}")).await;
        }
        assert_eq!(fixture.call(&format!("200 GET queues/%2F/{kind}")).await["message_bytes"], 8, "{kind}");
    }
}

#[tokio::test(start_paused = true)]
async fn monitors_see_the_traffic_of_exchanges_and_which_queues_are_idle() {
    let fixture = Fixture::start().await;
    for line in [
        r#"201 PUT queues/%2F/q"#,
        r#"201 POST bindings/%2F/e/amq.direct/q/q"#,
        r#"200 POST exchanges/%2F/amq.direct/publish {"payload":"","properties":{"timestamp":7}}"#,
        r#"200 POST exchanges/%2F/amq.direct/publish {"payload":"","routing_key":"nowhere"}"#,
        r#"200 GET queues"#,
    ] {
        fixture.call(line).await;
    }
    let stats = &fixture.call("200 GET exchanges/%2F/amq.direct").await["message_stats"];
    assert_eq!([&stats["publish_in"], &stats["publish_out"]], [2, 1]);
    tokio::time::sleep(Duration::from_secs(6)).await;
    let queue = fixture.call("200 GET queues/%2F/q").await;
    assert!(queue["idle_since"].is_string());
    assert_eq!(queue["consumer_utilisation"], 0.0);
    assert_eq!(queue["head_message_timestamp"], 7);
    assert_eq!(queue["message_bytes_ready"], queue["message_bytes"]);
    fixture.publish("q", 1).await;
    assert!(fixture.call("200 GET queues/%2F/q").await["idle_since"].is_null());
}

#[tokio::test(start_paused = true)]
async fn an_exchange_hashes_the_header_or_property_that_it_names() {
    let fixture = Fixture::start().await;
    for name in ["hash-header", "hash-property"] {
        let exchange = |value: Value| json!({"type": "x-consistent-hash", "arguments": {name: value}});
        fixture.call(&format!("400 PUT exchanges/%2F/{name} {}", exchange(1.into()))).await;
        fixture.call(&format!("201 PUT exchanges/%2F/{name} {}", exchange("message_id".into()))).await;
        let queues = [format!("{name}.a"), format!("{name}.b")];
        for queue in &queues {
            fixture.call(&format!("201 PUT queues/%2F/{queue}")).await;
            for (status, weight) in [(400, "x"), (400, "0"), (201, "1")] {
                let binding = json!({"routing_key": weight});
                fixture.call(&format!("{status} POST bindings/%2F/e/{name}/q/{queue} {binding}")).await;
            }
        }
        for number in 0..12 {
            let id = json!({"message_id": number.to_string()});
            let properties = if name == "hash-header" { json!({"headers": id}) } else { id };
            let message = json!({"payload": "", "properties": properties});
            fixture.call(&format!("200 POST exchanges/%2F/{name}/publish {message}")).await;
        }
        for queue in queues {
            assert_ne!(fixture.call(&format!("200 GET queues/%2F/{queue}")).await["messages"], 0);
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_key_that_would_lack_its_effect_is_refused() {
    let fixture = Fixture::start().await;
    let policy =
        json!({"name": "p", "pattern": "", "definition": {"federation-upstream": "u", "expires": 9}});
    for line in [
        r#"400 PUT queues/%2F/q {"arguments":{"x-delivery-limit":3}}"#,
        r#"400 PUT queues/%2F/q {"arguments":{"x-dead-letter-strategy":"at-least-once"}}"#,
        r#"400 PUT queues/%2F/q {"arguments":{"x-max-age":"1D"}}"#,
        r#"400 PUT queues/%2F/q {"arguments":{"x-consumer-timeout":"1"}}"#,
        r#"201 PUT queues/%2F/q {"arguments":{"x-queue-mode":"lazy","x-mine":1,"max-age":1}}"#,
        r#"400 PUT policies/%2F/p {"pattern":"","definition":{"queue-typo":1}}"#,
        &format!("201 PUT policies/%2F/p {policy}"),
        &format!(r#"200 POST definitions {{"policies":[{policy}]}}"#),
    ] {
        fixture.call(line).await;
    }
    assert_eq!(fixture.call("200 GET policies/%2F/p").await["definition"], json!({"expires": 9}));
}

#[tokio::test(start_paused = true)]
async fn prometheus_gets_the_queues_of_clients_under_the_names_of_rabbitmq() {
    let fixture = Fixture::start().await;
    fixture.call(r#"201 PUT queues/%2F/a%22b {"arguments":{"x-dead-letter-exchange":"x"}}"#).await;
    fixture.publish("a\"b", 3).await;
    for (path, line) in [
        ("", "rabbitmq_queues 1"),
        ("", "rabbitmq_queue_messages_ready 3"),
        ("/per-object", r#"rabbitmq_queue_messages{vhost="/",queue="a\"b"} 3"#),
        ("/detailed?family=queue_metrics", r#"rabbitmq_detailed_queue_consumers{vhost="/",queue="a\"b"} 0"#),
    ] {
        let request = Request::get(format!("/metrics{path}")).header("authorization", "Basic YTpi");
        let page = fixture.api.respond(request.body(Bytes::new()).unwrap()).await.into_body();
        assert!(str::from_utf8(&page).unwrap().lines().any(|one| one == line), "{line} is not in {page:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn tags_and_permissions_are_read_back_as_written() {
    let fixture = Fixture::start().await;
    fixture.call("201 PUT users/ann").await;
    for tags in [json!(["policymaker", "monitoring", "management"]), json!(["administrator"]), json!([])] {
        fixture.call(&format!("204 PUT users/ann {}", json!({"tags": tags}))).await;
        fixture.call(r#"400 PUT users/ann {"tags":"other","password":"short"}"#).await;
        assert_eq!(fixture.call("200 GET users/ann").await["tags"], tags);
    }
    fixture.call(r#"201 PUT permissions/%2F/ann {"read":".*"}"#).await;
    for pattern in [
        "shop.*",
        "shop",
        "^shop.orders$",
        &"(é|b)".repeat(99),
        ".+",
        "^$",
        r"^(a|b)\.(c|d)$",
        r"^(?!amq\.).*",
        "^a.+",
        "^shop-",
    ] {
        let written = json!({"user": "ann", "vhost": "/", "configure": "", "write": "^$", "read": pattern});
        fixture.call(&format!("204 PUT permissions/%2F/ann {written}")).await;
        assert_eq!(fixture.call("200 GET permissions/%2F/ann").await, written);
    }
    let client = fixture.api.gateway.callers().own();
    let mut access = client.admin().access_list().await.unwrap().remove(0);
    assert_eq!(access.rules.len(), 2, "a rule and a note");
    // What an older version has stored.
    access.rules.pop();
    client.admin().put_access(access, None).await.unwrap();
    assert_eq!(fixture.call("200 GET permissions/%2F/ann").await["read"], "^shop-.*");
    fixture.call("204 DELETE users/ann").await;
    assert!(client.records().list("~gateway.secret.amqp", "").await.unwrap().is_empty());
}

#[tokio::test(start_paused = true)]
async fn the_records_of_natively_deleted_users_do_not_pile_up() {
    let fixture = Fixture::start().await;
    let admin = fixture.broker.client().await.unwrap().admin();
    fixture.call(r#"201 PUT users/ann {"tags":"monitoring"}"#).await;
    for number in 0..300 {
        fixture.call(&format!(r#"201 PUT users/job-{number} {{"tags":"monitoring"}}"#)).await;
        admin.delete_access(&format!("user:job-{number}")).await.unwrap();
    }
    assert_eq!(fixture.call("200 GET users/ann").await["tags"], json!(["monitoring"]));
    let records = fixture.api.gateway.topology().user_records().users().await.unwrap();
    assert_eq!((records.len(), records.contains_key("ann")), (1 + 256, true));
}

#[tokio::test(start_paused = true)]
async fn an_import_says_what_a_user_lacks() {
    let fixture = Fixture::start().await;
    let document = json!({
        "users": [{"name": "ann", "password_hash": "A".repeat(48)}],
        "topic_permissions": [{"user": "ann"}],
    });
    let warnings =
        fixture.call(&format!("400 POST definitions {document}")).await["report"]["warnings"].to_string();
    assert!(warnings.contains("hash is not taken"));
    fixture.call(r#"400 PUT users/ann {"password_hash":"c2hvcnQ="}"#).await;
    fixture.call(r#"400 PUT permissions/%2F/ann {"read":"("}"#).await;
}

#[tokio::test(start_paused = true)]
async fn permissions_end_with_their_virtual_host() {
    let fixture = Fixture::start().await;
    for line in [
        "201 PUT users/ann",
        "201 PUT vhosts/shop",
        r#"201 PUT permissions/shop/ann {"configure":".*","write":"a","read":".*"}"#,
        r#"201 PUT permissions/%2F/ann {"read":"a"}"#,
        "400 DELETE vhosts/%2F",
        "204 DELETE vhosts/shop",
        "201 PUT vhosts/shop",
        "404 GET permissions/shop/ann",
        "200 GET permissions/%2F/ann",
    ] {
        fixture.call(line).await;
    }
}

#[tokio::test(start_paused = true)]
async fn an_imported_password_is_neither_cleared_nor_made_an_ordinary_one() {
    let fixture = Fixture::start().await;
    let records = fixture.api.gateway.topology().user_records();
    let derivation = async || records.users().await.unwrap()["ann"].password.clone().unwrap();
    let user = json!({"password_hash": "A".repeat(48)});
    fixture.call(&format!("400 PUT users/administrator {user}")).await;
    fixture.call(r#"201 PUT users/ann {"password_hash":""}"#).await;
    fixture.call(&format!("204 PUT users/ann {user}")).await;
    let imported = derivation().await;
    for body in [r#"{"password_hash":""}"#, r#"{"password":""}"#, r#"{"password":"short"}"#] {
        fixture.call(&format!("400 PUT users/ann {body}")).await;
    }
    fixture.call(r#"204 PUT users/ann {"password":"long enough","password_hash":""}"#).await;
    assert!(derivation().await != imported);
}

#[tokio::test(start_paused = true)]
async fn blind_keys_route_a_dead_letter_and_stay_hidden() {
    let fixture = Fixture::start().await;
    for line in [
        r#"201 PUT queues/%2F/q {"arguments":{"x-dead-letter-exchange":"amq.direct"}}"#,
        "201 PUT queues/%2F/dead",
        r#"201 POST bindings/%2F/e/amq.direct/q/dead {"routing_key":"blind"}"#,
        "201 POST bindings/%2F/e/amq.fanout/q/q",
        r#"200 POST exchanges/%2F/amq.fanout/publish {"payload":"","properties":{"headers":{"BCC":["blind"]}}}"#,
    ] {
        fixture.call(line).await;
    }
    for queue in ["q", "dead"] {
        let get = format!(r#"200 POST queues/%2F/{queue}/get {{"ackmode":"reject_requeue_false"}}"#);
        let got = fixture.call(&get).await;
        assert!(got[0].is_object() && !got.to_string().contains("blind"), "{queue}: {got}");
        tokio::time::sleep(Duration::from_secs(1)).await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_get_without_memory_for_its_response_leaves_the_message() {
    let fixture = Fixture::start().await;
    fixture.call(r#"201 PUT queues/%2F/q {"durable":true}"#).await;
    let message = json!({"routing_key": "q", "payload": "x".repeat(20_000)});
    fixture.call(&format!("200 POST exchanges/%2F/amq.default/publish {message}")).await;
    let get = r#"POST queues/%2F/q/get {"ackmode":"ack_requeue_false"}"#;
    let held = fixture.api.memory.reserve(fixture.api.memory.bytes_max() - 10_000).await;
    fixture.call(&format!("503 {get}")).await;
    drop(held);
    assert_eq!(fixture.call(&format!("200 {get}")).await[0]["payload_bytes"], 20_000);
}

#[tokio::test(start_paused = true)]
async fn a_policy_that_rejects_publishes_keeps_the_surplus() {
    let fixture = Fixture::start().await;
    fixture.call("201 PUT queues/%2F/q").await;
    fixture.publish("q", 3).await;
    let policy = json!({"pattern": "q", "definition": {"max-length": 1, "overflow": "reject-publish"}});
    fixture.call(&format!("201 PUT policies/%2F/p {policy}")).await;
    tokio::time::sleep(Duration::from_secs(5)).await;
    assert_eq!(fixture.call("200 GET queues/%2F/q").await["messages"], 3);
}

#[tokio::test(start_paused = true)]
async fn a_get_with_requeue_sets_redelivered_and_counts_once() {
    let fixture = Fixture::start().await;
    let queue = r#"{"durable":true,"arguments":{"x-queue-type":"quorum","x-delivery-limit":1}}"#;
    fixture.call(&format!("201 PUT queues/%2F/q {queue}")).await;
    fixture.publish("q", 1).await;
    for is_redelivered in [false, true, true] {
        let got = fixture.call(r#"200 POST queues/%2F/q/get {"requeue":true}"#).await;
        assert_eq!(got[0]["redelivered"], is_redelivered);
    }
}

#[tokio::test(start_paused = true)]
async fn tracing_stays_off() {
    let fixture = Fixture::start().await;
    fixture.call(r#"201 PUT vhosts/shop {"tracing":true}"#).await;
    assert_eq!(fixture.call("200 GET vhosts/shop").await["tracing"], false);
}

#[tokio::test(start_paused = true)]
async fn clients_of_amqp10_are_told_a_version_without_direct_reply_to() {
    let fixture = Fixture::start().await;
    let properties = phalanx_gateway_amqp10_kit::rabbitmq::Broker::properties(&fixture.api.gateway);
    assert_eq!(properties.get("version").unwrap().as_str(), Some("4.1.0"));
}
