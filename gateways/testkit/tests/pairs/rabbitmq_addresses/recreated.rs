//! No message is stored under the rules of an earlier queue of its name.

use phalanx_client::{Annotations, Extended, QueueSettings};

use super::*;

/// Under the general rules it expires at once. RabbitMQ ignores that time.
fn overdue(to: &str) -> Message {
    let properties =
        Properties { absolute_expiry_time: Some(1), to: Some(to.into()), ..Properties::default() };
    Message { properties: Some(properties), ..message("overdue") }
}

impl Scenario {
    async fn delete(&self, queue: &str) {
        self.native().await.admin().delete_queue(queue).await.unwrap();
    }

    async fn recreate_in_rabbitmq(&mut self, queue: &str) {
        self.delete(queue).await;
        self.declare(&format!("/queues/{queue}"), Map::new()).await;
    }

    async fn create_natively(&self, queue: &str) {
        self.native().await.admin().create_queue(queue, QueueSettings::default()).await.unwrap();
    }

    async fn expect_end(&mut self, link: u16, queue: &str, settled: bool) {
        let transfer = Transfer { settled: settled.into(), ..Transfer::default() };
        self.client.transfer(link, transfer, overdue(queue).to_bytes()).await;
        assert_eq!(self.client.detached(link).await.unwrap().condition, condition::RESOURCE_DELETED);
        assert_eq!(self.native().await.admin().queue_info(queue).await.unwrap().sent_total, 0);
    }
}

#[tokio::test(start_paused = true)]
async fn a_sender_ends_when_its_queue_is_created_again_with_other_rules() {
    for (address, settled) in [("q", false), ("/queues/q", false), ("q", true)] {
        let mut test = Scenario::start().await;
        test.create_natively("q").await;
        let link = test.client.attach(sender(address)).await.unwrap();
        test.recreate_in_rabbitmq("q").await;
        test.expect_end(link, "q", settled).await;

        let link = test.client.attach(sender(address)).await.unwrap();
        assert_eq!(test.client.send(link, &overdue("q")).await, DeliveryState::Accepted);
        assert_eq!(test.take_all("q").await, "overdue");
        test.delete("q").await;
        test.create_natively("q").await;
        test.expect_end(link, "q", settled).await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_sender_ends_when_an_entity_of_service_bus_takes_the_name() {
    let mut test = Scenario::start().await;
    let link = test.client.attach(sender("q")).await.unwrap();
    test.delete("q").await;
    let entity = Annotations::from([(
        "servicebus.entity".to_owned(),
        r#"{"RequiresDuplicateDetection":"true"}"#.into(),
    )]);
    let admin = test.native().await.admin();
    admin.extended().create_queue("q", "", Extended::default(), entity).await.unwrap();
    test.expect_end(link, "q", false).await;
}

#[tokio::test(start_paused = true)]
async fn a_sender_follows_a_queue_that_is_created_again_with_the_same_rules() {
    let mut test = Scenario::start().await;
    let general = test.client.attach(sender("q")).await.unwrap();
    let of_rabbitmq = test.client.attach(sender("copy")).await.unwrap();
    test.recreate_in_rabbitmq("copy").await;
    assert_eq!(test.client.send(of_rabbitmq, &message("m")).await, DeliveryState::Accepted);
    assert_eq!(test.take_all("copy").await, "m");
    for parts in [None, Some(3), Some(2)] {
        test.delete("q").await;
        let mut settings = Extended::<QueueSettings>::default();
        settings.extra.parts = parts;
        let admin = test.native().await.admin();
        admin.extended().create_queue("q", "", settings, Annotations::new()).await.unwrap();
        assert_eq!(test.client.send(general, &message("m")).await, DeliveryState::Accepted);
        assert_eq!(admin.queue_info("q").await.unwrap().sent_total, 1);
    }
}

#[tokio::test(start_paused = true)]
async fn the_relay_rejects_a_message_for_the_earlier_queue_and_then_follows_the_new_one() {
    let mut test = Scenario::start().await;
    test.create_natively("q").await;
    let relay = test.client.attach(sender("")).await.unwrap();
    assert_eq!(test.client.send(relay, &overdue("q")).await, DeliveryState::Accepted);
    test.recreate_in_rabbitmq("q").await;
    let DeliveryState::Rejected(Some(error)) = test.client.send(relay, &overdue("q")).await else {
        panic!("not rejected")
    };
    assert_eq!(error.condition, condition::RESOURCE_DELETED);
    assert_eq!(test.client.send(relay, &overdue("q")).await, DeliveryState::Accepted);
    test.client.idle(Duration::from_secs(2)).await;
    assert_eq!(test.take_all("q").await, "overdue");
}

#[tokio::test(start_paused = true)]
async fn a_commit_fails_if_its_queue_was_created_again_with_other_rules() {
    let mut test = Scenario::start().await;
    let target = Some(AttachTarget::Coordinator(Coordinator::default()));
    let coordinator = test.client.attach(Attach { target, ..sender("") }).await.unwrap();
    let declare = TransactionRequest::Declare { global_id: None }.to_message();
    let DeliveryState::Declared { txn_id } = test.client.send(coordinator, &declare).await else {
        panic!("not declared")
    };
    test.send("q", &overdue("q"), Some(within(&txn_id, None))).await;
    test.recreate_in_rabbitmq("q").await;
    let commit = TransactionRequest::Discharge { txn_id, fail: false }.to_message();
    assert!(matches!(test.client.send(coordinator, &commit).await, DeliveryState::Rejected(_)));
    assert_eq!(test.native().await.admin().queue_info("q").await.unwrap().sent_total, 0);
}

#[tokio::test(start_paused = true)]
async fn a_receiver_ends_with_its_queue_although_the_name_is_taken_again() {
    let mut test = Scenario::start().await;
    let link = test.client.attach(receiver("q")).await.unwrap();
    test.client.flow(link, 1, false).await;
    test.delete("q").await;
    test.create_natively("q").await;
    assert_eq!(test.client.detached(link).await.unwrap().condition, condition::RESOURCE_DELETED);
}
