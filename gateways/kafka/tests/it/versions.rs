//! What only the oldest or the newest versions of calls have.

use std::time::Duration;

use phalanx_client::TopicSettings;
use phalanx_gateway_kafka::codec::messages::*;
use phalanx_gateway_kafka::codec::{ApiKey, ErrorCode};
use phalanx_kafka_records::{MessageFormat, MessageSetWriter, from_message_set};

use crate::support::*;

async fn fetch_in(client: &mut TestClient, version: i16, id: u128, offset: i64) -> FetchPartitionData {
    let mut request = fetch(&[(0, offset)], 0);
    request.topics[0].topic_id = id;
    client.call_in(version, request).await.responses.remove(0).partitions.remove(0)
}

#[tokio::test(start_paused = true)]
async fn each_version_of_fetch_reads_what_each_version_of_produce_wrote() {
    let (fixture, mut client) = Fixture::start(&[]).await;
    for version in ApiKey::Produce.versions() {
        let mut records = batch(&["a"]);
        if version < 3 {
            let format = if version < 2 { MessageFormat::WithoutTime } else { MessageFormat::WithTime };
            records = MessageSetWriter::new(format, 0, 0).convert(records).unwrap().into();
        }
        assert_eq!(produced(&client.call_in(version, produce(0, records)).await), Ok(version.into()));
    }
    let id = client.metadata("t", 0).await.topic_id;
    for version in ApiKey::Fetch.versions() {
        // This gateway has not heard of the topic yet.
        let mut partition = fetch_in(&mut fixture.successor(), version, id, 0).await;
        if version < 4 {
            partition.records =
                from_message_set(partition.records.to_bytes(), 0).unwrap().bytes().clone().into();
        }
        assert_eq!(values(&partition), log(&["a"; 13]), "version {version}");
    }
}

#[tokio::test(start_paused = true)]
async fn an_old_consumer_gets_records_from_its_offset_within_its_limit_unless_the_topic_forbids_it() {
    let (_fixture, mut client) = Fixture::start(&[]).await;
    client.produce(batch(&["a", "b", "c"])).await.unwrap();
    let response = client.call_in(3, FetchRequest { max_bytes: 1, ..fetch(&[(0, 1)], 0) }).await;
    let set = response.responses[0].partitions[0].records.to_bytes();
    assert_eq!(set[..8], 1_i64.to_be_bytes());
    assert_eq!(from_message_set(set.clone(), 0).unwrap().count(), 1);
    for damaged in [set.slice(..set.len() - 1), [&set[..set.len() - 1], b"x"].concat().into()] {
        assert_eq!(produced(&client.call_in(2, produce(0, damaged)).await), Err(ErrorCode::CorruptMessage));
    }
    assert_eq!(client.set("message.downconversion.enable", "false").await, ErrorCode::None);
    assert_eq!(fetch_in(&mut client, 3, 0, 0).await.error_code, ErrorCode::UnsupportedVersion);
}

#[tokio::test(start_paused = true)]
async fn an_id_names_one_topic_and_no_later_one_of_its_name() {
    let (fixture, mut client) = Fixture::start(&[]).await;
    fixture.native.admin().create_topic("native", TopicSettings::default()).await.unwrap();
    let old = client.metadata("t", 0).await.topic_id;
    client.recreate().await;
    let delete = |id| DeleteTopicsRequest {
        topics: vec![DeleteTopicState { name: None, topic_id: id }],
        ..Default::default()
    };
    for id in [old, 1 << 100] {
        assert_eq!(client.metadata("", id).await.error_code, ErrorCode::UnknownTopicId);
        assert_eq!(client.metadata("", id).await.name, None);
        assert_eq!(fetch_in(&mut client, 13, id, 0).await.error_code, ErrorCode::UnknownTopicId);
        assert_eq!(client.call_in(6, delete(id)).await.responses[0].error_code, ErrorCode::UnknownTopicId);
    }
    for name in ["t", "native"] {
        let id = client.metadata(name, 0).await.topic_id;
        assert_eq!(fixture.successor().metadata("", id).await.name.unwrap(), name);
        assert_eq!(client.call_in(6, delete(id)).await.responses[0].error_code, ErrorCode::None);
        assert_eq!(client.metadata(name, 0).await.error_code, ErrorCode::UnknownTopicOrPartition);
    }
}

#[tokio::test(start_paused = true)]
async fn an_offset_keeps_its_leader_epoch_and_its_own_retention() {
    let (fixture, mut client) = Fixture::start(&[]).await;
    let partitions = vec![OffsetCommitRequestPartition {
        committed_offset: 5,
        committed_leader_epoch: 3,
        ..Default::default()
    }];
    let topics = vec![OffsetCommitRequestTopic { name: "t".into(), partitions }];
    let commit =
        OffsetCommitRequest { group_id: "g".into(), retention_time_ms: 1, topics, ..Default::default() };
    client.call(commit.clone()).await;
    let mut client = fixture.configured("{}").connect();
    let fetched = client.call_in(5, OffsetFetchRequest { group_id: "g".into(), ..Default::default() }).await;
    assert_eq!(fetched.topics[0].partitions[0].committed_leader_epoch, 3);
    client.call_in(2, commit).await;
    assert_eq!(client.committed_after_sweep().await, Ok(-1));
}

#[tokio::test(start_paused = true)]
async fn a_response_counts_in_the_pool_with_its_real_size() {
    let (fixture, mut client) = Fixture::start(&[]).await;
    client.produce(batch(&[&"x".repeat(100_000)])).await.unwrap();
    for version in [3, 12] {
        let mut slow = fixture.gateway.connect();
        slow.send_in(version, FetchRequest { max_bytes: 1, ..fetch(&[(0, 0)], 0) }).await;
        tokio::time::sleep(Duration::from_secs(1)).await;
        assert_eq!(fixture.gateway.metric("phalanx_kafka_memory_bytes{pool=\"responses\"}") / 1000, 200);
    }
}

#[test]
fn a_record_that_is_left_out_of_a_message_set_takes_no_memory() {
    let writer = MessageSetWriter::new(MessageFormat::WithTime, 0, 100);
    let set = writer.convert(batch(&["a", &"x".repeat(100_000)])).unwrap();
    assert!((1..100).contains(&set.capacity()));
}
