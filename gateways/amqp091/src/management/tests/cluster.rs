//! The endpoints that concern the whole cluster.

use std::time::Duration;

use bytes::Bytes;
use http::Request;
use phalanx_gateway::metrics::Metrics;
use serde_json::json;
use tokio_util::sync::CancellationToken;

use super::{Fixture, api_over};
use crate::management::{ManagementApi, health};
use crate::{AmqpGateway, Settings};

#[tokio::test(start_paused = true)]
async fn health_checks_and_empty_lists_have_the_statuses_of_rabbitmq() {
    let fixture = Fixture::start().await;
    for line in [
        "200 GET health/checks/port-listener/5672",
        "503 GET health/checks/port-listener/1",
        "400 GET health/checks/port-listener/x",
        "200 GET health/checks/protocol-listener/amqp091",
        "503 GET health/checks/protocol-listener/amqp,mqtt",
        "200 GET health/checks/is-in-service",
        "200 GET health/checks/ready-to-serve-clients",
        "200 GET health/checks/node-is-quorum-critical",
        "200 GET health/checks/below-node-connection-limit",
        "200 GET health/checks/certificate-expiration/1/months",
        "400 GET health/checks/certificate-expiration/1/x",
        "200 GET healthchecks/node/phalanx@node-1",
        "404 GET healthchecks/node/x",
        "204 PUT feature-flags/quorum_queue/enable",
        "404 PUT feature-flags/time_travel/enable",
        "200 GET parameters/shovel",
        "404 GET parameters/shovel/x",
        "200 GET parameters/federation-upstream",
        "201 PUT users/ann",
        "200 GET user-limits/ann",
        "200 GET users/ann/topic-permissions",
        "200 GET vhost-limits/%2F",
        "200 GET vhosts/%2F/topic-permissions",
        "404 GET user-limits/x",
        "200 GET users/ann/permissions",
        "404 GET users/x/permissions",
        "404 GET vhosts/x/permissions",
        "200 GET deprecated-features",
        "200 GET nodes/phalanx@node-1",
        "200 GET stream/consumers/%2F",
        "404 GET federation-links/x",
        "200 GET vhosts/%2F/connections",
        "404 GET vhosts/x/connections",
        "404 GET vhosts/x/channels",
        "404 GET consumers/x",
        "404 GET connections/x/channels",
        "503 GET health/checks/protocol-listener/amqp10",
        "204 POST rebalance/queues",
    ] {
        fixture.call(line).await;
    }
    assert!(fixture.call("200 GET nodes/phalanx@node-1/memory").await["memory"]["total"]["rss"].is_u64());
}

#[tokio::test(start_paused = true)]
async fn what_phalanx_does_not_have_is_refused_by_its_name() {
    let fixture = Fixture::start().await;
    for (path, word) in [
        ("parameters/shovel/%2F/s", "shovels"),
        ("topic-permissions/%2F/ann", "topic permissions"),
        ("vhost-limits/%2F/max-exchanges", "no limit 'max-exchanges'"),
        ("global-parameters/mqtt_port_to_vhost_mapping", "MQTT"),
    ] {
        let error = fixture.call(&format!(r#"400 PUT {path} {{"value":1}}"#)).await;
        assert!(error["reason"].as_str().unwrap().contains(word), "{error}");
    }
}

#[tokio::test(start_paused = true)]
async fn guest_can_be_given_a_permission_only_in_dev() {
    let mut fixture = Fixture::start().await;
    let grant = r#"PUT permissions/%2F/guest {"configure":".*","write":".*","read":".*"}"#;
    fixture.call(&format!("400 {grant}")).await;
    let settings = Settings { is_dev: true, ..Settings::default() };
    let callers = fixture.api.gateway.callers().clone();
    fixture.api.gateway = AmqpGateway::new(settings, callers, &Metrics::default(), CancellationToken::new());
    fixture.call(&format!("201 {grant}")).await;
    assert_eq!(fixture.call("200 GET permissions/%2F/guest").await["write"], ".*");
}

#[tokio::test(start_paused = true)]
async fn a_protected_host_stays_also_after_a_change_and_an_import() {
    let fixture = Fixture::start().await;
    fixture.call("404 POST vhosts/shop/deletion/protection").await;
    fixture.call("201 PUT vhosts/shop").await;
    fixture.call("204 POST vhosts/shop/deletion/protection").await;
    let definitions = fixture.call("200 GET definitions").await;
    for line in [
        "204 PUT vhosts/shop",
        "412 DELETE vhosts/shop",
        "204 DELETE vhosts/shop/deletion/protection",
        "204 DELETE vhosts/shop",
        &format!("204 POST definitions {definitions}"),
        "412 DELETE vhosts/shop",
    ] {
        fixture.call(line).await;
    }
}

#[tokio::test(start_paused = true)]
async fn global_parameters_are_kept_and_name_the_cluster() {
    let fixture = Fixture::start().await;
    fixture.call(r#"201 PUT global-parameters/owner {"value":{"team":7}}"#).await;
    let definitions = fixture.call("200 GET definitions").await;
    for line in [
        "204 DELETE global-parameters/owner",
        "404 DELETE global-parameters/owner",
        &format!("204 POST definitions {definitions}"),
        r#"400 PUT global-parameters/cluster_name {"value":1}"#,
        r#"204 PUT cluster-name {"name":"north"}"#,
    ] {
        fixture.call(line).await;
    }
    assert_eq!(fixture.call("200 GET global-parameters/owner").await["value"], json!({"team": 7}));
    assert_eq!(fixture.call("200 GET overview").await["cluster_name"], "north");
}

#[tokio::test(start_paused = true)]
async fn global_parameters_of_level_10_are_read_and_written_alike() {
    let fixture = Fixture::start().await;
    let records = fixture.broker.client().await.unwrap().records();
    for line in include_str!("../../../tests/golden/records-10-parameters.txt").lines() {
        let (kind, rest) = line.split_once(' ').unwrap();
        let (name, value) = rest.split_once(' ').unwrap();
        records.put(kind, name, value, None).await.unwrap();
        let read = fixture.call(&format!("200 GET global-parameters/{name}")).await;
        fixture.call(&format!("204 DELETE global-parameters/{name}")).await;
        fixture.call(&format!("201 PUT global-parameters/{name} {read}")).await;
        assert_eq!(records.get(kind, name).await.unwrap().unwrap().value, value.as_bytes());
    }
}

#[tokio::test(start_paused = true)]
async fn a_global_parameter_among_the_topology_is_read_replaced_and_deleted() {
    let fixture = Fixture::start().await;
    let line = include_str!("../../../tests/golden/records-10.txt").lines().next().unwrap();
    let (key, value) = line.split_once(' ').unwrap();
    fixture.broker.client().await.unwrap().records().put("~gateway.amqp", key, value, None).await.unwrap();
    assert_eq!(fixture.call("200 GET global-parameters/cluster_tags").await["value"]["region"], "north");
    fixture.call(r#"204 PUT global-parameters/cluster_tags {"value":1}"#).await;
    assert_eq!(fixture.call("200 GET global-parameters/cluster_tags").await["value"], 1);
    fixture.call("204 DELETE global-parameters/cluster_tags").await;
    fixture.call("404 GET global-parameters/cluster_tags").await;
}

#[tokio::test(start_paused = true)]
async fn users_without_permissions_are_found_and_deleted_together() {
    let fixture = Fixture::start().await;
    for line in ["201 PUT users/ann", "201 PUT users/bob", r#"201 PUT permissions/%2F/ann {"read":".*"}"#] {
        fixture.call(line).await;
    }
    let found = fixture.call("200 GET users/without-permissions?columns=name").await;
    assert_eq!(found, json!([{"name": "bob"}]));
    fixture.call(r#"204 POST users/bulk-delete {"users":["bob","nobody","ann","bob"]}"#).await;
    assert_eq!(fixture.call("200 GET users").await, json!([]));
}

#[tokio::test(start_paused = true)]
async fn an_impersonator_is_reported_and_cannot_forge_a_user_id() {
    let fixture = Fixture::start().await;
    let document = json!({"users": [{"name": "guest", "tags": ["impersonator"]}]});
    let report = fixture.call(&format!("200 POST definitions {document}")).await;
    assert!(report.to_string().contains("impersonator"), "{report}");
    let message = json!({"payload": "", "properties": {"user_id": "ann"}});
    fixture.call(&format!("400 POST exchanges/%2F/amq.direct/publish {message}")).await;
}

#[tokio::test(start_paused = true)]
async fn what_a_release_took_without_effect_stays_accepted() {
    let fixture = Fixture::start().await;
    for line in [
        r#"201 PUT vhosts/shop {"protected_from_deletion":1}"#,
        r#"201 PUT queues/shop/q {"durable":true,"type":"quorum","arguments":{"x-delayed-retry-min":"x"}}"#,
        "200 GET queues/shop/q?lengths_age=60&lengths_incr=5",
    ] {
        fixture.call(line).await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_policy_for_delayed_retries_needs_a_minimum_which_an_operator_can_raise() {
    let fixture = Fixture::start().await;
    for (request, definition) in [
        ("400 PUT policies", json!({"delayed-retry-type": "all"})),
        ("400 PUT policies", json!({"delayed-retry-min": 5, "delayed-retry-max": 4})),
        ("201 PUT policies", json!({"delayed-retry-type": "all", "delayed-retry-min": 5})),
        ("201 PUT operator-policies", json!({"delayed-retry-min": 9})),
    ] {
        let policy = json!({"pattern": "q", "apply-to": "queues", "definition": definition});
        fixture.call(&format!("{request}/%2F/p {policy}")).await;
    }
    fixture.call(r#"201 PUT queues/%2F/q {"durable":true,"type":"quorum"}"#).await;
    let queue = fixture.call("200 GET queues/%2F/q").await;
    assert_eq!(queue["effective_policy_definition"]["delayed-retry-min"], 9);
}

#[tokio::test(start_paused = true)]
async fn a_client_is_warned_of_what_has_no_effect() {
    let fixture = Fixture::start().await;
    for (method, path, body, word) in [
        ("PUT", "/api/vhosts/shop", r#"{"tracing":true}"#, "tracing"),
        ("PUT", "/api/vhosts/shop", r#"{"protected_from_deletion":1}"#, "protected"),
        ("PUT", "/api/users/ann", r#"{"tags":"impersonator"}"#, "impersonator"),
        ("PUT", "/api/policies/shop/p", r#"{"pattern":"x","definition":{"expires":40000000000}}"#, "expires"),
        ("PUT", "/api/queues/%2F/q", r#"{"arguments":{"x-expires":40000000000}}"#, "expires"),
        ("GET", "/api/queues?lengths_age=60&lengths_incr=5", "", "samples"),
    ] {
        let request = http::Request::builder().method(method).uri(path);
        let request =
            request.header("authorization", "Basic Z3Vlc3Q6Z3Vlc3Q=").body(bytes::Bytes::from(body));
        let response = fixture.api.respond(request.unwrap()).await;
        assert!(response.status().is_success(), "{response:?}");
        assert!(response.headers()["warning"].to_str().unwrap().contains(word), "{response:?}");
    }
    let report = fixture.call(r#"200 POST definitions {"vhosts":[{"name":"shop","tracing":true}]}"#).await;
    assert!(report.to_string().contains("tracing"), "{report}");
}

#[tokio::test(start_paused = true)]
async fn an_argument_of_a_queue_without_a_value_is_shown_as_undefined() {
    let fixture = Fixture::start().await;
    fixture.call(r#"201 PUT queues/%2F/q {"durable":true,"arguments":{"note":null}}"#).await;
    assert_eq!(fixture.call("200 GET queues/%2F/q").await["arguments"]["note"], "undefined");
}

const CHECKS_OF_THE_CLUSTER: [&str; 9] = [
    "health/checks/alarms",
    "health/checks/local-alarms",
    "health/checks/virtual-hosts",
    "health/checks/is-in-service",
    "health/checks/ready-to-serve-clients",
    "health/checks/metadata-store/initialized",
    "health/checks/node-is-quorum-critical",
    "healthchecks/node",
    "aliveness-test/%2F",
];

/// The status of a check, and how long it has taken.
async fn check(api: &ManagementApi, path: &str) -> (u16, Duration) {
    let request = Request::get(format!("/api/{path}")).header("authorization", "Basic Z3Vlc3Q6Z3Vlc3Q=");
    let began = tokio::time::Instant::now();
    (api.respond(request.body(Bytes::new()).unwrap()).await.status().as_u16(), began.elapsed())
}

#[tokio::test(start_paused = true)]
async fn without_a_quorum_health_checks_fail_within_seconds() {
    for is_silent in [false, true] {
        let mut cluster = phalanx_memory::MemoryCluster::start().await;
        let api = api_over(cluster.client(1));
        assert_eq!(check(&api, CHECKS_OF_THE_CLUSTER[0]).await.0, 200);
        if is_silent {
            cluster.silence(1);
        } else {
            cluster.lose_majority().await;
        }
        for path in CHECKS_OF_THE_CLUSTER {
            let (status, took) = check(&api, path).await;
            assert!(status == 503 && took < Duration::from_secs(6), "{path}: {status} after {took:?}");
        }
        assert_eq!(check(&api, "health/checks/port-listener/5672").await.0, 200);
    }
}

#[tokio::test(start_paused = true)]
async fn a_slow_health_check_does_not_fail_while_there_is_a_quorum() {
    let mut cluster = phalanx_memory::MemoryCluster::start().await;
    cluster.crash(3).await;
    let client = cluster.client(1);
    client.admin().create_queue("served", Default::default()).await.unwrap();
    let failed = tokio::time::timeout(Duration::from_secs(30), health::fail_without_quorum(&client)).await;
    assert!(failed.is_err());
}
