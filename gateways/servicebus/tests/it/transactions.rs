//! A transaction is whole or absent.

use std::time::Duration;

use bytes::Bytes;
use phalanx_amqp10_wire::{
    Attach, AttachTarget, Coordinator, DeliveryState, Map, TransactionRequest, Transfer, Value,
};
use phalanx_gateway_testkit::amqp10::{Received, Response};

use crate::management::{deferral, fields, for_tomorrow, numbers, peek, text_of};
use crate::sessions::{WITH_SESSIONS, session, session_receiver, state_of};
use crate::support::{Fixture, RawClient, message, receiver, sender};

const COMMITTED: &str = "";
const ROLLED_BACK: &str = "amqp:transaction:rollback";
const LOCK_LOST: &str = "com.microsoft:message-lock-lost";
const NOT_SCHEDULED: &str = "com.microsoft:message-not-found";
const OVER_LIMIT: &str = "amqp:resource-limit-exceeded";

/// A client with an open transaction, which can send to `out`.
struct Controller {
    fixture: Fixture,
    client: RawClient,
    coordinator: u16,
    sender: u16,
    txn_id: Bytes,
}

impl Controller {
    async fn start() -> Self {
        let fixture = Fixture::start().await;
        fixture.create("Queue", "in", "<LockDuration>PT5S</LockDuration>").await;
        fixture.create("Queue", "out", "").await;
        let mut client = fixture.connect().await;
        let target = Some(AttachTarget::Coordinator(Coordinator::default()));
        let coordinator = client.attach(Attach { target, ..sender("") }).await.unwrap();
        let mut via = sender("in");
        via.properties.push(Value::symbol("com.microsoft:transfer-destination-address"), "out");
        let sender = client.attach(via).await.unwrap();
        let mut controller = Self { fixture, client, coordinator, sender, txn_id: Bytes::new() };
        controller.declare().await;
        controller
    }

    async fn declare(&mut self) {
        let request = TransactionRequest::Declare { global_id: None }.to_message();
        match self.client.send(self.coordinator, &request).await {
            DeliveryState::Declared { txn_id } => self.txn_id = txn_id,
            other => panic!("{other:?}"),
        }
    }

    /// Returns the condition of a refusal, and declares the next transaction.
    async fn discharge(&mut self, fail: bool) -> String {
        let request = TransactionRequest::Discharge { txn_id: self.txn_id.clone(), fail };
        let outcome = self.client.send(self.coordinator, &request.to_message()).await;
        self.declare().await;
        condition_of(outcome)
    }

    fn state(&self, outcome: Option<DeliveryState>) -> DeliveryState {
        DeliveryState::Transactional { txn_id: self.txn_id.clone(), outcome: outcome.map(Box::new) }
    }

    /// Does not wait for the outcome.
    async fn send(&mut self, payload: Bytes) -> u32 {
        let transfer = Transfer { state: Some(self.state(None)), ..Transfer::default() };
        self.client.transfer(self.sender, transfer, payload).await
    }

    async fn settle(&mut self, received: &Received, outcome: DeliveryState) {
        let state = self.state(Some(outcome));
        assert_eq!(self.client.settle(received, state.clone()).await, state);
    }

    async fn manage(&mut self, entity: &str, operation: &str, body: Map) -> Response {
        let properties = Map::new().with("operation", format!("com.microsoft:{operation}"));
        let state = Some(self.state(None));
        self.client.request(&format!("{entity}/$management"), properties, body.into(), state).await
    }

    async fn input(&mut self, bodies: &[&'static str]) -> Vec<Received> {
        self.fixture.native.send("in", bodies.iter().copied()).await.unwrap();
        let link = self.client.attach(receiver("in")).await.unwrap();
        self.client.drain(link, 9).await
    }

    /// After messages for other shards have arrived.
    async fn peek(&mut self, entity: &str) -> Vec<String> {
        tokio::time::sleep(Duration::from_millis(500)).await;
        peek(&mut self.client, entity).await
    }
}

fn condition_of(state: DeliveryState) -> String {
    match state {
        DeliveryState::Rejected(error) => error.unwrap().condition.to_string(),
        DeliveryState::Transactional { outcome, .. } => condition_of(*outcome.unwrap()),
        DeliveryState::Accepted => String::new(),
        other => panic!("{other:?}"),
    }
}

#[tokio::test(start_paused = true)]
async fn sends_and_all_settlements_take_effect_at_the_commit_and_keep_their_locks_until_then() {
    let mut controller = Controller::start().await;
    let received = controller.input(&["complete", "release", "defer", "reject"]).await;
    let outcomes =
        [DeliveryState::Accepted, DeliveryState::Released, deferral(), DeliveryState::Rejected(None)];
    for (received, outcome) in received.iter().zip(outcomes) {
        controller.settle(received, outcome).await;
    }
    controller.send(message("result").to_bytes()).await;
    tokio::time::sleep(Duration::from_secs(12)).await;
    assert_eq!((controller.peek("in").await.len(), controller.peek("out").await.len()), (4, 0));
    assert_eq!(controller.discharge(false).await, COMMITTED);
    assert_eq!(controller.peek("out").await, ["result"]);
    assert_eq!(controller.peek("in/$deadletterqueue").await, ["reject"]);
    let active = controller.client.drain(received[0].link, 9).await;
    assert_eq!(active.iter().map(|one| text_of(&one.message)).collect::<Vec<_>>(), ["release"]);

    // A lock outlasts a rollback.
    let deferred = controller.manage("in", "receive-by-sequence-number", numbers(&[3])).await;
    let tokens = Map::new().with("lock-tokens", fields(&deferred, "lock-token"));
    for (fail, left) in [(true, 2), (false, 1)] {
        controller
            .manage("in", "update-disposition", tokens.clone().with("disposition-status", "completed"))
            .await;
        controller.discharge(fail).await;
        assert_eq!(controller.peek("in").await.len(), left);
    }
}

#[tokio::test(start_paused = true)]
async fn a_discharge_does_not_overtake_steps_and_fails_if_one_was_refused() {
    let mut controller = Controller::start().await;
    for (last, outcome, count) in
        [("no message".into(), ROLLED_BACK, 0), (message("b").to_bytes(), COMMITTED, 2)]
    {
        // The sender's task must look its entity up again, and so falls behind the coordinator's.
        tokio::time::sleep(Duration::from_secs(5)).await;
        controller.send(message("a").to_bytes()).await;
        controller.send(last).await;
        assert_eq!(controller.discharge(false).await, outcome);
        assert_eq!(controller.peek("out").await.len(), count);
    }
}

#[tokio::test(start_paused = true)]
async fn a_delivery_can_be_settled_again_until_a_transaction_commits() {
    let mut controller = Controller::start().await;
    let received = controller.input(&["twice"]).await.remove(0);
    for fail in [true, false] {
        controller.settle(&received, DeliveryState::Accepted).await;
        controller.discharge(fail).await;
    }
    assert_eq!(condition_of(controller.client.outcome(received.link, received.id).await), COMMITTED);
    assert!(controller.peek("in").await.is_empty());
}

#[tokio::test(start_paused = true)]
async fn a_lost_lock_fails_its_step_and_nothing_is_sent() {
    let mut controller = Controller::start().await;
    let received = controller.input(&["late"]).await;
    tokio::time::sleep(Duration::from_secs(6)).await;
    let complete = controller.state(Some(DeliveryState::Accepted));
    assert_eq!(condition_of(controller.client.settle(&received[0], complete).await), LOCK_LOST);
    controller.send(message("result").to_bytes()).await;
    assert_eq!(controller.discharge(false).await, LOCK_LOST);
    assert_eq!((controller.peek("in").await.len(), controller.peek("out").await.len()), (1, 0));
}

#[tokio::test(start_paused = true)]
async fn a_session_state_changes_only_with_the_commit() {
    let mut controller = Controller::start().await;
    controller.fixture.create("Queue", "s", WITH_SESSIONS).await;
    controller.client.attach(session_receiver("s", Some("ann"))).await.unwrap();
    for fail in [true, false] {
        controller
            .manage("s", "set-session-state", session("ann").with("session-state", Bytes::from("x")))
            .await;
        assert_eq!(state_of(&mut controller.client, "s", "ann").await, None);
        controller.discharge(fail).await;
    }
    assert_eq!(state_of(&mut controller.client, "s", "ann").await, Some("x".into()));
}

#[tokio::test(start_paused = true)]
async fn what_one_transaction_schedules_another_can_cancel() {
    let mut controller = Controller::start().await;
    controller.fixture.create("Topic", "t", "").await;
    for target in ["out", "t"] {
        controller.manage(target, "schedule-message", for_tomorrow("stays")).await;
        let ticket = controller.manage(target, "schedule-message", for_tomorrow("goes")).await.body;
        let returned = ticket.as_map().unwrap().get("sequence-numbers").unwrap().as_list().unwrap();
        assert!(returned[0].as_i64().unwrap() >= 1 << 62, "it is no sequence number");
        assert!(controller.peek(target).await.is_empty());
        assert_eq!(controller.discharge(false).await, COMMITTED);
        for (before, outcome) in [(2, COMMITTED), (1, NOT_SCHEDULED)] {
            let tickets = ticket.as_map().unwrap().clone();
            let step = controller.manage(target, "cancel-scheduled-message", tickets).await;
            assert_eq!(step.status == 200, outcome == COMMITTED);
            assert_eq!(controller.peek(target).await.len(), before);
            assert_eq!(controller.discharge(false).await, outcome);
            assert_eq!(controller.peek(target).await, ["stays"]);
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_transaction_ends_with_its_limits_its_time_and_its_link() {
    let mut controller = Controller::start().await;
    let refused = controller.manage("in", "batch-delete-messages", Map::new().with("message-count", 1)).await;
    assert_eq!(refused.condition, "amqp:not-allowed");
    assert_eq!(controller.discharge(false).await, ROLLED_BACK);
    assert_eq!(controller.manage("in", "cancel-scheduled-message", numbers(&[1])).await.status, 404);
    assert_eq!(controller.discharge(false).await, NOT_SCHEDULED);
    let scheduled = phalanx_client::Message::new("later").delay(Duration::from_secs(3_600));
    controller.fixture.native.send("in", vec![scheduled; 1_024]).await.unwrap();
    for status in [200, 403] {
        let many = numbers(&Vec::from_iter(1..=1_024));
        assert_eq!(controller.manage("in", "cancel-scheduled-message", many).await.status, status);
    }
    assert_eq!(controller.discharge(false).await, OVER_LIMIT);
    for _ in 0..5 {
        controller.send(message("slow").to_bytes()).await;
        tokio::time::sleep(Duration::from_secs(25)).await;
    }
    assert_eq!(controller.discharge(false).await, "amqp:transaction:timeout");
    controller.client.detach(controller.coordinator).await;
    let id = controller.send(message("orphan").to_bytes()).await;
    let outcome = controller.client.outcome(controller.sender, id).await;
    assert_eq!(condition_of(outcome), "amqp:transaction:unknown-id");
    assert!(controller.peek("out").await.is_empty());
}

#[tokio::test(start_paused = true)]
async fn a_commit_settles_a_dead_letter_with_the_state_of_its_disposition() {
    let mut controller = Controller::start().await;
    let received = controller.input(&["bad"]).await.remove(0);
    controller.settle(&received, DeliveryState::Rejected(None)).await;
    let expected = controller.state(Some(DeliveryState::Rejected(None)));
    assert_eq!(controller.discharge(false).await, COMMITTED);
    assert_eq!(controller.client.outcome(received.link, received.id).await, expected);
}

#[tokio::test(start_paused = true)]
async fn the_send_that_fills_an_entity_is_refused() {
    let mut controller = Controller::start().await;
    for (kind, name) in [("Queue", "q"), ("Topic", "t")] {
        controller.fixture.create(kind, name, "<MaxSizeInMegabytes>1</MaxSizeInMegabytes>").await;
        controller.sender = controller.client.attach(sender(name)).await.unwrap();
        for condition in ["", "", OVER_LIMIT] {
            let id = controller.send(message(&"x".repeat(400_000)).to_bytes()).await;
            assert_eq!(condition_of(controller.client.outcome(controller.sender, id).await), condition);
        }
        assert_eq!(controller.discharge(false).await, OVER_LIMIT);
    }
}

#[tokio::test(start_paused = true)]
async fn a_lost_lock_fails_a_request_too() {
    let mut controller = Controller::start().await;
    let properties = "<LockDuration>PT5S</LockDuration><RequiresSession>true</RequiresSession>";
    controller.fixture.create("Queue", "s", properties).await;
    controller.client.attach(session_receiver("s", Some("ann"))).await.unwrap();
    let received = controller.input(&["late"]).await.remove(0);
    controller.client.settle(&received, deferral()).await;
    let deferred = controller.manage("in", "receive-by-sequence-number", numbers(&[1])).await;
    tokio::time::sleep(Duration::from_secs(6)).await;
    let tokens = Map::new().with("lock-tokens", fields(&deferred, "lock-token"));
    let complete = tokens.with("disposition-status", "completed");
    assert_eq!(controller.manage("in", "update-disposition", complete).await.condition, LOCK_LOST);
    let state = session("ann").with("session-state", Bytes::from("x"));
    let refused = controller.manage("s", "set-session-state", state).await;
    assert_eq!(refused.condition, "com.microsoft:session-lock-lost");
}

#[tokio::test(start_paused = true)]
async fn a_transaction_sends_to_a_hundred_queues() {
    let mut controller = Controller::start().await;
    let admin = controller.fixture.native.admin();
    for number in 0..100 {
        let name = format!("q{number}");
        admin.create_queue(&name, phalanx_client::QueueSettings::default()).await.unwrap();
        controller.sender = controller.client.attach(sender(&name)).await.unwrap();
        controller.send(message("m").to_bytes()).await;
    }
    assert_eq!(controller.discharge(false).await, COMMITTED);
    assert_eq!(controller.peek("q99").await, ["m"]);
}

#[tokio::test(start_paused = true)]
async fn a_transaction_sends_a_hundred_messages_that_exceed_a_log_entry() {
    let mut controller = Controller::start().await;
    let payload = message(&"x".repeat(256_000)).to_bytes();
    for _ in 0..100 {
        let id = controller.send(payload.clone()).await;
        assert_eq!(condition_of(controller.client.outcome(controller.sender, id).await), "");
    }
    assert_eq!(controller.discharge(false).await, COMMITTED);
    assert_eq!(controller.fixture.native.admin().queue_info("out").await.unwrap().ready, 100);
}

#[tokio::test(start_paused = true)]
async fn a_commit_fails_if_others_have_taken_the_room_of_its_send() {
    let mut controller = Controller::start().await;
    let large = "x".repeat(600_000);
    controller.fixture.create("Queue", "q", "<MaxSizeInMegabytes>1</MaxSizeInMegabytes>").await;
    controller.sender = controller.client.attach(sender("q")).await.unwrap();
    let id = controller.send(message(&large).to_bytes()).await;
    assert_eq!(condition_of(controller.client.outcome(controller.sender, id).await), "");
    controller.fixture.native.send("q", [large]).await.unwrap();
    assert_eq!(controller.discharge(false).await, OVER_LIMIT);
}

#[tokio::test(start_paused = true)]
async fn a_transaction_completes_in_a_queue_and_cancels_in_a_topic() {
    let mut controller = Controller::start().await;
    controller.fixture.create("Topic", "t", "").await;
    controller.client.manage("t", "schedule-message", for_tomorrow("timeout")).await;
    let received = controller.input(&["before", "after"]).await;
    controller.settle(&received[0], DeliveryState::Accepted).await;
    assert_eq!(controller.manage("t", "cancel-scheduled-message", numbers(&[1])).await.status, 200);
    controller.settle(&received[1], DeliveryState::Accepted).await;
    assert_eq!(controller.discharge(false).await, COMMITTED);
    assert!(controller.peek("t").await.is_empty());
}
