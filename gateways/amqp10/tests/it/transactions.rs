//! A transacted session is whole or absent.

use std::time::Duration;

use bytes::Bytes;
use phalanx_amqp10_wire::{
    Attach, AttachTarget, Coordinator, DeliveryState, Map, Open, Properties, TransactionRequest, Transfer,
    Value,
};
use phalanx_client::{EndReason, QueueSettings};
use phalanx_gateway::publish::UNROUTED_TOPIC;
use phalanx_gateway::{OpenDirectory, Peer};
use phalanx_gateway_amqp10::Settings;
use phalanx_gateway_testkit::amqp10::Received;
use tokio::time::sleep;

use crate::nodes::create_temporary;
use crate::receiving::{Scenario, bodies, counted};
use crate::sending::{condition_of, with_duplicate_id, with_properties};
use crate::support::{Fixture, RawClient, message, receiver, sender};

struct Transaction {
    coordinator: u16,
    txn_id: Bytes,
}

impl Transaction {
    async fn declare(test: &mut Scenario) -> Self {
        let target = Some(AttachTarget::Coordinator(Coordinator::default()));
        let coordinator = test.client.attach(Attach { target, ..sender("") }).await.unwrap();
        let request = TransactionRequest::Declare { global_id: None }.to_message();
        let outcome = test.client.send(coordinator, &request).await;
        let DeliveryState::Declared { txn_id } = outcome else { panic!("{outcome:?}") };
        Self { coordinator, txn_id }
    }

    /// Sends on a link with the handle 1 in the coordinator's session, and does not wait.
    async fn send_beside(&self, test: &mut Scenario, body: &str, is_step: bool) -> u32 {
        let transfer =
            Transfer { handle: 1, state: is_step.then(|| self.state(None)), ..Transfer::default() };
        test.client.transfer(self.coordinator, transfer, message(body).to_bytes()).await
    }

    async fn begin_commit(&self, test: &mut Scenario) -> u32 {
        let commit = TransactionRequest::Discharge { txn_id: self.txn_id.clone(), fail: false }.to_message();
        test.client.transfer(self.coordinator, Transfer::default(), commit.to_bytes()).await
    }

    fn state(&self, outcome: Option<DeliveryState>) -> DeliveryState {
        DeliveryState::Transactional { txn_id: self.txn_id.clone(), outcome: outcome.map(Box::new) }
    }

    async fn send(&self, test: &mut Scenario, payload: Bytes) {
        let transfer = Transfer { state: Some(self.state(None)), ..Transfer::default() };
        test.client.transfer(test.sender, transfer, payload).await;
    }

    /// As Qpid JMS: it settles at once.
    async fn consume(&self, test: &mut Scenario, count: u32) -> Vec<Received> {
        let received = test.drain(count).await;
        for one in &received {
            test.settle_first(one, Some(self.state(Some(DeliveryState::Accepted)))).await;
        }
        received
    }

    async fn discharge(self, test: &mut Scenario, fail: bool) -> DeliveryState {
        let request = TransactionRequest::Discharge { txn_id: self.txn_id, fail };
        test.client.send(self.coordinator, &request.to_message()).await
    }
}

#[tokio::test(start_paused = true)]
async fn a_transaction_commits_long_after_its_consumer_has_closed() {
    let mut test = Scenario::start(&["old"]).await;
    let transaction = Transaction::declare(&mut test).await;
    assert_eq!(bodies(&transaction.consume(&mut test, 1).await), ["old"]);
    transaction.send(&mut test, message("new").to_bytes()).await;
    test.attach_again(receiver("in")).await;
    for _ in 0..3 {
        sleep(Duration::from_secs(45)).await;
        assert!(test.drain(9).await.is_empty());
    }
    assert_eq!(transaction.discharge(&mut test, false).await, DeliveryState::Accepted);
    sleep(Duration::from_secs(45)).await;
    assert_eq!(bodies(&test.drain(9).await), ["new"]);
}

#[tokio::test(start_paused = true)]
async fn a_rollback_returns_a_group_in_order_and_counts_each_delivery() {
    let mut test = Scenario::start(&[]).await;
    for body in ["a", "b", "c"] {
        test.send(&with_properties(body, Properties { group_id: Some("g".into()), ..Properties::default() }))
            .await;
    }
    let transaction = Transaction::declare(&mut test).await;
    transaction.send(&mut test, message("never").to_bytes()).await;
    transaction.consume(&mut test, 2).await;
    assert_eq!(transaction.discharge(&mut test, true).await, DeliveryState::Accepted);
    assert_eq!(counted(&test.drain(9).await), [("a", 1), ("b", 1), ("c", 0)]);
}

#[tokio::test(start_paused = true)]
async fn an_unsettled_delivery_stays_with_its_link_after_a_rollback() {
    let mut test = Scenario::start(&["a"]).await;
    let transaction = Transaction::declare(&mut test).await;
    let received = test.drain(1).await;
    test.client.settle(&received[0], transaction.state(Some(DeliveryState::Accepted))).await;
    transaction.discharge(&mut test, true).await;
    assert!(test.drain(1).await.is_empty());
    assert_eq!(test.client.settle(&received[0], DeliveryState::Accepted).await, DeliveryState::Accepted);
}

#[tokio::test(start_paused = true)]
async fn a_refused_send_or_a_lost_connection_rolls_all_back() {
    let mut test = Scenario::start(&["a"]).await;
    let transaction = Transaction::declare(&mut test).await;
    transaction.consume(&mut test, 1).await;
    transaction.send(&mut test, message("never").to_bytes()).await;
    transaction.send(&mut test, "no message".into()).await;
    assert_eq!(condition_of(transaction.discharge(&mut test, false).await), "amqp:transaction:rollback");

    let transaction = Transaction::declare(&mut test).await;
    assert_eq!(counted(&transaction.consume(&mut test, 9).await), [("a", 1)]);
    transaction.send(&mut test, message("never").to_bytes()).await;
    test.lose_connection().await;
    assert_eq!(counted(&test.drain(9).await), [("a", 2)]);
}

#[tokio::test(start_paused = true)]
async fn a_transaction_consumes_more_than_one_settle_call_can() {
    let mut test = Scenario::start(&[]).await;
    test.fixture.native.send("in", vec!["a"; 4_100]).await.unwrap();
    let transaction = Transaction::declare(&mut test).await;
    assert_eq!(transaction.consume(&mut test, 5_000).await.len(), 4_100);
    assert_eq!(transaction.discharge(&mut test, false).await, DeliveryState::Accepted);
}

#[tokio::test(start_paused = true)]
async fn an_exclusive_consumer_that_closed_in_a_transaction_makes_way_after_the_commit() {
    let mut test = Scenario::with(QueueSettings { exclusive: true, ..QueueSettings::default() }).await;
    test.send(&message("a")).await;
    let transaction = Transaction::declare(&mut test).await;
    transaction.consume(&mut test, 1).await;
    test.client.detach(test.receiver).await;
    assert_eq!(transaction.discharge(&mut test, false).await, DeliveryState::Accepted);
    sleep(Duration::from_secs(1)).await;
    assert_eq!(test.client.attach(receiver("in")).await.err(), None);
}

#[tokio::test(start_paused = true)]
async fn a_receiver_that_closed_in_a_transaction_holds_up_no_other() {
    for exclusive in [true, false] {
        let settings = QueueSettings { exclusive, single_active: !exclusive, ..QueueSettings::default() };
        let mut test = Scenario::with(settings).await;
        test.fixture.native.send("in", ["a", "b"]).await.unwrap();
        let transaction = Transaction::declare(&mut test).await;
        transaction.consume(&mut test, 1).await;
        test.attach_again(receiver("in")).await;
        assert_eq!(bodies(&test.drain(9).await), ["b"]);
        assert_eq!(transaction.discharge(&mut test, false).await, DeliveryState::Accepted);
    }
}

#[tokio::test(start_paused = true)]
async fn a_transaction_commits_although_its_queue_has_ended_with_its_receiver() {
    let mut test = Scenario::with(QueueSettings { auto_delete: true, ..QueueSettings::default() }).await;
    test.send(&message("a")).await;
    let transaction = Transaction::declare(&mut test).await;
    transaction.consume(&mut test, 1).await;
    test.client.detach(test.receiver).await;
    assert!(test.fixture.native.send("in", ["late"]).await.unwrap_err().is_queue_missing());
    assert_eq!(transaction.discharge(&mut test, false).await, DeliveryState::Accepted);
}

#[tokio::test(start_paused = true)]
async fn pipelined_commits_of_a_session_keep_their_order() {
    let mut test = Scenario::start(&[]).await;
    let first = Transaction::declare(&mut test).await;
    let coordinator = first.coordinator;
    let declare = TransactionRequest::Declare { global_id: None }.to_message();
    let outcome = test.client.send(coordinator, &declare).await;
    let DeliveryState::Declared { txn_id } = outcome else { panic!("{outcome:?}") };
    let second = Transaction { coordinator, txn_id };
    second.send(&mut test, message("second").to_bytes()).await;
    // The relay must look its target up, which delays the first commit.
    test.sender = test.client.attach(Attach { target: None, ..sender("") }).await.unwrap();
    let properties = Properties { to: Some("in".into()), ..Properties::default() };
    first.send(&mut test, with_properties("first", properties).to_bytes()).await;
    first.begin_commit(&mut test).await;
    assert_eq!(second.discharge(&mut test, false).await, DeliveryState::Accepted);
    assert_eq!(bodies(&test.drain(9).await), ["first", "second"]);
}

#[tokio::test(start_paused = true)]
async fn an_unanswered_commit_keeps_its_place_among_the_plain_sends_of_its_session() {
    let mut test = Scenario::start(&[]).await;
    let transaction = Transaction::declare(&mut test).await;
    let session = transaction.coordinator;
    test.client.attach_beside(session, 1, sender("in")).await;
    // The relay must look its target up, which delays the commit.
    test.sender = test.client.attach(Attach { target: None, ..sender("") }).await.unwrap();
    let properties = Properties { to: Some("in".into()), ..Properties::default() };
    transaction.send(&mut test, with_properties("committed", properties).to_bytes()).await;
    transaction.send_beside(&mut test, "before", false).await;
    let commit = transaction.begin_commit(&mut test).await;
    let last = transaction.send_beside(&mut test, "after", false).await;
    for id in [commit, last] {
        assert_eq!(test.client.outcome(session, id).await, DeliveryState::Accepted);
    }
    assert_eq!(bodies(&test.drain(9).await), ["before", "committed", "after"]);
}

#[tokio::test(start_paused = true)]
async fn a_step_behind_its_own_commit_is_refused_and_does_not_block_the_session() {
    let mut test = Scenario::start(&[]).await;
    let transaction = Transaction::declare(&mut test).await;
    let session = transaction.coordinator;
    test.client.attach_beside(session, 1, sender("in")).await;
    let commit = transaction.begin_commit(&mut test).await;
    transaction.send_beside(&mut test, "plain", false).await;
    let late = transaction.send_beside(&mut test, "late", true).await;
    assert_eq!(condition_of(test.client.outcome(session, commit).await), "amqp:transaction:rollback");
    assert_eq!(condition_of(test.client.outcome(session, late).await), "amqp:transaction:unknown-id");
    assert_eq!(bodies(&test.drain(9).await), ["plain"]);
}

fn addressed(body: &str, to: &str) -> Bytes {
    with_properties(body, Properties { to: Some(to.into()), ..Properties::default() }).to_bytes()
}

#[tokio::test(start_paused = true)]
async fn a_commit_succeeds_if_the_requester_leaves_before_or_after_the_reply() {
    for capability in ["temporary-queue", "temporary-topic"] {
        let mut test = Scenario::start(&["request"]).await;
        let mut requester = test.fixture.connect().await;
        let (creator, address) = create_temporary(&mut requester, capability).await;
        let direct = test.client.attach(sender(&address)).await.unwrap();
        let relay = test.client.attach(Attach { target: None, ..sender("") }).await.unwrap();
        let transaction = Transaction::declare(&mut test).await;
        transaction.consume(&mut test, 1).await;
        transaction.send(&mut test, message("booked").to_bytes()).await;
        for has_left in [false, true] {
            for link in [direct, relay] {
                test.sender = link;
                transaction.send(&mut test, addressed("reply", &address)).await;
            }
            sleep(Duration::from_secs(2)).await;
            if !has_left {
                requester.detach(creator).await;
            }
        }
        assert_eq!(transaction.discharge(&mut test, false).await, DeliveryState::Accepted, "{capability}");
        assert_eq!(bodies(&test.drain(9).await), ["booked"]);
        if capability == "temporary-queue" {
            let books = test.fixture.native.admin().books(UNROUTED_TOPIC).await.unwrap();
            assert_eq!(books.count(EndReason::NoRoute), 4);
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_commit_succeeds_if_a_queue_that_it_has_received_from_is_gone() {
    for is_made_anew in [false, true] {
        let mut test = Scenario::start(&["a"]).await;
        test.sender = test.client.attach(sender("dead")).await.unwrap();
        let transaction = Transaction::declare(&mut test).await;
        transaction.consume(&mut test, 1).await;
        transaction.send(&mut test, message("kept").to_bytes()).await;
        sleep(Duration::from_secs(1)).await;
        if !is_made_anew {
            test.client.detach(test.receiver).await;
        }
        let admin = test.fixture.native.admin();
        admin.delete_queue("in").await.unwrap();
        if is_made_anew {
            test.client.detached(test.receiver).await;
            admin.create_queue("in", QueueSettings::default()).await.unwrap();
        }
        assert_eq!(transaction.discharge(&mut test, false).await, DeliveryState::Accepted);
        assert_eq!(admin.queue_info("dead").await.unwrap().ready, 1);
    }
}

#[tokio::test(start_paused = true)]
async fn one_duplicate_id_stands_for_its_whole_transaction() {
    let mut test = Scenario::start(&[]).await;
    for (ids, stored) in [(["a", "a"], "x a a"), (["a", "a"], ""), (["b", "a"], ""), (["b", "c"], "x b c")] {
        let transaction = Transaction::declare(&mut test).await;
        transaction.send(&mut test, message("x").to_bytes()).await;
        for id in ids {
            transaction.send(&mut test, with_duplicate_id(id, id).to_bytes()).await;
        }
        sleep(Duration::from_secs(1)).await;
        let outcome = transaction.discharge(&mut test, false).await;
        assert_eq!(outcome == DeliveryState::Accepted, !stored.is_empty(), "{outcome:?}");
        assert_eq!(bodies(&test.drain(9).await).join(" "), stored);
    }
}

#[tokio::test(start_paused = true)]
async fn the_second_of_two_open_transactions_with_one_duplicate_id_is_rolled_back() {
    let mut test = Scenario::start(&[]).await;
    let first = Transaction::declare(&mut test).await;
    let second = Transaction::declare(&mut test).await;
    first.send(&mut test, with_duplicate_id("first", "a").to_bytes()).await;
    second.send(&mut test, with_duplicate_id("second", "a").to_bytes()).await;
    sleep(Duration::from_secs(1)).await;
    assert_eq!(first.discharge(&mut test, false).await, DeliveryState::Accepted);
    assert_eq!(condition_of(second.discharge(&mut test, false).await), "amqp:transaction:rollback");
    assert_eq!(bodies(&test.drain(9).await), ["first"]);
}

#[tokio::test(start_paused = true)]
async fn a_known_duplicate_id_returns_what_its_transaction_has_received() {
    let mut test = Scenario::start(&[]).await;
    test.send(&with_duplicate_id("input", "a")).await;
    let transaction = Transaction::declare(&mut test).await;
    assert_eq!(bodies(&transaction.consume(&mut test, 1).await), ["input"]);
    transaction.send(&mut test, with_duplicate_id("output", "a").to_bytes()).await;
    sleep(Duration::from_secs(1)).await;
    let outcome = transaction.discharge(&mut test, false).await;
    let DeliveryState::Rejected(Some(error)) = outcome else { panic!("{outcome:?}") };
    assert!(error.description.contains("Duplicate message detected"), "{error}");
    assert_eq!(bodies(&test.drain(9).await), ["input"]);
}

#[tokio::test(start_paused = true)]
async fn a_rejected_commit_names_its_cause_and_is_a_rollback_to_qpid_jms() {
    for missing in ["dead", "~never"] {
        let mut test = Scenario::start(&[]).await;
        let open =
            Open { properties: Map::new().with(Value::symbol("product"), "QpidJMS"), ..Open::default() };
        test.client = RawClient::new(test.fixture.gateway.socket(Peer::default())).open_with(open).await;
        test.sender = test.client.attach(Attach { target: None, ..sender("") }).await.unwrap();
        let transaction = Transaction::declare(&mut test).await;
        transaction.send(&mut test, addressed("m", missing)).await;
        sleep(Duration::from_secs(1)).await;
        test.fixture.native.admin().delete_queue("dead").await.unwrap();
        let outcome = transaction.discharge(&mut test, false).await;
        let DeliveryState::Rejected(Some(error)) = outcome else { panic!("{outcome:?}") };
        assert_eq!(error.condition, "amqp:precondition-failed");
        assert!(error.description.contains(missing), "{error}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_transaction_has_a_consumer_for_each_message_and_exceeds_one_request() {
    let mut test = Scenario::start(&["old"; 70]).await;
    let transaction = Transaction::declare(&mut test).await;
    let padding = "x".repeat(phalanx_gateway_testkit::REQUEST_BYTES_MAX / 50);
    let sent: Vec<String> = (0..70).map(|number| format!("{number}{padding}")).collect();
    for body in &sent {
        assert_eq!(transaction.consume(&mut test, 1).await.len(), 1);
        test.attach_again(receiver("in")).await;
        transaction.send(&mut test, message(body).to_bytes()).await;
    }
    assert_eq!(transaction.discharge(&mut test, false).await, DeliveryState::Accepted);
    let info = test.fixture.native.admin().queue_info("in").await.unwrap();
    assert_eq!((info.acked_total, info.ready), (70, 70));
    assert_eq!(bodies(&test.drain(99).await), sent);
}

#[tokio::test(start_paused = true)]
async fn a_distributed_transaction_is_refused() {
    let mut test = Scenario::start(&[]).await;
    let coordinator = Transaction::declare(&mut test).await.coordinator;
    let request = TransactionRequest::Declare { global_id: Some("xid".into()) }.to_message();
    assert_eq!(condition_of(test.client.send(coordinator, &request).await), "amqp:not-implemented");
}

#[tokio::test(start_paused = true)]
async fn a_transaction_beyond_its_memory_or_the_room_of_its_queue_is_rolled_back_at_the_commit() {
    for (length_max, body) in [(Some(1), "x".to_owned()), (None, "x".repeat(1_000_000))] {
        let mut test = Scenario::with(QueueSettings { length_max, ..QueueSettings::default() }).await;
        let transaction = Transaction::declare(&mut test).await;
        for _ in 0..70 {
            transaction.send(&mut test, message(&body).to_bytes()).await;
        }
        assert_eq!(condition_of(transaction.discharge(&mut test, false).await), "amqp:transaction:rollback");
        assert!(test.drain(1).await.is_empty());
    }
}

#[tokio::test(start_paused = true)]
async fn a_setting_allows_larger_transactions() {
    let mut settings = Settings::default();
    settings.transaction_bytes *= 2;
    let fixture = Fixture::start_with(settings, OpenDirectory).await;
    let mut test = Scenario::on(fixture, QueueSettings::default()).await;
    let transaction = Transaction::declare(&mut test).await;
    let payload = message(&"x".repeat(1_000_000)).to_bytes();
    for _ in 0..70 {
        transaction.send(&mut test, payload.clone()).await;
    }
    assert_eq!(transaction.discharge(&mut test, false).await, DeliveryState::Accepted);
    assert_eq!(test.fixture.native.admin().queue_info("in").await.unwrap().ready, 70);
}

#[tokio::test(start_paused = true)]
async fn a_commit_whose_messages_do_not_arrive_is_no_success() {
    let broker = phalanx_gateway_testkit::MemoryBroker::start_with_two_shards().await.unwrap();
    let native = broker.client().await.unwrap();
    let settings = phalanx_client::QueueSettings {
        bytes_max: Some(2_000_000),
        body_bytes_max: Some(800_000),
        ..Default::default()
    };
    let near = native.admin().create_queue("near", settings.clone()).await.unwrap();
    assert_ne!(native.admin().create_queue("far", settings).await.unwrap().shard, near.shard);
    let transaction = |body: String| native.transaction().send("near", ["x"]).send("far", [body]);
    // The third one waits in the outbox, and holds up small messages for which the target has room.
    for _ in 0..3 {
        transaction("x".repeat(700_000)).commit().await.unwrap();
    }
    assert!(transaction("1".into()).await_arrival().commit().await.unwrap_err().is_outcome_unknown());
    let make_room = async {
        let pause = std::time::Duration::from_secs(30);
        tokio::time::sleep(pause).await;
        native.receiver("far").receive(1, pause).await.unwrap().remove(0).ack().await.unwrap();
    };
    let commit = async {
        transaction("2".into()).await_arrival().commit().await.unwrap();
        assert_eq!(native.admin().queue_info("far").await.unwrap().sent_total, 5);
    };
    tokio::join!(make_room, commit);
}
