//! Locks, delivery counts and the window.

use std::collections::BTreeMap;

use phalanx_client::Peek;
use rand::rngs::StdRng;
use rand::{RngExt as _, SeedableRng as _};

use super::*;

#[tokio::test(start_paused = true)]
async fn members_settle_single_records_in_both_stored_forms() {
    for (as_messages, stored_count) in [("false", 2), ("true", 7)] {
        let (fixture, mut client, mut a) = start_with(5, &[("phalanx.messages", as_messages)]).await;
        let mut b = Worker::new(fixture.successor(), "b").await;
        a.limit_records(3);
        assert_eq!([a.fetch().await, b.fetch().await], [[(0, 2, 1)], [(3, 4, 1)]]);
        assert_eq!(a.ack(0, 2, &[ACCEPT, RELEASE, REJECT]).await, ErrorCode::None);
        assert_eq!(progress(&mut client).await, Ok((1, 3)));
        client.produce(batch(&["x", "y"])).await.unwrap();
        assert_eq!(b.fetch().await, [(1, 1, 2), (5, 6, 1)]);
        assert_eq!([b.ack(3, 6, &[ACCEPT]).await, b.ack(1, 1, &[ACCEPT]).await], [ErrorCode::None; 2]);
        assert_eq!((a.fetch().await, progress(&mut client).await), (vec![], Ok((7, 0))));
        let admin = fixture.native.admin();
        assert_eq!(admin.topic_info("t~0").await.unwrap().stored, stored_count);
        assert_eq!(admin.topic_info(&stores(&fixture).await[0]).await.unwrap().stored, 1, "the position");
    }
}

#[tokio::test(start_paused = true)]
async fn the_stored_form_of_a_store_stays_the_same() {
    let (fixture, mut client, mut a) = start(7).await;
    beat(&mut client, "a", -1).await.unwrap();
    assert_eq!(alter(&mut client, 5).await, ErrorCode::None);
    a.fetch().await;
    let digest = "cd0aa9856147b6c5b4ff2b7dfee5da20aa38253099ef1b4a64aced233c9afe29";
    let store = format!("~gateway.kafka.share.{digest}.{:032x}.0", a.request.topics[0].topic_id);
    let position = fixture.native.log(&store).latest(vec!["position".into()]).await.unwrap().remove(0);
    assert_eq!(position.unwrap().message.body, b"\x04\x08\x07\x10\x01"[..]);
    let page = fixture.native.admin().peek(&format!("{store}/records"), Peek::default()).await.unwrap();
    assert_eq!(page.messages[1].message.body, b"\x06\x08\x06\x10\x01\x18\x02"[..]);
    assert_eq!(page.messages[1].message.routing_key, "r");
}

#[tokio::test(start_paused = true)]
async fn a_lock_ends_unless_it_is_renewed_and_one_lost_lock_fails_all_acknowledgements() {
    let (fixture, mut client, mut a) = start(2).await;
    let mut b = Worker::new(fixture.successor(), "b").await;
    assert_eq!(a.fetch().await, [(0, 1, 1)]);
    pass_seconds(20).await;
    assert_eq!(a.ack(0, 0, &[RENEW]).await, ErrorCode::None);
    b.request.max_wait_ms = 20_000;
    assert_eq!(b.fetch().await, [(1, 1, 2)]);
    for kind in [ACCEPT, RENEW] {
        assert_eq!(a.ack(0, 1, &[kind]).await, ErrorCode::InvalidRecordState);
    }
    assert_eq!(progress(&mut client).await, Ok((0, 2)));
    configure(&mut client, "share.renew.acknowledge.enable", "false").await;
    assert_eq!(a.ack(0, 0, &[RENEW]).await, ErrorCode::InvalidRecordState);
    // What is before the start offset can be acknowledged again.
    assert_eq!([a.ack(0, 0, &[ACCEPT]).await, a.ack(0, 0, &[ACCEPT]).await], [ErrorCode::None; 2]);
}

#[tokio::test(start_paused = true)]
async fn another_gateway_knows_the_locks_and_the_counts() {
    let (fixture, _client, mut a) = start(3).await;
    a.fetch().await;
    let mut again = Worker::new(fixture.successor(), "a").await;
    assert_eq!(again.fetch().await, []);
    assert_eq!(again.ack(0, 1, &[ACCEPT, RELEASE]).await, ErrorCode::None);
    assert_eq!(again.fetch().await, [(1, 1, 2)]);
    // The old connection takes only its own lock with it.
    drop(a);
    assert_eq!(again.fetch().await, [(2, 2, 2)]);
}

#[tokio::test(start_paused = true)]
async fn records_that_keep_failing_come_in_smaller_parts_until_their_limit() {
    let (_fixture, mut client, mut a) = start(4).await;
    let mut deliveries = Vec::new();
    while let [(first, last, count)] = a.fetch().await[..] {
        deliveries.push(format!("{first}-{last}:{count}"));
        assert_eq!(a.ack(first, last, &[RELEASE]).await, ErrorCode::None);
    }
    assert_eq!(deliveries.join(" "), "0-3:1 0-3:2 0-3:3 0-1:4 0-0:5 1-1:5 2-3:4 2-2:5 3-3:5");
    client.produce(batch(&["x", "y"])).await.unwrap();
    configure(&mut client, "share.delivery.count.limit", "2").await;
    for count in [1, 2] {
        assert_eq!(a.fetch().await, [(4, 5, count)]);
        pass_seconds(31).await;
    }
    assert_eq!((a.fetch().await, progress(&mut client).await), (vec![], Ok((6, 0))));
}

#[tokio::test(start_paused = true)]
async fn the_window_counts_from_the_first_open_record_and_ends_with_a_whole_batch() {
    let (_fixture, mut client, mut a) = start(60).await;
    configure(&mut client, "share.partition.max.record.locks", "100").await;
    for count in [60, 10_500] {
        client.produce(batch(&vec!["r"; count])).await.unwrap();
    }
    assert_eq!(a.fetch().await, [(0, 119, 1)]);
    assert_eq!((a.ack(1, 119, &[ACCEPT]).await, a.fetch().await), (ErrorCode::None, vec![]));
    assert_eq!(a.ack(0, 0, &[ACCEPT]).await, ErrorCode::None);
    for (count, kind) in [(1, RELEASE), (2, ACCEPT)] {
        assert_eq!(a.fetch().await, [(120, 10_119, count)]);
        assert_eq!(a.ack(120, 10_119, &[kind]).await, ErrorCode::None);
    }
    assert_eq!(a.fetch().await, [(10_120, 10_619, 1)]);
}

#[tokio::test(start_paused = true)]
async fn partitions_share_the_limits_of_a_fetch_and_what_does_not_fit_uses_up_no_delivery() {
    let (_fixture, mut client, mut a) = start(2).await;
    produced(&client.call(produce(1, batch(&["x", "y"]))).await).unwrap();
    a.request.topics[0]
        .partitions
        .push(AcknowledgePartition { partition_index: 1, acknowledgement_batches: Vec::new() });
    a.request.max_bytes = 1;
    assert_eq!([a.fetch().await, a.fetch().await], [[(0, 1, 1)]; 2]);
    for index in [0, 1] {
        produced(&client.call(produce(index, batch(&["x", "y"]))).await).unwrap();
    }
    pass_seconds(1).await;
    a.request.max_bytes = 1000;
    a.limit_records(3);
    assert_eq!(a.fetch().await.iter().map(|(first, last, _)| last - first + 1).sum::<i64>(), 3);
    assert_eq!(a.fetch().await, [(3, 3, 1)]);
}

#[tokio::test(start_paused = true)]
async fn a_fetch_waits_for_its_bytes_and_then_takes_what_there_is() {
    let (_fixture, mut client, mut a) = start(0).await;
    a.request.max_wait_ms = 8000;
    a.request.min_bytes = 1000;
    let produce = async {
        for value in ["x", &"y".repeat(1000), "z"] {
            pass_seconds(1).await;
            client.produce(batch(&[value])).await.unwrap();
        }
    };
    assert_eq!(tokio::join!(a.fetch(), produce).0, [(0, 1, 1)]);
    assert_eq!(a.fetch().await, [(2, 2, 1)]);
}

#[tokio::test(start_paused = true)]
async fn deleted_records_are_passed_over_also_within_a_batch() {
    let (fixture, mut client, mut a) = start(5).await;
    a.limit_records(1);
    a.fetch().await;
    assert_eq!(a.ack(0, 0, &[RELEASE]).await, ErrorCode::None);
    fixture.native.log("t~0").trim(3).await.unwrap();
    assert_eq!((progress(&mut client).await, a.fetch().await), (Ok((3, 2)), vec![(3, 3, 1)]));
    client.produce(batch(&["x", "y"])).await.unwrap();
    fixture.native.log("t~0").trim(6).await.unwrap();
    assert_eq!(a.fetch().await, [(6, 6, 1)]);
}

#[tokio::test(start_paused = true)]
async fn the_holes_of_compaction_are_passed_over() {
    let (_fixture, mut client, mut a) =
        start_with(1, &[("cleanup.policy", "compact"), ("segment.ms", "1")]).await;
    a.fetch().await;
    client.produce(batch(&["x", "y", "r", "y"])).await.unwrap();
    pass_seconds(40).await;
    assert_eq!(a.fetch().await, [(1, 1, 1), (3, 4, 1)]);
    assert_eq!(progress(&mut client).await, Ok((1, 3)));
}

#[tokio::test(start_paused = true)]
async fn a_group_begins_at_the_end_or_at_a_time_and_keeps_that_position() {
    for (reset, first) in [("latest", 2), ("by_duration:PT1H", 2), ("by_duration:P99999D", 0)] {
        let (fixture, mut client, mut a) = start(2).await;
        configure(&mut client, "share.auto.offset.reset", reset).await;
        assert_eq!(progress(&mut client).await, Ok((-1, -1)));
        assert_eq!(a.fetch().await.is_empty(), first == 2);
        client.produce(batch(&["x"])).await.unwrap();
        assert_eq!(progress(&mut client).await, Ok((first, 3 - first)));
        assert_eq!(Worker::new(fixture.successor(), "b").await.fetch().await, [(2, 2, 1)]);
    }
}

#[tokio::test(start_paused = true)]
async fn members_of_competing_gateways_get_each_delivery_once() {
    let (fixture, mut client, _) = start(0).await;
    for _ in 0..40 {
        client.produce(batch(&["r"; 5])).await.unwrap();
    }
    let work = async |seed: u64| {
        let mut random = StdRng::seed_from_u64(seed);
        let mut worker = Worker::new(fixture.successor(), &seed.to_string()).await;
        let mut deliveries = Vec::new();
        loop {
            worker.limit_records(random.random_range(1..9));
            let acquired = worker.fetch().await;
            if acquired.is_empty() {
                return deliveries;
            }
            for (first, last, count) in acquired {
                let kind = if count < 5 && random.random_bool(0.4) { RELEASE } else { ACCEPT };
                assert_eq!(worker.ack(first, last, &[kind]).await, ErrorCode::None);
                deliveries.extend((first..=last).map(|offset| (offset, count, kind)));
            }
        }
    };
    let by_worker = futures::future::join_all((0..3).map(|seed| Box::pin(work(seed)))).await;
    assert!(by_worker.iter().all(|deliveries| !deliveries.is_empty()));
    let mut all = by_worker.concat();
    all.sort_unstable();
    let mut last = BTreeMap::new();
    for (offset, count, kind) in all {
        assert_eq!(last.insert(offset, (count, kind)), (count > 1).then_some((count - 1, RELEASE)));
    }
    assert_eq!(last.values().filter(|(_, kind)| *kind == ACCEPT).count(), 200);
    assert_eq!(progress(&mut client).await, Ok((200, 0)));
}

#[tokio::test(start_paused = true)]
async fn a_group_gets_no_markers_and_by_its_isolation_level_no_open_or_aborted_records() {
    for (level, early) in [("read_uncommitted", &[(0, 0, 1)][..]), ("read_committed", &[])] {
        let (fixture, mut client, mut worker) = start(0).await;
        configure(&mut client, "share.isolation.level", level).await;
        let mut producer = crate::transactions::TestProducer::init(fixture.gateway.connect()).await;
        producer.begin().await;
        producer.produce(0, "0").await.unwrap();
        assert_eq!(worker.fetch().await, early);
        producer.end(false).await;
        producer.begin().await;
        producer.produce(0, "2").await.unwrap();
        producer.end(true).await;
        pass_seconds(1).await;
        assert_eq!(worker.fetch().await, [(2, 2, 1)]);
    }
}

#[tokio::test(start_paused = true)]
async fn one_lost_lock_fails_all_of_a_request_that_needs_several_transactions() {
    let (fixture, _, _) = start(4200).await;
    let gateway = fixture.configured(r#"{"share_record_locks": 5000, "share_record_locks_max": 5000}"#);
    let mut worker = Worker::new(gateway.connect(), "a").await;
    worker.limit_records(4200);
    assert_eq!(worker.fetch().await.last().unwrap().1, 4199);
    pass_seconds(20).await;
    assert_eq!(worker.ack(0, 4198, &[RENEW]).await, ErrorCode::None);
    pass_seconds(15).await;
    assert_eq!(worker.ack(0, 4199, &[ACCEPT]).await, ErrorCode::InvalidRecordState);
    assert_eq!(progress(&mut worker.client).await, Ok((0, 4200)));
}
