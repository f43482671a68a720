//! `tx.select`, `tx.commit` and `tx.rollback`.

use std::time::Duration;

use futures::future::BoxFuture;
use phalanx_client::limits::SETTLE_DEADLINE;
use phalanx_client::{AccessAction, QueueSettings};
use phalanx_gateway::{AccessKey, Caller, Directory, LoginError, Resource};
use phalanx_gateway_amqp091::Settings;
use phalanx_gateway_amqp091::codec::method::*;
use tokio::sync::watch;

use crate::support::{Fixture, TestGateway, expect_method};

/// Everybody may do everything, but send only until the rules change.
struct ChangingRules(watch::Receiver<u64>);

impl Directory for ChangingRules {
    fn access_key(&self, _: &str) -> Option<AccessKey> {
        None
    }
    fn is_proof_required(&self) -> bool {
        true
    }
    fn log_in<'a>(&'a self, _: &'a str, _: &'a str) -> BoxFuture<'a, Result<Caller, LoginError>> {
        Box::pin(async { Ok(Caller::proven("user:guest", None)) })
    }
    fn rule_changes(&self) -> Option<watch::Receiver<u64>> {
        Some(self.0.clone())
    }
    fn allows(&self, _: &str, action: AccessAction, _: Resource<'_>, _: Option<&'static str>) -> bool {
        action != AccessAction::Send || *self.0.borrow() == 0
    }
}

#[tokio::test(start_paused = true)]
async fn publishes_and_acks_wait_for_the_commit_and_a_rollback_takes_them_back() {
    // The larger one does not fit into a transaction of Phalanx.
    for count in [2, 1_500] {
        let (fixture, mut client) = Fixture::with_queue(&["a"]).await;
        client.fill("results", &[]).await;
        client.call(TxSelect {}).await;
        client.consume("q").await;
        client.deliveries(1).await;
        client.ack(1, false).await;
        client.publish("results", "taken back").await;
        expect_method!(TxRollbackOk, client.call(TxRollback {}).await);
        client.ack(1, false).await;
        for _ in 0..count {
            client.publish("results", "kept").await;
        }
        assert_eq!(client.ready_count("results").await, 0);
        expect_method!(TxCommitOk, client.call(TxCommit {}).await);
        assert_eq!(client.ready_count("results").await, count);
        client.call(ChannelClose::default()).await;
        assert_eq!(fixture.gateway.connect().await.ready_count("q").await, 0);
    }
}

#[tokio::test(start_paused = true)]
async fn a_failed_commit_acks_nothing_and_an_atomic_one_also_stores_nothing() {
    for (count, stored) in [(2, 0), (1_500, 1)] {
        let (fixture, mut client) = Fixture::with_queue(&["a"]).await;
        let settings = QueueSettings { length_max: Some(1), ..QueueSettings::default() };
        fixture.native.admin().create_queue_beside("small", "q", settings).await.unwrap();
        client.call(TxSelect {}).await;
        client.get("q", false).await.unwrap();
        client.ack(1, false).await;
        for _ in 0..count {
            client.publish("small", "result").await;
        }
        client.send(TxCommit {}).await;
        assert!(client.channel_error().await.starts_with("PRECONDITION_FAILED"));
        client.expect_silence().await;
        assert_eq!(client.ready_count("small").await, stored);
        client.consume("q").await;
        assert_eq!(client.deliveries(1).await, ["a*"]);
    }
}

#[tokio::test(start_paused = true)]
async fn a_message_whose_commit_failed_in_an_outage_returns_as_redelivered() {
    let (mut fixture, mut client) = Fixture::with_queue(&["a"]).await;
    client.call(TxSelect {}).await;
    client.consume("q").await;
    client.deliveries(1).await;
    client.ack(1, false).await;
    client.expect_silence().await;
    fixture.broker.crash().await;
    client.send(TxCommit {}).await;
    // The commit gives up, and the node is back in time for the end of the consumer.
    tokio::time::sleep(SETTLE_DEADLINE + Duration::from_secs(2)).await;
    fixture.broker.restart().await.unwrap();
    drop(client);
    let mut next = fixture.gateway.connect().await;
    next.consume("q").await;
    assert_eq!(next.deliveries(1).await, ["a*"]);
}

#[tokio::test(start_paused = true)]
async fn transactions_and_confirms_exclude_each_other() {
    let (_fixture, mut client) = Fixture::with_queue(&[]).await;
    client.send(TxCommit {}).await;
    assert!(client.channel_error().await.ends_with("channel is not transactional"));
    client.call(TxSelect {}).await;
    client.send(ConfirmSelect::default()).await;
    assert!(client.channel_error().await.ends_with("cannot switch from tx to confirm mode"));
    client.call(ConfirmSelect::default()).await;
    client.send(TxSelect {}).await;
    assert!(client.channel_error().await.ends_with("cannot switch from confirm to tx mode"));
}

#[tokio::test(start_paused = true)]
async fn a_transaction_that_grows_without_end_is_refused_and_frees_its_memory() {
    let (fixture, mut client) = Fixture::with_queue(&[]).await;
    client.call(TxSelect {}).await;
    for _ in 0..70 {
        client.publish("q", &"x".repeat(1024 * 1024)).await;
    }
    assert!(client.channel_error().await.ends_with("commit more often"));
    assert_eq!(fixture.gateway.metric(r#"phalanx_amqp_memory_bytes{pool="retained"}"#), 0);
}

#[tokio::test(start_paused = true)]
async fn after_a_failed_commit_a_waiting_consumer_gets_the_messages_in_order() {
    let (fixture, mut client) = Fixture::with_queue(&["a", "b", "c"]).await;
    let settings = QueueSettings { length_max: Some(1), ..QueueSettings::default() };
    fixture.native.admin().create_queue_beside("small", "q", settings).await.unwrap();
    client.call(TxSelect {}).await;
    client.consume("q").await;
    client.deliveries(3).await;
    let mut waiting = fixture.gateway.connect().await;
    waiting.consume("q").await;
    client.ack(1, false).await;
    client.publish("small", "fits").await;
    client.publish("small", "does not fit").await;
    client.send(TxCommit {}).await;
    assert!(client.channel_error().await.starts_with("PRECONDITION_FAILED"));
    assert_eq!(waiting.deliveries(3).await, ["a*", "b*", "c*"]);
}

#[tokio::test(start_paused = true)]
async fn nothing_is_committed_if_the_right_to_send_is_withdrawn_between_two_publishes() {
    let (fixture, mut observer) = Fixture::with_queue(&["a"]).await;
    observer.fill("results", &[]).await;
    let (version, changes) = watch::channel(0);
    let gateway = TestGateway::start(&fixture.native, Settings::default(), ChangingRules(changes));
    let mut client = gateway.connect().await;
    client.call(TxSelect {}).await;
    client.get("q", false).await.unwrap();
    client.ack(1, false).await;
    client.publish("results", "allowed").await;
    client.expect_silence().await;
    version.send_replace(1);
    client.publish("results", "denied").await;
    client.send(TxCommit {}).await;
    assert!(client.channel_error().await.starts_with("ACCESS_REFUSED"));
    client.expect_silence().await;
    assert_eq!(observer.drain("q").await, ["a"]);
    assert_eq!(observer.ready_count("results").await, 0);
}

#[tokio::test(start_paused = true)]
async fn a_commit_succeeds_if_the_queue_of_its_ack_was_made_anew() {
    let (fixture, mut client) = Fixture::with_queue(&["a"]).await;
    client.fill("results", &[]).await;
    client.call(TxSelect {}).await;
    client.get("q", false).await.unwrap();
    client.ack(1, false).await;
    client.publish("results", "kept").await;
    let mut other = fixture.gateway.connect().await;
    other.call(QueueDelete { queue: "q".into(), ..QueueDelete::default() }).await;
    other.fill("q", &["new"]).await;
    expect_method!(TxCommitOk, client.call(TxCommit {}).await);
    assert_eq!(other.drain("results").await, ["kept"]);
    assert_eq!(other.drain("q").await, ["new"]);
}

#[tokio::test(start_paused = true)]
async fn a_delayed_publish_is_committed_with_the_other_steps_or_not_at_all() {
    for failure in [None, Some("PRECONDITION_FAILED"), Some("ACCESS_REFUSED")] {
        let (fixture, mut observer) = Fixture::with_queue(&["job"]).await;
        let room = if failure == Some("PRECONDITION_FAILED") { 1 } else { 2 };
        let settings = QueueSettings { length_max: Some(room), ..QueueSettings::default() };
        fixture.native.admin().create_queue_beside("small", "q", settings).await.unwrap();
        let (version, changes) = watch::channel(0);
        let gateway = TestGateway::start(&fixture.native, Settings::default(), ChangingRules(changes));
        let mut client = gateway.connect().await;
        client.call(TxSelect {}).await;
        client.get("q", false).await.unwrap();
        client.ack(1, false).await;
        client.publish_delayed("q", "retry").await;
        client.publish("small", "a").await;
        client.publish("small", "b").await;
        client.expect_silence().await;
        version.send_replace(u64::from(failure == Some("ACCESS_REFUSED")));
        client.send(TxCommit {}).await;
        match failure {
            Some(code) => assert!(client.channel_error().await.starts_with(code)),
            None => assert_eq!(client.method().await, TxCommitOk {}.into()),
        }
        tokio::time::sleep(Duration::from_secs(10)).await;
        let (body, count) = if failure.is_some() { ("job", 0) } else { ("retry", 2) };
        assert_eq!(observer.drain("q").await, [body], "{failure:?}");
        assert_eq!(observer.ready_count("small").await, count);
    }
}
