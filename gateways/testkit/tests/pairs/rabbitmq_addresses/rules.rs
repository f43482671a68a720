//! The queue decides whose rules hold, and not the form of its address.

use phalanx_client::{Declaration, Message as NativeMessage, QueueSettings};
use phalanx_gateway_amqp10::NewQueues;
use phalanx_gateway_amqp091::import_definitions;

use super::*;

impl Scenario {
    async fn at_older_level() -> Self {
        let broker = MemoryBroker::start_at_level(10).await.unwrap();
        Self::on(broker, Settings::default(), Default::default()).await
    }

    pub(super) async fn native(&self) -> Client {
        self._running.0.client().await.unwrap()
    }

    /// Removes the messages of a queue through the native API. Returns their bodies, joined by spaces.
    pub(super) async fn take_all(&self, queue: &str) -> String {
        let receiver = self.native().await.receiver(queue).auto_ack();
        let received = receiver.receive(100, Duration::from_secs(3)).await.unwrap();
        Vec::from_iter(received.iter().map(|one| String::from_utf8_lossy(&one.message().body))).join(" ")
    }
}

fn with_priority(body: &str, priority: u8) -> Message {
    Message { header: Some(Header { priority: Some(priority), ..Header::default() }), ..message(body) }
}

fn undeliverable() -> DeliveryState {
    DeliveryState::Modified {
        delivery_failed: false,
        undeliverable_here: true,
        message_annotations: Map::new(),
    }
}

fn addressed(body: &str, to: &str) -> Message {
    Message { properties: Some(Properties { to: Some(to.into()), ..Properties::default() }), ..message(body) }
}

#[tokio::test(start_paused = true)]
async fn a_queue_of_rabbitmq_loses_and_strands_nothing_under_any_of_its_addresses() {
    for mut test in [Scenario::start().await, Scenario::at_older_level().await] {
        test.declare("/queues/last", Map::new().with("x-max-length", 2_i64)).await;
        for prefix in ["", "queue://", "queue:///"] {
            let last = format!("{prefix}last");
            test.send("/queues/last", &message("0"), None).await;
            test.send(&last, &message("1"), None).await;
            test.send("", &addressed("2", &last), None).await;
            test.send("/queues/last", &message("3"), None).await;
            assert_eq!(test.take_all("last").await, "2 3");

            let copy = format!("{prefix}copy");
            let properties = Some(Properties { absolute_expiry_time: Some(1), ..Properties::default() });
            test.send(&copy, &Message { properties, ..message("late") }, None).await;
            test.client.idle(Duration::from_secs(2)).await;
            assert_eq!(test.take_all("copy").await, "late");

            test.send("/queues/work", &message("bad"), None).await;
            let received = test.receive(&format!("{prefix}work")).await;
            test.client.settle(&received, undeliverable()).await;
            assert_eq!(test.take_all("dead").await, "bad");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn under_its_bare_name_only_an_older_queue_of_rabbitmq_has_priorities_that_it_has_not_declared() {
    for (mut test, expected) in
        [(Scenario::start().await, [1, 9, 4]), (Scenario::at_older_level().await, [9, 4, 1])]
    {
        for priority in [1, 9, 4] {
            test.send("copy", &with_priority("m", priority), None).await;
        }
        let received = test.native().await.receiver("copy").receive(3, Duration::ZERO).await.unwrap();
        assert_eq!(Vec::from_iter(received.iter().map(|one| one.message().priority)), expected);
    }
}

#[tokio::test(start_paused = true)]
async fn an_older_queue_of_rabbitmq_keeps_the_harmless_rules_of_its_bare_name() {
    let mut test = Scenario::at_older_level().await;
    let message_annotations = Map::new().with(Value::symbol("x-opt-delivery-delay"), 60_000);
    test.send("copy", &Message { message_annotations, ..message("delayed") }, None).await;
    test.send("copy", &with_priority("low", 1), None).await;
    test.send("copy", &with_priority("high", 9), None).await;
    let mut selecting = receiver("copy");
    let selector = Value::described(0x468C_0000_0004_u64, "JMSPriority = 9");
    selecting.source.as_mut().unwrap().filter.push(Value::symbol("jms-selector"), selector);
    let link = test.client.attach(selecting).await.unwrap();
    test.client.flow(link, 1, false).await;
    let received = test.client.receive(link).await;
    assert_eq!(received.message.body, message("high").body);
    assert_eq!(received.message.message_annotations.get("x-exchange"), None);
    test.client.settle(&received, DeliveryState::Rejected(None)).await;
    assert_eq!(test.native().await.admin().queue_info("copy").await.unwrap().parked, 1);
    assert_eq!(test.take_all("copy").await, "low");
}

#[tokio::test(start_paused = true)]
async fn an_older_queue_of_rabbitmq_accepts_a_duplicate_under_its_bare_name_and_makes_no_dead_letter() {
    let mut test = Scenario::at_older_level().await;
    let once = Message { application_properties: Map::new().with("_AMQ_DUPL_ID", "id"), ..message("once") };
    for _ in 0..2 {
        assert_eq!(test.send("work", &once, None).await, DeliveryState::Accepted);
    }
    assert_eq!([test.take_all("work").await, test.take_all("dead").await], ["once", ""]);
}

#[tokio::test(start_paused = true)]
async fn an_older_queue_of_rabbitmq_ranks_the_receivers_of_its_bare_name() {
    let mut test = Scenario::at_older_level().await;
    test.declare("/queues/single", Map::new().with("x-single-active-consumer", true)).await;
    let properties = Map::new().with(Value::symbol("priority"), 5);
    let link = test.client.attach(Attach { properties, ..receiver("single") }).await.unwrap();
    test.client.drain(link, 1).await;
    let info = test.native().await.admin().queue_info("single").await.unwrap();
    assert_eq!(info.consumers[0].priority, 5);
}

#[tokio::test(start_paused = true)]
async fn the_priorities_of_a_queue_of_rabbitmq_hold_for_every_sender() {
    let mut test = Scenario::start().await;
    let native = test.native().await;
    for (queue, arguments, expected) in [
        ("classic", Map::new(), "j1 j j3 n4 j5 n200"),
        ("capped", Map::new().with("x-max-priority", 4_i64), "n4 j5 n200 j3 j1 j"),
        ("quorum", Map::new().with("x-queue-type", "quorum"), "j5 n200 j1 j j3 n4"),
    ] {
        test.declare(&format!("/queues/{queue}"), arguments).await;
        for sent in [with_priority("j1", 1), message("j"), with_priority("j3", 3)] {
            test.send(queue, &sent, None).await;
        }
        native.send(queue, [NativeMessage::new("n4").priority(4)]).await.unwrap();
        test.send(queue, &with_priority("j5", 5), None).await;
        native.send(queue, [NativeMessage::new("n200").priority(200)]).await.unwrap();
        assert_eq!(test.take_all(queue).await, expected);
    }
}

#[tokio::test(start_paused = true)]
async fn a_queue_of_another_kind_keeps_its_rules_at_an_address_of_rabbitmq() {
    let mut test = Scenario::start().await;
    let native = test.native().await;
    native.admin().create_queue("own", QueueSettings::default()).await.unwrap();
    let message_annotations = Map::new().with(Value::symbol("x-opt-delivery-delay"), 60_000);
    test.send("/queues/own", &Message { message_annotations, ..message("delayed") }, None).await;
    test.send("/queues/own", &with_priority("low", 3), None).await;
    let application_properties = Map::new().with("_AMQ_DUPL_ID", "id");
    for _ in 0..2 {
        let once = Message { application_properties: application_properties.clone(), ..message("once") };
        assert_eq!(test.send("/queues/own", &once, None).await, DeliveryState::Accepted);
    }
    assert_eq!(test.take_all("own").await, "once low");

    let properties = Some(Properties { group_id: Some("g".into()), ..Properties::default() });
    test.send("/queues/own", &Message { properties, ..message("bad") }, None).await;
    assert_eq!(native.admin().queue_info("own").await.unwrap().groups, 1);
    let received = test.receive("/queues/own").await;
    test.client.settle(&received, undeliverable()).await;
    let received = test.receive("/queues/own").await;
    test.client.settle(&received, DeliveryState::Rejected(None)).await;
    assert_eq!(native.admin().queue_info("own").await.unwrap().parked, 1);
}

async fn declaration_of_new(test: &mut Scenario, queue: &str) -> Declaration {
    assert_eq!(test.send("", &addressed("m", queue), None).await, DeliveryState::Accepted);
    test.native().await.admin().declaration_of(queue).await.unwrap().1
}

#[tokio::test(start_paused = true)]
async fn after_an_import_that_asks_for_it_a_link_creates_a_queue_of_rabbitmq() {
    let mut test = Scenario::start().await;
    let native = test.native().await;
    let definitions = br#"{"policies": [{"vhost": "/", "name": "p", "pattern": "^short", "definition":
        {"message-ttl": 500, "dead-letter-exchange": "", "dead-letter-routing-key": "dead"}}]}"#;
    let report = import_definitions(native.clone(), definitions, None).await.unwrap();
    assert_eq!(declaration_of_new(&mut test, "before").await.gateway, Amqp10Gateway::NAME);
    report.claim_link_queues(&native).await.unwrap();
    assert_eq!(declaration_of_new(&mut test, "after").await.gateway, AmqpGateway::NAME);

    test.send("short", &message("expired"), None).await;
    assert_eq!(test.take_all("dead").await, "expired");
    test.client.attach(receiver("large")).await.unwrap();
    let settings = native.admin().queue_info("large").await.unwrap().queue.settings;
    assert_eq!(settings.body_bytes_max, Some(16 << 20));
    test.send("failing", &message("m"), None).await;
    let link = test.client.attach(receiver("failing")).await.unwrap();
    for _ in 0..50 {
        let received = test.client.drain(link, 1).await.pop().unwrap();
        let message_annotations = Map::new();
        let failed =
            DeliveryState::Modified { delivery_failed: true, undeliverable_here: false, message_annotations };
        test.client.settle(&received, failed).await;
    }
}

#[tokio::test(start_paused = true)]
async fn the_key_for_new_queues_overrides_the_record_of_the_namespace() {
    for (key, record, gateway) in [
        (NewQueues::Artemis, "rabbitmq", Amqp10Gateway::NAME),
        (NewQueues::RabbitMq, "artemis", AmqpGateway::NAME),
    ] {
        let mut settings = phalanx_gateway_amqp10::Settings::default();
        settings.new_queues = key;
        let mut test =
            Scenario::on(MemoryBroker::start().await.unwrap(), Settings::default(), settings).await;
        test.native().await.records().put("amqp10.namespace", "new_queues", record, None).await.unwrap();
        assert_eq!(declaration_of_new(&mut test, "new").await.gateway, gateway);
    }
}
