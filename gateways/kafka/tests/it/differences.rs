//! Rows of the manual's table of differences that no other test shows.

use std::time::Duration;

use bytes::Bytes;
use phalanx_gateway::OpenDirectory;
use phalanx_gateway_kafka::codec::messages::*;
use phalanx_gateway_kafka::codec::{ErrorCode, encode_request};
use phalanx_gateway_testkit::start_node;
use phalanx_kafka_records::{MessageFormat, MessageSetWriter, ProducerStamp};
use tokio::io::AsyncWriteExt as _;
use tokio::time::sleep;

use crate::consumers::TestConsumer;
use crate::group_versions::{commit, join, sync};
use crate::support::*;
use crate::transactions::{TIMEOUT, TestProducer};

/// The join of a static member that subscribes to the topic with this letter as its name.
fn subscribe(topic: u8) -> JoinGroupRequest {
    let mut request = join("i", &["range"]);
    request.protocol_type = "consumer".into();
    request.protocols[0].metadata = vec![0, 0, 0, 0, 0, 1, 0, 1, topic].into();
    request
}

async fn members(client: &mut TestClient) -> Vec<DescribedGroupMember> {
    let request = DescribeGroupsRequest { groups: vec!["g".into()], include_authorized_operations: false };
    client.call_in(5, request).await.groups.remove(0).members
}

/// A message set of the oldest format, whose LZ4 frame has one uncompressed block.
fn lz4_message_set(header_checksum: u8) -> Bytes {
    let inner = MessageSetWriter::new(MessageFormat::WithoutTime, 0, 0).convert(batch(&["a"])).unwrap();
    let mut frame = vec![0x04, 0x22, 0x4d, 0x18, 0x60, 0x40, header_checksum];
    frame.extend((inner.len() as u32 | 0x8000_0000).to_le_bytes());
    frame.extend(inner);
    frame.extend([0_u8; 4]);
    // The format, the codec, and a null key.
    let mut message = vec![0_u8, 3, 0xff, 0xff, 0xff, 0xff];
    message.extend((frame.len() as u32).to_be_bytes());
    message.extend(frame);
    let mut checksum = flate2::Crc::new();
    checksum.update(&message);
    let mut set = vec![0_u8; 8];
    set.extend((message.len() as u32 + 4).to_be_bytes());
    set.extend(checksum.sum().to_be_bytes());
    set.extend(message);
    set.into()
}

#[tokio::test(start_paused = true)]
async fn a_record_with_acks_1_survives_a_crash() {
    let (mut broker, native) = start_node().await;
    let mut client = TestGateway::start(&native, alone(), OpenDirectory).connect();
    client.create("t", 1, &[]).await;
    let response = client.call(ProduceRequest { acks: 1, ..produce(0, batch(&["a"])) }).await;
    assert_eq!(produced(&response), Ok(0));
    broker.crash().await;
    broker.restart().await.unwrap();
    sleep(Duration::from_secs(10)).await;
    assert_eq!(client.read(0).await, log(&["a"]));
}

#[tokio::test(start_paused = true)]
async fn no_leader_epochs_or_streams_groups_are_offered() {
    const STREAMS_GROUP_HEARTBEAT: i16 = 88;
    let (_fixture, mut client) = Fixture::start(&[]).await;
    assert_eq!(client.metadata("t", 0).await.partitions[0].leader_epoch, -1);
    let apis = client.call(ApiVersionsRequest::default()).await.api_keys;
    assert!(apis.iter().all(|api| api.api_key != STREAMS_GROUP_HEARTBEAT));
}

#[tokio::test(start_paused = true)]
async fn lz4_with_the_wrong_checksum_of_old_producers_is_refused() {
    let (_fixture, mut client) = Fixture::start(&[]).await;
    for (header_checksum, offset) in [(0x1a, None), (0x82, Some(0))] {
        let response = client.call_in(1, produce(0, lz4_message_set(header_checksum))).await;
        assert_eq!(produced(&response).ok(), offset);
    }
}

#[tokio::test(start_paused = true)]
async fn the_codec_of_a_topic_does_not_change_its_batches() {
    let (_fixture, mut client) = Fixture::start(&[("compression.type", "gzip")]).await;
    let sent = batch(&["a"]);
    client.produce(sent.clone()).await.unwrap();
    let response = client.call(fetch(&[(0, 0)], 0)).await;
    // The attributes, which name the codec, begin at byte 21.
    assert_eq!(response.responses[0].partitions[0].records.to_bytes()[21..], sent[21..]);
}

#[tokio::test(start_paused = true)]
async fn a_retry_adds_only_the_missing_parts_of_its_batch() {
    let (fixture, _) = Fixture::start(&[("cleanup.policy", "compact")]).await;
    fixture.gateway.shutdown.cancel();
    let mut settings = alone();
    // With such small calls, each record is a part.
    settings.request_bytes_max = 32 * 1024;
    let mut client = TestGateway::start(&fixture.native, settings, OpenDirectory).connect();
    let stamp = Some(ProducerStamp { id: 7, epoch: 0, sequence: 0, is_transactional: false });
    let texts = ["a", "b", "c", "d"].map(|letter| letter.repeat(5000));
    let texts = texts.each_ref().map(String::as_str);
    // A gateway that dies after the first part leaves this.
    assert_eq!(client.produce(batch_of(&texts[..1], stamp)).await, Ok(0));
    assert_eq!(client.produce(batch_of(&texts, stamp)).await, Ok(0));
    assert_eq!(client.read(0).await, log(&texts));
}

#[tokio::test(start_paused = true)]
async fn a_new_coordinator_restarts_the_timeout_of_a_transaction() {
    let (fixture, client) = Fixture::start(&[]).await;
    let mut producer = TestProducer::init(client).await;
    producer.stage("a", 1).await;
    sleep(TIMEOUT * 3 / 4).await;
    producer.client = fixture.configured(NO_DELAYS).connect();
    sleep(TIMEOUT * 3 / 4).await;
    assert_eq!(producer.end(true).await, ErrorCode::None);
}

#[tokio::test(start_paused = true)]
async fn a_transaction_shows_the_time_of_its_write_and_no_topic_of_offsets() {
    let (fixture, mut client) = Fixture::start(&[]).await;
    let mut producer = TestProducer::init(fixture.gateway.connect()).await;
    producer.stage("a", 1).await;
    let mut response = client.call(DescribeTransactionsRequest { transactional_ids: vec!["x".into()] }).await;
    let topics = response.transaction_states.remove(0).topics;
    assert!(topics.iter().map(|topic| topic.name.as_str()).eq(["t"]));
    let response = client.call(DescribeProducersRequest { topics }).await;
    assert!(
        response.topics[0].partitions[0].active_producers[0].last_timestamp > 1_000_000,
        "the record has 1000"
    );
}

#[tokio::test(start_paused = true)]
async fn the_last_stable_offset_is_never_before_the_start() {
    let (fixture, mut client) = Fixture::start(&[]).await;
    let mut producer = TestProducer::init(fixture.gateway.connect()).await;
    producer.begin().await;
    let stamp = ProducerStamp {
        id: producer.producer_id,
        epoch: producer.epoch,
        sequence: 0,
        is_transactional: true,
    };
    let mut request = produce(0, batch_of(&["a", "b"], Some(stamp)));
    request.transactional_id = Some("x".into());
    assert_eq!(produced(&producer.client.call(request).await), Ok(0));
    let partitions = vec![DeleteRecordsPartition { partition_index: 0, offset: 1 }];
    let topics = vec![DeleteRecordsTopic { name: "t".into(), partitions }];
    client.call(DeleteRecordsRequest { topics, timeout_ms: 0 }).await;
    assert_eq!(client.offset_at(1, -1).await, Ok(1));
}

#[tokio::test(start_paused = true)]
async fn a_member_of_a_group_that_is_gone_is_told_to_join_again() {
    let (_fixture, mut client) = Fixture::start(&[]).await;
    let mut member = TestConsumer::new("a");
    member.0.member_epoch = 1;
    assert_eq!(member.beat(&mut client).await, Err(ErrorCode::UnknownMemberId));
}

#[tokio::test(start_paused = true)]
async fn older_tools_see_the_members_of_the_consumer_protocol() {
    let (_fixture, mut client) = Fixture::start(&[]).await;
    TestConsumer::new("a").beat(&mut client).await.unwrap();
    assert_eq!(members(&mut client).await[0].member_id, "a");
}

#[tokio::test(start_paused = true)]
async fn requests_of_groups_are_checked_less_strictly() {
    let (_fixture, mut client) = Fixture::start(&[]).await;
    let joined = client.call(JoinGroupRequest { session_timeout_ms: 5000, ..subscribe(b't') }).await;
    assert_eq!([joined.error_code, sync(&mut client, &joined).await], [ErrorCode::None; 2]);
    let mut member = TestConsumer::new("a");
    member.0.group_id = "h".into();
    member.0.rack_id = Some(String::new());
    member.0.topic_partitions = None;
    assert_eq!(member.beat(&mut client).await, Ok(2));
    let request = OffsetCommitRequest {
        member_id: "a".into(),
        generation_id_or_member_epoch: member.0.member_epoch,
        ..commit("h", "")
    };
    assert_eq!(client.call_in(8, request).await.topics[0].partitions[0].error_code, ErrorCode::None);
    client.call(commit("", "")).await;
    assert_eq!(client.call(OffsetDeleteRequest::default()).await.error_code, ErrorCode::None);
}

#[tokio::test(start_paused = true)]
async fn a_restarted_static_member_brings_its_own_client_id_and_topics() {
    let (fixture, mut client) = Fixture::start(&[]).await;
    let joined = client.call(subscribe(b't')).await;
    sync(&mut client, &joined).await;
    let mut restarted = fixture.gateway.connect();
    restarted.socket.write_all(&encode_request(9, 1, "restarted", &subscribe(b't'))).await.unwrap();
    restarted.frame().await.unwrap();
    assert_eq!(members(&mut client).await[0].client_id, "restarted");
    assert_eq!(client.call(subscribe(b'u')).await.generation_id, joined.generation_id + 1);
}

#[tokio::test(start_paused = true)]
async fn a_group_with_members_lets_the_offsets_of_a_deleted_topic_expire() {
    let (fixture, _) = Fixture::start(&[]).await;
    let mut client = fixture.configured(r#"{"offsets_retention_ms": 1}"#).connect();
    let mut member = TestConsumer::new("a");
    member.0.subscribed_topic_names = Some(vec!["other".into()]);
    member.beat(&mut client).await.unwrap();
    assert_eq!(member.commit(&mut client).await, ErrorCode::None);
    // Retention goes by the clock of the machine.
    std::thread::sleep(Duration::from_millis(2));
    for is_deleted in [false, true] {
        if is_deleted {
            client.recreate().await;
        }
        for _ in 0..20 {
            sleep(Duration::from_secs(10)).await;
            member.beat(&mut client).await.unwrap();
        }
        let journal = fixture.native.log("~gateway.kafka.coordinator").fetch(0, 0).await.unwrap();
        let row = journal.messages.iter().rfind(|row| row.message.group == "offset/g/t/0");
        assert_eq!(row.is_none_or(|row| row.message.body.is_empty()), is_deleted);
    }
}

#[tokio::test(start_paused = true)]
async fn a_group_with_members_keeps_the_offsets_of_a_topic_that_it_does_not_read() {
    let (fixture, _) = Fixture::start(&[]).await;
    let mut client = fixture.configured(r#"{"offsets_retention_ms": 1}"#).connect();
    let mut member = TestConsumer::new("a");
    member.0.subscribed_topic_names = Some(vec!["other".into()]);
    member.beat(&mut client).await.unwrap();
    assert_eq!(member.commit(&mut client).await, ErrorCode::None);
    assert_eq!(client.committed_after_sweep().await, Ok(0));
}
