//! `StreamingPull`.

use phalanx_gateway::OpenDirectory;
use phalanx_gateway_pubsub::Settings;
use phalanx_gateway_pubsub::api::streaming_pull_response::SubscriptionProperties;
use phalanx_gateway_pubsub::api::{ReceivedMessage, StreamingPullRequest as Request, StreamingPullResponse};
use phalanx_gateway_testkit::MemoryCluster;
use prost::Message as _;
use serde_json::json;
use tonic::Code;

use crate::subscriber::*;
use crate::support::{PubSub, PullStream, subscription, topic};

const MEMORY: &str = "phalanx_pubsub_delivery_bytes";

fn first() -> Request {
    Request { subscription: subscription(ORDERS), stream_ack_deadline_seconds: 30, ..Request::default() }
}

/// A stream whose pings are answered. Its first response may be empty.
async fn pinging(pubsub: &PubSub, first: Request) -> PullStream {
    pubsub.stream(Request { protocol_version: 1, ..first }).await
}

async fn next(stream: &mut PullStream) -> StreamingPullResponse {
    let response = stream.next().await.unwrap().unwrap();
    assert!(response.subscription_properties.is_some() && response.encoded_len() < 4 * MIB);
    response
}

async fn take(stream: &mut PullStream, count: usize) -> Vec<ReceivedMessage> {
    let mut received = Vec::new();
    while received.len() < count {
        received.extend(next(stream).await.received_messages);
    }
    received
}

/// Also shows that no message has come.
async fn ping(stream: &mut PullStream) -> SubscriptionProperties {
    pass_seconds(1).await;
    stream.send(Request::default());
    let response = next(stream).await;
    assert_eq!(response.received_messages, []);
    response.subscription_properties.unwrap()
}

#[tokio::test(start_paused = true)]
async fn a_stream_without_a_limit_gets_all_before_it_acknowledges_any() {
    for (max_outstanding_messages, rounds, count, bytes) in
        [(-1, 3, 1000, 1), (0, 3, 1000, 1), (0, 135, 1, MIB)]
    {
        let pubsub = start(json!({})).await;
        let unlimited = Request { max_outstanding_messages, stream_ack_deadline_seconds: 600, ..first() };
        let mut stream = pubsub.stream(unlimited).await;
        for _ in 0..rounds {
            let ids = publish(&pubsub, vec![message(vec![0; bytes], ""); count]).await.unwrap();
            let mut received = Vec::new();
            while received.len() < count {
                received.extend(stream.next().await.unwrap().unwrap().received_messages);
            }
            assert_eq!(message_ids(&received), ids);
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_stream_keeps_within_its_limits_and_an_ack_by_any_way_makes_room() {
    let pubsub = start(json!({})).await;
    let other = pubsub.another_gateway().await;
    for limited in
        [Request { max_outstanding_messages: 1, ..first() }, Request { max_outstanding_bytes: 1, ..first() }]
    {
        pubsub.publish(ORDERS, &["a", "b"]).await;
        let mut stream = pinging(&pubsub, limited).await;
        let received = take(&mut stream, 1).await;
        assert_eq!(bodies(&received), ["a"]);
        ping(&mut stream).await;
        ack(&other, &received).await.unwrap();
        let modify_deadline_ack_ids = ack_ids(&take(&mut stream, 1).await);
        stream.send(Request {
            modify_deadline_ack_ids,
            modify_deadline_seconds: vec![0],
            ..Request::default()
        });
        let again = take(&mut stream, 1).await;
        assert_eq!(bodies(&again), ["b"]);
        stream.send(Request { ack_ids: ack_ids(&again), ..Request::default() });
        stream.close();
        assert_eq!(stream.next().await.unwrap(), None);
        assert_eq!(pubsub.native.admin().queue_info("/orders").await.unwrap().leased, 0);
    }
}

#[tokio::test(start_paused = true)]
async fn a_stream_carries_on_under_a_new_leader_and_ends_if_there_is_none() {
    for is_ordered in [false, true] {
        let mut cluster = MemoryCluster::start().await;
        let pubsub = PubSub::on_node(&cluster.client(1), Settings::default(), OpenDirectory).await;
        create(&pubsub, json!({ "enableMessageOrdering": is_ordered })).await;
        let mut stream = pinging(&pubsub, first()).await;
        pubsub.publish(ORDERS, &["before"]).await;
        let mut received = take(&mut stream, 1).await;
        cluster.move_leader(3).await;
        pass_seconds(10).await;
        pubsub.publish(ORDERS, &["after"]).await;
        received.extend(take(&mut stream, 1).await);
        assert_eq!(bodies(&received), ["before", "after"]);
        ack(&pubsub, &received).await.unwrap();
        cluster.lose_majority().await;
        assert_eq!(stream.end().await.code(), Code::Unavailable);
    }
}

#[tokio::test(start_paused = true)]
async fn leases_outlast_their_stream_and_its_gateway_until_the_deadline_that_was_asked_for_last() {
    let pubsub = start(json!({})).await;
    let leaving = pubsub.another_gateway().await;
    let mut stream = pinging(&leaving, first()).await;
    pubsub.publish(ORDERS, &["acked", "extended", "left"]).await;
    let received = take(&mut stream, 3).await;
    stream.send(Request { stream_ack_deadline_seconds: 15, ..Request::default() });
    next(&mut stream).await;
    pubsub.publish(ORDERS, &["shorter"]).await;
    take(&mut stream, 1).await;
    leaving.handle.shutdown.cancel();
    assert_eq!(stream.end().await.code(), Code::Unavailable);

    pass_seconds(25).await;
    assert_eq!(bodies(&pubsub.pull(ORDERS).await), ["shorter"]);
    ack(&pubsub, &received[..1]).await.unwrap();
    set_deadline(&pubsub, &received[1..2], 60).await.unwrap();
    pass_seconds(7).await;
    assert_eq!(bodies(&pubsub.pull(ORDERS).await), ["left"]);
}

#[tokio::test(start_paused = true)]
async fn a_stream_notices_exactly_once_and_then_confirms_its_acks() {
    let pubsub = start(json!({ "enableMessageOrdering": true })).await;
    let mut stream = pinging(&pubsub, first()).await;
    next(&mut stream).await;
    let mut expected = SubscriptionProperties { message_ordering_enabled: true, ..Default::default() };
    assert_eq!(ping(&mut stream).await, expected);
    let mask = "enableExactlyOnceDelivery";
    let update = json!({ "subscription": { mask: true }, "updateMask": mask });
    manage(&pubsub.another_gateway().await, "PATCH", "", update).await;
    expected.exactly_once_delivery_enabled = true;
    assert_eq!(next(&mut stream).await.subscription_properties, Some(expected));

    pubsub.publish(ORDERS, &["m"; 76]).await;
    assert_eq!(next(&mut stream).await.received_messages.len(), 75);
    let last = take(&mut stream, 1).await;
    stream.send(Request { ack_ids: vec![last[0].ack_id.clone(), "?".into()], ..Request::default() });
    let confirmation = next(&mut stream).await.acknowledge_confirmation.unwrap();
    assert_eq!(confirmation.ack_ids, ack_ids(&last));
    assert_eq!(confirmation.invalid_ack_ids, ["?"]);
    drop(stream);
    pass_seconds(60).await;
    ack(&pubsub, &last).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn a_client_without_a_protocol_version_gets_no_empty_response() {
    let pubsub = start(json!({})).await;
    let mut stream = pubsub.stream(first()).await;
    stream.send(Request::default());
    pass_seconds(1).await;
    let mask = "enableExactlyOnceDelivery";
    manage(&pubsub, "PATCH", "", json!({ "subscription": { mask: true }, "updateMask": mask })).await;
    pass_seconds(12).await;
    pubsub.publish(ORDERS, &["m"]).await;
    let response = next(&mut stream).await;
    assert_eq!(bodies(&response.received_messages), ["m"]);
    assert!(response.subscription_properties.unwrap().exactly_once_delivery_enabled);
}

#[tokio::test(start_paused = true)]
async fn with_exactly_once_messages_gather_until_the_receipt_of_the_last_response() {
    let pubsub = start(json!({ "enableExactlyOnceDelivery": true })).await;
    let mut stream = pubsub.stream(first()).await;
    pubsub.publish(ORDERS, &["a"]).await;
    set_deadline(&pubsub, &take(&mut stream, 1).await, 60).await.unwrap();
    for body in ["b", "c", "d"] {
        pubsub.publish(ORDERS, &[body]).await;
    }
    set_deadline(&pubsub, &take(&mut stream, 1).await, 60).await.unwrap();
    pubsub.publish(ORDERS, &["e"]).await;
    assert_eq!(bodies(&take(&mut stream, 1).await), ["c", "d"]);
    assert_eq!(bodies(&take(&mut stream, 1).await), ["e"], "it comes also without a receipt");
}

#[tokio::test(start_paused = true)]
async fn a_stream_ends_for_a_bad_request_and_when_its_subscription_is_deleted_or_detached() {
    let pubsub = start(json!({})).await;
    let other = pubsub.another_gateway().await;
    for bad in [
        first(),
        Request { max_outstanding_messages: 1, ..Request::default() },
        Request { stream_ack_deadline_seconds: 9, ..Request::default() },
        Request { modify_deadline_seconds: vec![10], ..Request::default() },
        Request { ack_ids: vec!["?".into()], ..Request::default() },
    ] {
        let mut stream = pubsub.stream(first()).await;
        stream.send(bad);
        assert_eq!(stream.end().await.code(), Code::InvalidArgument);
    }
    let mut stream = pinging(&pubsub, first()).await;
    next(&mut stream).await;
    delete(&other).await;
    assert_eq!(stream.end().await.code(), Code::NotFound);
    assert_eq!(pubsub.stream(first()).await.end().await.code(), Code::NotFound);

    create(&other, json!({})).await;
    let ids = other.publish(ORDERS, &["m"]).await;
    let mut stream = pubsub.stream(first()).await;
    assert_eq!(message_ids(&take(&mut stream, 1).await), ids);
    manage(&other, "POST", ":detach", json!({})).await;
    assert_eq!(stream.end().await.code(), Code::FailedPrecondition);
}

#[tokio::test(start_paused = true)]
async fn what_a_client_does_not_read_is_given_back_in_order_and_costs_no_attempt() {
    let pubsub = PubSub::start().await;
    pubsub.create_topic("dead").await;
    let policy = json!({ "deadLetterTopic": topic("dead") });
    create(&pubsub, json!({ "deadLetterPolicy": policy, "enableMessageOrdering": true })).await;
    let mut ids = Vec::new();
    for _ in 0..12 {
        ids.extend(publish(&pubsub, vec![message(vec![0; MIB], "key")]).await.unwrap());
    }
    let leaving = pubsub.stream(first()).await;
    pass_seconds(1).await;
    assert!((6 * MIB..10 * MIB).contains(&pubsub.handle.metric(MEMORY)));
    drop(leaving);

    let mut slow = pinging(&pubsub, first()).await;
    pass_seconds(6).await;
    assert!(pubsub.handle.metric(MEMORY) < 2 * MIB);
    assert_eq!(pubsub.native.admin().queue_info("/orders").await.unwrap().leased, 1);
    let received = take(&mut slow, ids.len()).await;
    assert_eq!(message_ids(&received), ids);
    assert!(received.iter().all(|one| one.delivery_attempt == 1));
    ping(&mut slow).await;
    assert_eq!(pubsub.handle.metric(MEMORY), 0);
}

#[tokio::test(start_paused = true)]
async fn a_busy_ordering_key_leaves_room_in_a_stream_for_other_messages() {
    let pubsub = start(json!({ "enableMessageOrdering": true })).await;
    for (key, count) in [("a", 30), ("b", 1), ("", 1)] {
        publish(&pubsub, vec![message(format!("of {key}").into_bytes(), key); count]).await.unwrap();
    }
    let mut stream = pubsub.stream(Request { max_outstanding_messages: 10, ..first() }).await;
    assert_eq!(bodies(&take(&mut stream, 7).await[4..]), ["of a", "of b", "of "]);
}

#[tokio::test(start_paused = true)]
async fn a_message_without_a_receipt_holds_up_its_key_only_briefly_unless_its_stream_ended_in_order() {
    for is_lost in [true, false] {
        let pubsub = start(json!({ "enableMessageOrdering": true })).await;
        let mut stream = pubsub.stream(Request { client_id: "library".into(), ..first() }).await;
        for key in ["confirmed", "on its way"] {
            publish(&pubsub, vec![message(key.as_bytes().to_vec(), key)]).await.unwrap();
        }
        set_deadline(&pubsub, &take(&mut stream, 2).await[..1], 10).await.unwrap();
        if !is_lost {
            stream.close();
            assert_eq!(stream.next().await.unwrap(), None);
        }
        drop(stream);
        pass_seconds(6).await;
        let mut successor = pinging(&pubsub, first()).await;
        assert_eq!(
            pubsub.native.admin().queue_info("/orders").await.unwrap().delivered_total,
            2 + u64::from(is_lost)
        );
        if is_lost {
            assert_eq!(bodies(&take(&mut successor, 1).await), ["on its way"]);
        } else {
            assert_eq!(next(&mut successor).await.received_messages, []);
        }
        ping(&mut successor).await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_program_that_extends_only_some_messages_keeps_the_later_ones() {
    let pubsub = start(json!({ "enableMessageOrdering": true })).await;
    let mut stream = pubsub.stream(first()).await;
    pubsub.publish(ORDERS, &["extended", "later"]).await;
    set_deadline(&pubsub, &take(&mut stream, 2).await[..1], 60).await.unwrap();
    drop(stream);
    pass_seconds(20).await;
    assert_eq!(pubsub.native.admin().queue_info("/orders").await.unwrap().leased, 2);
}

#[tokio::test(start_paused = true)]
async fn a_new_deadline_for_messages_on_their_way_is_no_receipt() {
    let pubsub = start(json!({ "enableMessageOrdering": true })).await;
    pubsub.publish(ORDERS, &["on its way"]).await;
    let mut stream = pubsub.stream(Request { client_id: "program".into(), ..first() }).await;
    stream.send(Request { stream_ack_deadline_seconds: 60, ..Request::default() });
    take(&mut stream, 1).await;
    pass_seconds(1).await;
    pubsub.publish(ORDERS, &["later"]).await;
    assert_eq!(bodies(&take(&mut stream, 1).await), ["later"]);
    drop(stream);
    pass_seconds(20).await;
    assert_eq!(pubsub.native.admin().queue_info("/orders").await.unwrap().leased, 2);
}

#[tokio::test(start_paused = true)]
async fn a_stream_that_waits_at_its_limit_ends_so_that_the_next_one_gets_the_rest() {
    let pubsub = start(json!({})).await;
    let mut ids = Vec::new();
    for _ in 0..66 {
        ids.extend(publish(&pubsub, vec![message("m", ""); 1000]).await.unwrap());
    }
    let unlimited = Request { stream_ack_deadline_seconds: 600, ..first() };
    let mut stream = pubsub.stream(unlimited.clone()).await;
    let mut received = take(&mut stream, 65_536).await;
    let status = stream.end().await;
    assert!(status.code() == Code::Unavailable && status.message().contains("limit of 65536"), "{status}");
    let mut stream = pubsub.stream(unlimited).await;
    received.extend(take(&mut stream, 464).await);
    assert!(message_ids(&received) == ids);
    assert_eq!(pubsub.native.admin().queue_info("/orders").await.unwrap().leased, 66_000);
}
