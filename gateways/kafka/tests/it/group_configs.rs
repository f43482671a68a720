//! Settings of groups.

use std::time::Duration;

use phalanx_client::AccessAction;
use phalanx_gateway::{AccessKey, Directory, Resource};
use phalanx_gateway_kafka::codec::ErrorCode;
use phalanx_gateway_kafka::codec::messages::*;
use tokio::time::sleep;

use crate::consumers::TestConsumer;
use crate::support::*;

const GROUP: i8 = 32;
const RECORD_KIND: &str = "~gateway.kafka.group";
const SESSION: &str = "consumer.session.timeout.ms";
const HEARTBEAT: &str = "consumer.heartbeat.interval.ms";

/// Changes a setting of the group `g`.
pub async fn set_for_group(client: &mut TestClient, name: &str, value: &str) -> ErrorCode {
    let configs = vec![AlterableConfig { name: name.into(), config_operation: 0, value: Some(value.into()) }];
    let resources =
        vec![IncrementalAlterConfigsResource { resource_type: GROUP, resource_name: "g".into(), configs }];
    client.call(IncrementalAlterConfigsRequest { resources, validate_only: false }).await.responses[0]
        .error_code
}

/// The value and its source.
async fn shown(client: &mut TestClient, name: &str) -> (String, i8) {
    let resources = vec![DescribeConfigsResource {
        resource_type: GROUP,
        resource_name: "g".into(),
        configuration_keys: Some(vec![name.into()]),
    }];
    let response = client.call(DescribeConfigsRequest { resources, ..Default::default() }).await;
    let config = &response.results[0].configs[0];
    (config.value.clone().unwrap(), config.config_source)
}

#[tokio::test(start_paused = true)]
async fn settings_keep_their_stored_form_and_any_gateway_shows_and_replaces_them() {
    let (fixture, ref mut client) = Fixture::start(&[]).await;
    assert_eq!(shown(client, SESSION).await, ("45000".into(), 5));
    assert_eq!(set_for_group(client, SESSION, " 50000").await, ErrorCode::None);
    let record = fixture.native.records().list(RECORD_KIND, "").await.unwrap().remove(0);
    assert_eq!(record.key, "cd0aa9856147b6c5b4ff2b7dfee5da20aa38253099ef1b4a64aced233c9afe29");
    assert_eq!(&record.value[..], br#"{"group":"g","configs":{"consumer.session.timeout.ms":"50000"}}"#);

    let client = &mut fixture.configured(r#"{"consumer_session_timeout_ms": 20000}"#).connect();
    for (only_validates, value, source) in [(true, "50000", 8), (false, "20000", 4)] {
        let resources = vec![AlterConfigsResource {
            resource_type: GROUP,
            resource_name: "g".into(),
            configs: Vec::new(),
        }];
        client.call(AlterConfigsRequest { resources, validate_only: only_validates }).await;
        assert_eq!(shown(client, SESSION).await, (value.into(), source));
    }
    assert!(fixture.native.records().list(RECORD_KIND, "").await.unwrap().is_empty());
}

#[tokio::test(start_paused = true)]
async fn values_are_checked_against_the_bounds_of_the_operator() {
    let (fixture, _client) = Fixture::start(&[]).await;
    let client = &mut fixture.configured(r#"{"consumer_session_timeout_ms_min": 2000}"#).connect();
    assert_eq!(set_for_group(client, "retention.ms", "1").await, ErrorCode::InvalidConfig);
    for (name, wrong, right) in [
        (SESSION, "60001", "60000"),
        (SESSION, "5000", "5001"),
        ("share.delivery.count.limit", "11", "10"),
        ("share.auto.offset.reset", "none", "by_duration:PT1H"),
        ("share.isolation.level", "READ_COMMITTED", "read_committed"),
        ("share.renew.acknowledge.enable", "no", "FALSE"),
        ("errors.deadletterqueue.topic.name", "__dead", "dlq.dead"),
        ("streams.rack.aware.assignment.tags", "a,a", "a, b"),
    ] {
        assert_eq!(set_for_group(client, name, wrong).await, ErrorCode::InvalidConfig, "{name}");
        assert_eq!(set_for_group(client, name, right).await, ErrorCode::None, "{name}");
    }
}

#[tokio::test(start_paused = true)]
async fn members_go_by_the_times_of_their_group_within_the_current_bounds() {
    let (fixture, ref mut client) = Fixture::start(&[]).await;
    for (name, value) in
        [(SESSION, "60000"), (HEARTBEAT, "9000"), ("consumer.assignment.interval.ms", "15000")]
    {
        assert_eq!(set_for_group(client, name, value).await, ErrorCode::None);
    }
    let [mut first, mut second] = ["a", "b"].map(TestConsumer::new);
    for _ in 0..2 {
        assert_eq!([first.beat(client).await, second.beat(client).await], [Ok(2), Ok(0)]);
    }
    sleep(Duration::from_secs(55)).await;
    assert_eq!(first.beat(client).await, Ok(1));
    assert_eq!(client.call(second.0.clone()).await.heartbeat_interval_ms, 9000);
    sleep(Duration::from_secs(61)).await;
    assert_eq!(second.beat(client).await, Err(ErrorCode::UnknownMemberId));
    let client = &mut fixture.configured(r#"{"consumer_heartbeat_interval_ms_max": 7000}"#).connect();
    assert_eq!(client.call(TestConsumer::new("c").0).await.heartbeat_interval_ms, 7000);
}

/// Anybody may look at the group `g`, and nothing else.
struct OnlyObserving;

impl Directory for OnlyObserving {
    fn access_key(&self, _: &str) -> Option<AccessKey> {
        None
    }
    fn is_proof_required(&self) -> bool {
        true
    }
    fn allows(&self, _: &str, action: AccessAction, resource: Resource<'_>, _: Option<&'static str>) -> bool {
        action == AccessAction::Observe && matches!(resource, Resource::Name { name: "~kafka.group.g", .. })
    }
}

#[tokio::test(start_paused = true)]
async fn an_observer_of_a_group_gets_at_neither_its_settings_nor_its_topics() {
    let (fixture, mut client) = Fixture::start(&[]).await;
    TestConsumer::new("a").beat(&mut client).await.unwrap();
    fixture.gateway.shutdown.cancel();
    let mut settings = alone();
    settings.allows_anonymous = true;
    let client = &mut TestGateway::start(&fixture.native, settings, OnlyObserving).connect();
    assert_eq!(set_for_group(client, SESSION, "50000").await, ErrorCode::GroupAuthorizationFailed);
    let resources = vec![DescribeConfigsResource {
        resource_type: GROUP,
        resource_name: "g".into(),
        configuration_keys: None,
    }];
    let response = client.call(DescribeConfigsRequest { resources, ..Default::default() }).await;
    assert_eq!(response.results[0].error_code, ErrorCode::GroupAuthorizationFailed);
    let request = ConsumerGroupDescribeRequest { group_ids: vec!["g".into()], ..Default::default() };
    assert_eq!(client.call(request).await.groups[0].error_code, ErrorCode::TopicAuthorizationFailed);
}
