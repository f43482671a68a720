//! A retried call gets the response of the first attempt, even if queues or settings have changed since.

use std::time::Duration;

use phalanx_client::QueueSettings;
use phalanx_proto::v1::confirmation::Result as Confirmed;
use phalanx_proto::v1::messages_client::MessagesClient;
use phalanx_proto::v1::{self, TransactSend};
use phalanx_server::status::Reason;

use crate::message_calls::{
    Producer, assert_reason, batch, id, message, receive_request, send_request, tokens,
};
use crate::support::TestCluster;
use crate::topics::client;

/// Longer than [`SMALL`].
const BODY: &str = "more than eight bytes";
const SMALL: u64 = 8;

fn messages(cluster: &TestCluster) -> MessagesClient {
    MessagesClient::new(cluster.channel(1))
}

fn sends(queues: &[&str]) -> Vec<TransactSend> {
    let send = |queue: &&str| TransactSend {
        queue: (*queue).to_owned(),
        messages: vec![message(BODY)],
        ..TransactSend::default()
    };
    queues.iter().map(send).collect()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_transaction_that_is_repeated_has_its_answer_although_a_queue_was_deleted_since() {
    let mut cluster = TestCluster::started(3).await;
    let client = client(&cluster).await;
    let admin = client.admin();
    admin.create_queue("in", QueueSettings::default()).await.unwrap();
    for name in ["one", "two", "three"] {
        admin.create_queue_beside(name, "in", QueueSettings::default()).await.unwrap();
    }
    admin.create_queue("far", QueueSettings::default()).await.unwrap();
    client.send("in", ["1"]).await.unwrap();
    let request = receive_request("in", 7, 1, Duration::from_secs(10));
    let taken = messages(&cluster).receive(request).await.unwrap().into_inner().deliveries;
    let settle = v1::TransactSettle {
        queue: "in".into(),
        consumer_id: id(7),
        acked: tokens(&taken),
        ..v1::TransactSettle::default()
    };
    let by_request = v1::TransactRequest {
        request_id: id(1),
        settles: vec![settle],
        sends: sends(&["one", "far"]),
        ..v1::TransactRequest::default()
    };
    let by_number = v1::TransactRequest {
        producer_id: id(2),
        number: 1,
        sends: sends(&["two", "one"]),
        ..v1::TransactRequest::default()
    };
    // The transaction's first queue, where retries are recognized, is deleted.
    let without_home = v1::TransactRequest {
        request_id: id(3),
        sends: sends(&["one", "three"]),
        ..v1::TransactRequest::default()
    };
    let all = [by_request, by_number, without_home];
    let mut first = Vec::new();
    for request in &all {
        first.push(messages(&cluster).transact(request.clone()).await.unwrap().into_inner());
    }
    admin.delete_queue("one").await.unwrap();
    admin.delete_queue("far").await.unwrap();
    let small = QueueSettings { body_bytes_max: Some(SMALL), ..QueueSettings::default() };
    admin.update_queue("two", small, None).await.unwrap();
    for (request, first) in all.iter().zip(first) {
        let again = messages(&cluster).transact(request.clone()).await.unwrap().into_inner();
        let sent = first.sent.into_iter().map(|sent| v1::SendResponse { repeated: true, ..sent });
        assert_eq!(
            again,
            v1::TransactResponse { sent: sent.collect(), repeated: true, ..Default::default() }
        );
        let other =
            v1::TransactRequest { request_id: id(9), producer_id: Default::default(), ..request.clone() };
        messages(&cluster).transact(other).await.expect_err("a new one is refused");
    }
    cluster.stop_all().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_send_that_is_repeated_has_its_answer_although_the_queue_takes_no_such_message_any_more() {
    let mut cluster = TestCluster::started(3).await;
    let client = client(&cluster).await;
    let admin = client.admin();
    admin.create_queue("q", QueueSettings::default()).await.unwrap();
    let request = v1::SendRequest { request_id: id(1), ..send_request("q", &[BODY]) };
    let first = messages(&cluster).send(request.clone()).await.unwrap().into_inner();
    let frame = |numbers: std::ops::Range<u64>| v1::SendStreamRequest {
        open: None,
        batches: numbers.map(|number| batch(number, &[BODY])).collect(),
    };
    let mut stream = Producer::open_soon(&cluster, 1, "q", 5).await;
    stream.requests.send(frame(1..3)).await.unwrap();
    let mut confirmed = Vec::new();
    while confirmed.len() < 2 {
        confirmed.extend(stream.confirmations().await.unwrap().unwrap());
    }

    let small = QueueSettings { body_bytes_max: Some(SMALL), ..QueueSettings::default() };
    admin.update_queue("q", small, None).await.unwrap();
    let again = messages(&cluster).send(request.clone()).await.unwrap().into_inner();
    assert_eq!(again, v1::SendResponse { repeated: true, ..first });
    let other = v1::SendRequest { request_id: id(2), ..request };
    assert_reason(messages(&cluster).send(other).await, Reason::Invalid);

    let mut stream = Producer::open_soon(&cluster, 1, "q", 5).await;
    stream.requests.send(frame(1..4)).await.unwrap();
    let mut again = Vec::new();
    while let Ok(Some(more)) = stream.confirmations().await {
        again.extend(more);
    }
    let sequence = |one: &v1::Confirmation| match &one.result {
        Some(Confirmed::Sent(sent)) => sent.first_sequence,
        _ => 0,
    };
    assert_eq!(again.iter().map(sequence).collect::<Vec<_>>(), [2, 3, 0], "the third is new, and too large");
    assert_eq!(admin.queue_info("q").await.unwrap().ready, 3);
    cluster.stop_all().await;
}
