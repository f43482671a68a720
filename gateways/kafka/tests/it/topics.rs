use std::time::Duration;

use phalanx_client::QueueSettings;
use phalanx_gateway_kafka::codec::ErrorCode;
use phalanx_gateway_kafka::codec::messages::*;

use crate::support::*;

async fn partitions(client: &mut TestClient, name: &str, allows_creation: bool) -> Result<usize, ErrorCode> {
    let topics = Some(vec![MetadataRequestTopic { name: name.into(), topic_id: 0 }]);
    let topic = &client
        .call(MetadataRequest { topics, allow_auto_topic_creation: allows_creation, ..Default::default() })
        .await
        .topics[0];
    outcome(topic.error_code, topic.partitions.len())
}

#[tokio::test(start_paused = true)]
async fn a_topic_is_created_once_and_only_if_it_makes_sense() {
    let (_fixture, mut client) = Fixture::start(&[]).await;
    assert_eq!(client.create("t", 1, &[]).await, ErrorCode::TopicAlreadyExists);
    assert_eq!(client.create("t~0", 1, &[]).await, ErrorCode::InvalidTopic);
    assert_eq!(client.create("u", 10_001, &[]).await, ErrorCode::InvalidPartitions);
    assert_eq!(client.create("u", 1, &[("retention.ms", "soon")]).await, ErrorCode::InvalidConfig);
    assert_eq!(client.create("u", 1, &[("retention", "1")]).await, ErrorCode::InvalidConfig);
    assert_eq!(partitions(&mut client, "u", false).await, Err(ErrorCode::UnknownTopicOrPartition));
    assert_eq!(partitions(&mut client, "u", true).await, Ok(1));
    assert_eq!(client.create(&"n".repeat(249), 1, &[("retention.ms", "-1")]).await, ErrorCode::None);
}

#[tokio::test(start_paused = true)]
async fn a_topic_that_cannot_get_all_partitions_leaves_nothing() {
    let (fixture, mut client) = Fixture::start(&[]).await;
    fixture.native.admin().create_queue("u~1", QueueSettings::default()).await.unwrap();
    assert_eq!(client.create("u", 2, &[]).await, ErrorCode::PolicyViolation);
    assert_eq!(partitions(&mut client, "u", false).await, Err(ErrorCode::UnknownTopicOrPartition));
    assert_eq!(fixture.native.admin().list_topics().await.unwrap().len(), 2);
}

#[tokio::test(start_paused = true)]
async fn what_a_gateway_has_left_half_done_is_finished_by_the_next() {
    let (fixture, mut client) = Fixture::start(&[]).await;
    let (records, kind) = (fixture.native.records(), "~gateway.kafka.topic");
    records.put(kind, "u", r#"{"id":1,"partitions":3,"changing":true}"#, None).await.unwrap();
    assert_eq!(partitions(&mut client, "u", false).await, Ok(3));

    client.produce(batch(&["old"])).await.unwrap();
    let row = String::from_utf8(records.get(kind, "t").await.unwrap().unwrap().value.into()).unwrap();
    records.put(kind, "t", row.replace(r#""deleting":false"#, r#""deleting":true"#), None).await.unwrap();
    assert_eq!(client.create("t", 1, &[]).await, ErrorCode::None);
    assert_eq!(client.read(0).await, log(&[]));
}

#[tokio::test(start_paused = true)]
async fn settings_reach_all_partitions() {
    let (fixture, mut client) = Fixture::start(&[]).await;
    assert_eq!(client.set("retention.ms", "5000").await, ErrorCode::None);
    for log in ["t~0", "t~1"] {
        let settings = fixture.native.admin().topic_info(log).await.unwrap().topic.settings;
        assert_eq!(settings.retain, Some(Duration::from_secs(5)));
    }
}

#[tokio::test(start_paused = true)]
async fn a_name_collides_with_one_that_differs_in_dots_and_underscores_until_that_is_deleted() {
    let (fixture, mut client) = Fixture::start(&[]).await;
    fixture.successor().create("a.b", 1, &[]).await;
    assert_eq!(client.create("a_b", 1, &[]).await, ErrorCode::InvalidTopic);
    assert_eq!(partitions(&mut client, "a_b", true).await, Err(ErrorCode::InvalidTopic));
    client.call(DeleteTopicsRequest { topic_names: vec!["a.b".into()], ..Default::default() }).await;
    assert_eq!(client.create("a_b", 1, &[]).await, ErrorCode::None);
}

#[tokio::test(start_paused = true)]
async fn a_topic_that_is_named_twice_is_neither_created_nor_grown_nor_deleted() {
    let (_fixture, mut client) = Fixture::start(&[]).await;
    let topics = vec![CreatableTopic { name: "u".into(), ..Default::default() }; 2];
    let created = client.call(CreateTopicsRequest { topics, ..Default::default() }).await.topics;
    let topics = vec![CreatePartitionsTopic { name: "t".into(), count: 3, assignments: None }; 2];
    let grown = client.call(CreatePartitionsRequest { topics, ..Default::default() }).await.results;
    let deleted = client
        .call(DeleteTopicsRequest { topic_names: vec!["t".into(); 2], ..Default::default() })
        .await
        .responses;
    assert_eq!(
        [created[0].error_code, grown[0].error_code, deleted[0].error_code],
        [ErrorCode::InvalidRequest; 3]
    );
    assert_eq!(partitions(&mut client, "t", false).await, Ok(2));
    assert_eq!(partitions(&mut client, "u", false).await, Err(ErrorCode::UnknownTopicOrPartition));
}

#[tokio::test(start_paused = true)]
async fn an_assignment_names_each_partition_and_only_brokers_that_exist() {
    let (_fixture, mut client) = Fixture::start(&[]).await;
    let invalid = ErrorCode::InvalidReplicaAssignment;
    for (index, brokers, error) in [
        (0, vec![7], invalid),
        (0, vec![1, 1], invalid),
        (0, vec![], invalid),
        (1, vec![1], invalid),
        (0, vec![1], ErrorCode::None),
    ] {
        let assignments =
            vec![CreatableReplicaAssignment { partition_index: index, broker_ids: brokers.clone() }];
        let topics = vec![CreatableTopic { name: "u".into(), assignments, ..Default::default() }];
        assert_eq!(
            client.call(CreateTopicsRequest { topics, ..Default::default() }).await.topics[0].error_code,
            error
        );
        let assignments = Some(vec![CreatePartitionsAssignment { broker_ids: brokers }]);
        let topics = vec![CreatePartitionsTopic { name: "t".into(), count: 3 + index, assignments }];
        assert_eq!(
            client.call(CreatePartitionsRequest { topics, ..Default::default() }).await.results[0].error_code,
            error
        );
    }
}
