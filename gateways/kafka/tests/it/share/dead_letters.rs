//! Dead-letter topics.

use phalanx_kafka_records::{Record, RecordBatch};

use super::*;

const QUEUE: &str = "~gateway.kafka.share.dead-letters";
const CONSENT: (&str, &str) = ("errors.deadletterqueue.group.enable", "true");

/// The value and the headers' values of each record in partition 0, once the relay has had time.
async fn letters(client: &mut TestClient, topic: &str) -> Vec<String> {
    pass_seconds(40).await;
    let mut request = fetch(&[(0, 0)], 0);
    request.topics[0].topic = topic.into();
    let mut rest = client.call(request).await.responses.remove(0).partitions.remove(0).records.to_bytes();
    let mut letters = Vec::new();
    while !rest.is_empty() {
        for (_, record) in RecordBatch::split_from(&mut rest).unwrap().records().unwrap() {
            assert!(record.time_ms > 1_000_000, "a dead letter has the time at which it was written");
            let values = [record.value].into_iter().chain(record.headers.into_iter().map(|(_, value)| value));
            let values: Vec<_> = values.map(|value| value.unwrap_or("null".into())).collect();
            letters.push(String::from_utf8(values.join(&b' ')).unwrap());
        }
    }
    letters
}

#[tokio::test(start_paused = true)]
async fn rejected_and_exhausted_records_arrive_once_even_if_nobody_fetches_any_more() {
    let (_fixture, mut client, mut a) = start(0).await;
    assert_eq!(client.create("dlq.t", 1, &[CONSENT, ("max.message.bytes", "500")]).await, ErrorCode::None);
    configure(&mut client, "errors.deadletterqueue.topic.name", "dlq.t").await;
    configure(&mut client, "errors.deadletterqueue.copy.record.enable", "true").await;
    configure(&mut client, "share.delivery.count.limit", "2").await;
    client.produce(batch(&["w", "x", "y", &"z".repeat(500)])).await.unwrap();
    a.fetch().await;
    assert_eq!(a.ack(0, 3, &[ACCEPT, RELEASE, REJECT, REJECT]).await, ErrorCode::None);
    assert_eq!(a.fetch().await, [(1, 1, 2)]);
    let expected = [
        "y t 0 2 g 1 Offset rejected by client.",
        "null t 0 3 g 1 Offset rejected by client.",
        "x t 0 1 g 2 Offset delivery count exceeded the threshold.",
    ];
    assert_eq!(letters(&mut client, "dlq.t").await, expected);
}

#[tokio::test(start_paused = true)]
async fn a_record_with_a_large_key_is_copied_whole() {
    const LARGE: (&str, &str) = ("max.message.bytes", "2000000");
    for key_bytes in [100_000, 1_100_000] {
        let (_fixture, mut client, mut a) = start_with(0, &[LARGE]).await;
        assert_eq!(client.create("dlq.t", 1, &[CONSENT, LARGE]).await, ErrorCode::None);
        configure(&mut client, "errors.deadletterqueue.topic.name", "dlq.t").await;
        configure(&mut client, "errors.deadletterqueue.copy.record.enable", "true").await;
        let key = Some(Bytes::from("k".repeat(key_bytes)));
        let record = Record { key, value: Some("v".into()), ..Record::default() };
        client.produce(batch_with(&record)).await.unwrap();
        assert_eq!(a.fetch().await, [(0, 0, 1)]);
        assert_eq!(a.ack(0, 0, &[REJECT]).await, ErrorCode::None);
        assert_eq!(letters(&mut client, "dlq.t").await, ["v t 0 0 g 1 Offset rejected by client."]);
    }
}

#[tokio::test(start_paused = true)]
async fn dead_letters_wait_for_a_topic_that_may_have_them_and_do_not_hold_up_the_group() {
    let (fixture, mut client, mut a) = start(1).await;
    assert_eq!(client.create("dlq.closed", 1, &[]).await, ErrorCode::None);
    assert_eq!(client.create("unprefixed", 1, &[CONSENT]).await, ErrorCode::None);
    configure(&mut client, "errors.deadletterqueue.topic.name", "dlq.new").await;
    a.fetch().await;
    assert_eq!((a.ack(0, 0, &[REJECT]).await, progress(&mut client).await), (ErrorCode::None, Ok((1, 0))));
    // Each topic is named for one retry, and their pauses double.
    for (topic, seconds) in [("dlq.closed", 3), ("unprefixed", 6), ("dlq.new", 12)] {
        configure(&mut client, "errors.deadletterqueue.topic.name", topic).await;
        pass_seconds(seconds).await;
        assert_eq!(fixture.native.admin().queue_info(QUEUE).await.unwrap().ready, 1, "{topic}");
    }
    let mut client = fixture.configured(r#"{"auto_create_dead_letter_topics": true}"#).connect();
    assert_eq!(letters(&mut client, "dlq.new").await, ["null t 0 0 g 1 Offset rejected by client."]);
}

#[tokio::test(start_paused = true)]
async fn too_many_waiting_dead_letters_stop_their_partition_and_none_is_dropped() {
    let (fixture, mut client, mut a) = start(200).await;
    let admin = fixture.native.admin();
    let mut settings = admin.queue_info(QUEUE).await.unwrap().queue.settings;
    settings.length_max = Some(80);
    admin.update_queue(QUEUE, settings, None).await.unwrap();
    configure(&mut client, "errors.deadletterqueue.topic.name", "dlq.t").await;
    configure(&mut client, "share.partition.max.record.locks", "100").await;
    a.fetch().await;
    assert_eq!(a.ack(0, 199, &[REJECT]).await, ErrorCode::None);
    client.produce(batch(&["x"])).await.unwrap();
    let stopped = a.call().await.responses.remove(0).partitions.remove(0);
    assert_eq!(stopped.error_code, ErrorCode::PolicyViolation);
    assert!(
        stopped.acquired_records.is_empty()
            && stopped.error_message.unwrap().contains("80 dead letters wait")
    );
    assert_eq!(client.create("dlq.t", 1, &[CONSENT]).await, ErrorCode::None);
    assert_eq!(letters(&mut client, "dlq.t").await.len(), 200);
    assert_eq!(a.fetch().await, [(200, 200, 1)]);
}

#[tokio::test(start_paused = true)]
async fn the_group_says_why_its_dead_letters_wait() {
    let (fixture, mut client, mut a) = start(1).await;
    configure(&mut client, "errors.deadletterqueue.topic.name", "dlq.t").await;
    a.fetch().await;
    assert_eq!(a.ack(0, 0, &[REJECT]).await, ErrorCode::None);
    pass_seconds(60).await;
    let id = phalanx_gateway::objects::ObjectId::new("kafka", "consumer-group", "default", "g");
    let shown = fixture.gateway.source().describe(&phalanx_gateway::Caller::default(), &id).await.unwrap();
    assert!(shown.object.trouble.unwrap().text.contains("cannot write dead letters to dlq.t"));
}
