use std::io::Write as _;

use bytes::{BufMut as _, Bytes};
use phalanx_client::{SubscriptionSettings, TopicSettings};
use phalanx_gateway_kafka::codec::ErrorCode;
use phalanx_gateway_kafka::codec::messages::*;
use phalanx_kafka_records::ProducerStamp;

use crate::support::*;

fn numbered(epoch: i16, sequence: i32, values: &[&str]) -> Bytes {
    batch_of(values, Some(ProducerStamp { id: 7, epoch, sequence, is_transactional: false }))
}

/// A batch with a right length and checksum around anything.
fn forged(codec: i16, count: i32, records: &[u8]) -> Bytes {
    let mut bytes = [&batch(&["a"])[..61], records].concat();
    (&mut bytes[8..]).put_u32(49 + records.len() as u32);
    (&mut bytes[21..]).put_i16(codec);
    (&mut bytes[23..]).put_i32(count - 1);
    (&mut bytes[57..]).put_i32(count);
    let checksum = crc32c::crc32c(&bytes[21..]);
    (&mut bytes[17..]).put_u32(checksum);
    bytes.into()
}

fn gzip(bytes: &[u8]) -> Vec<u8> {
    let mut encoder = flate2::write::GzEncoder::new(Vec::new(), flate2::Compression::default());
    encoder.write_all(bytes).unwrap();
    encoder.finish().unwrap()
}

#[tokio::test(start_paused = true)]
async fn a_batch_is_one_message_and_counts_for_its_records() {
    let (fixture, mut client) = Fixture::start(&[]).await;
    assert_eq!(client.produce(batch(&["a", "b"])).await, Ok(0));
    assert_eq!(client.produce(batch(&["c"])).await, Ok(2));
    assert_eq!(client.read(1).await, log(&["a", "b", "c"]));
    assert_eq!(fixture.native.admin().topic_info("t~0").await.unwrap().stored, 2);
}

#[tokio::test(start_paused = true)]
async fn requests_that_are_sent_without_waiting_keep_their_order() {
    let (_fixture, mut client) = Fixture::start(&[]).await;
    for sequence in 0..200 {
        client.send(produce(0, numbered(0, sequence, &["a"]))).await;
    }
    for offset in 0..200 {
        assert_eq!(produced(&client.receive::<ProduceRequest>().await), Ok(offset));
    }
}

#[tokio::test(start_paused = true)]
async fn a_window_of_full_batches_keeps_its_order_in_each_partition_and_stores_a_retry_once() {
    let (_fixture, mut client) = Fixture::start(&[]).await;
    let value = "x".repeat(8 * 1024);
    let sequences: Vec<i32> = (0..12).chain(9..20).collect();
    for position in 0..sequences.len() + 5 {
        if let Some(answered) = position.checked_sub(5) {
            let response = client.receive::<ProduceRequest>().await;
            assert_eq!(produced(&response), Ok(i64::from(sequences[answered])));
            assert_eq!(response.responses[1].partition_responses[0].base_offset, answered as i64);
        }
        if let Some(sequence) = sequences.get(position) {
            let mut request = produce(0, numbered(0, *sequence, &[&value]));
            let records = batch(&["without a producer"]);
            request.topic_data.extend(produce(1, records).topic_data);
            client.send(request).await;
        }
    }
    assert_eq!([client.end_of(0).await, client.end_of(1).await], [Ok(20), Ok(23)]);
}

#[tokio::test(start_paused = true)]
async fn batches_without_acks_are_stored_in_order_although_their_connection_closes_within_a_round() {
    let (fixture, mut client) = Fixture::start(&[]).await;
    let values: Vec<String> = (0..5).map(|number| number.to_string().repeat(8 * 1024)).collect();
    for value in &values {
        client.send(ProduceRequest { acks: 0, ..produce(0, batch(&[value])) }).await;
    }
    drop(client);
    tokio::time::sleep(std::time::Duration::from_secs(1)).await;
    let stored = fixture.gateway.connect().read(0).await;
    assert!(stored.into_iter().map(|(_, value)| value).eq(values));
}

#[tokio::test(start_paused = true)]
async fn batches_share_a_call_only_as_far_as_the_node_takes_it() {
    let (fixture, mut client) = Fixture::start(&[]).await;
    let large = batch(&[&"x".repeat(400_000)]);
    let partitions = vec![PartitionProduceData { index: 0, records: large }; 5];
    let topics = vec![TopicProduceData { name: "t".into(), partition_data: partitions }];
    client.call(ProduceRequest { acks: -1, topic_data: topics, ..Default::default() }).await;
    assert_eq!(fixture.native.log("t~0").bounds().await.unwrap().end_offset, 5);
}

#[tokio::test(start_paused = true)]
async fn a_repeated_batch_is_stored_once_also_through_another_gateway() {
    let (fixture, mut client) = Fixture::start(&[]).await;
    assert_eq!(client.produce(numbered(0, 0, &["a", "b"])).await, Ok(0));
    let mut other = fixture.successor();
    assert_eq!(other.produce(numbered(0, 0, &["a", "b"])).await, Ok(0));
    assert_eq!(other.produce(numbered(0, 3, &["d"])).await, Err(ErrorCode::OutOfOrderSequenceNumber));
    assert_eq!(other.produce(numbered(1, 0, &["c"])).await, Ok(2));
    assert_eq!(client.produce(numbered(0, 2, &["x"])).await, Err(ErrorCode::InvalidProducerEpoch));
    assert_eq!(client.read(0).await, log(&["a", "b", "c"]));
}

#[tokio::test(start_paused = true)]
async fn a_producer_goes_on_with_its_oldest_batch_in_a_topic_that_was_created_again() {
    let (_fixture, mut client) = Fixture::start(&[]).await;
    client.produce(numbered(0, 0, &["old"])).await.unwrap();
    client.recreate().await;
    let (first, second) = (numbered(0, 1, &["a"]), numbered(0, 2, &["b"]));
    for batch in [&second, &first, &second] {
        assert_eq!(client.produce(batch.clone()).await, Err(ErrorCode::NotEnoughReplicas));
    }
    assert_eq!([client.produce(first).await, client.produce(second).await], [Ok(0), Ok(1)]);
}

#[tokio::test(start_paused = true)]
async fn a_batch_behind_one_that_will_be_retried_is_retried_too() {
    let (fixture, mut client) = Fixture::start(&[]).await;
    let admin = fixture.native.admin();
    client.call(DeleteTopicsRequest { topic_names: vec!["t".into()], ..Default::default() }).await;
    let second = numbered(0, 1, &["b", "c"]);
    let third = numbered(0, 3, &["d"]);
    assert_eq!(client.produce(second.clone()).await, Err(ErrorCode::UnknownTopicOrPartition));
    admin.create_topic("t", TopicSettings { length_max: Some(2), ..Default::default() }).await.unwrap();
    admin.create_subscription("t", "s", SubscriptionSettings::default()).await.unwrap();
    assert_eq!(client.produce(numbered(0, 0, &["a"])).await, Ok(0));
    assert_eq!(client.produce(third.clone()).await, Err(ErrorCode::NotEnoughReplicas));

    // This time the log refuses the earlier batch, because it is full.
    let mut other = fixture.successor();
    assert_eq!(other.produce(third.clone()).await, Err(ErrorCode::OutOfOrderSequenceNumber));
    for batch in [&second, &third] {
        assert_eq!(other.produce(batch.clone()).await, Err(ErrorCode::NotEnoughReplicas));
    }
    admin.extended().update_topic("t", TopicSettings::default().into(), None, None).await.unwrap();
    assert_eq!([other.produce(second).await, other.produce(third).await], [Ok(1), Ok(3)]);
    assert_eq!(other.produce(numbered(0, 5, &["f"])).await, Err(ErrorCode::OutOfOrderSequenceNumber));
}

#[tokio::test(start_paused = true)]
async fn a_subscription_gets_each_record_as_a_message() {
    let (fixture, mut client) = Fixture::start(&[]).await;
    client.produce(numbered(0, 0, &["a", "b"])).await.unwrap();
    let subscription =
        fixture.native.admin().create_subscription("t~0", "s", SubscriptionSettings::default()).await;
    client.send(produce(0, numbered(0, 2, &["c", "d"]))).await;
    client.send(produce(0, numbered(0, 4, &["e"]))).await;
    for offset in [2, 4] {
        assert_eq!(produced(&client.receive::<ProduceRequest>().await), Ok(offset));
    }
    let mut consumer = fixture.native.consumer(subscription.unwrap().queue).open().await.unwrap();
    for body in ["c", "d", "e"] {
        assert_eq!(consumer.next().await.unwrap().unwrap().body()[..], *body.as_bytes());
    }
    assert_eq!(client.read(0).await, log(&["a", "b", "c", "d", "e"]));
}

#[tokio::test(start_paused = true)]
async fn a_batch_that_is_not_what_it_claims_is_refused() {
    let (_fixture, mut client) = Fixture::start(&[]).await;
    let (good, mut flipped) = (batch(&["a", "b"]), batch(&["a"]).to_vec());
    flipped[62] ^= 1;
    let records = &good[61..];
    for (bad, error) in [
        (good.slice(..good.len() - 1), ErrorCode::CorruptMessage),
        (Bytes::new(), ErrorCode::CorruptMessage),
        (flipped.into(), ErrorCode::CorruptMessage),
        ([&good[..], &good[..]].concat().into(), ErrorCode::InvalidRecord),
        (forged(0, 1, records), ErrorCode::InvalidRecord),
        (forged(0, 0, &[]), ErrorCode::InvalidRecord),
        (forged(0, i32::MAX, records), ErrorCode::InvalidRecord),
        (forged(1, 3, &gzip(records)), ErrorCode::InvalidRecord),
        (forged(4, 2, records), ErrorCode::InvalidRecord),
        (forged(1 << 5, 2, records), ErrorCode::InvalidRecord),
        (batch(&[&"x".repeat(1 << 20)]), ErrorCode::MessageTooLarge),
    ] {
        assert_eq!(client.produce(bad).await, Err(error));
    }
    assert_eq!(client.produce(forged(1, 2, &gzip(records))).await, Ok(0), "nothing else was stored");
}

#[tokio::test(start_paused = true)]
async fn a_compression_bomb_is_refused_at_the_limit() {
    let (_fixture, mut client) = Fixture::start(&[]).await;
    let snappy_of_4_gib = [0xff, 0xff, 0xff, 0xff, 0x0f, 0, 0];
    // A frame of blocks that each repeat one byte 128 Ki times.
    let zstd_of_8_gib = [&[0x28, 0xb5, 0x2f, 0xfd, 0, 0x38][..], &[0x02, 0, 0x10, 0].repeat(65_536)].concat();
    let gzip_of_500_mib = gzip(&vec![0; 1 << 20]).repeat(500);
    for bomb in [forged(2, 1, &snappy_of_4_gib), forged(4, 1, &zstd_of_8_gib), forged(1, 1, &gzip_of_500_mib)]
    {
        let response = client.call(produce(0, bomb)).await;
        assert_eq!(produced(&response), Err(ErrorCode::MessageTooLarge));
        assert!(
            response.responses[0].partition_responses[0]
                .error_message
                .as_ref()
                .unwrap()
                .contains("without compression")
        );
    }
}

#[tokio::test(start_paused = true)]
async fn without_acks_a_batch_is_stored_and_an_error_closes_the_connection() {
    let (fixture, mut client) = Fixture::start(&[]).await;
    client.send(ProduceRequest { acks: 0, ..produce(0, batch(&["a"])) }).await;
    client.send(ProduceRequest { acks: 0, ..produce(9, batch(&["b"])) }).await;
    assert_eq!(client.frame().await, None);
    assert_eq!(fixture.gateway.connect().read(0).await, log(&["a"]));
}
