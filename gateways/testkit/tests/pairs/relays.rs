//! A message of each protocol passes each relay, and keeps what its own protocol has stored.

use std::rc::Rc;
use std::time::Duration;

use phalanx_amqp10_wire::{Body, DeliveryState, Map, Message as AmqpMessage, Properties, Value};
use phalanx_client::headers::amqp10::SECTIONS;
use phalanx_client::headers::amqp091::{PROPERTIES, TRAIL};
use phalanx_client::{Annotations, Client, Extended, Message, QueueSettings, Selection, SelectionAction};
use phalanx_gateway::{Gateway, OpenDirectory, Peer};
use phalanx_gateway_amqp10::Amqp10Gateway;
use phalanx_gateway_amqp091::codec::method::{ExchangeDeclare, QueueBind};
use phalanx_gateway_servicebus::ServiceBusGateway;
use phalanx_gateway_testkit::amqp10::{RawClient, receiver, sender};
use phalanx_gateway_testkit::{GatewayHandle, MemoryBroker, start_node};
use serde_json::json;
use tokio::time::sleep;

use crate::amqp091::support::{TestGateway, table};
use crate::sqs::support::Fixture;
use crate::{adapters, header, take};

/// Where all relays lead.
const OUT: &str = "out";
const ARN_PREFIX: &str = "arn:aws:sqs:us-east-1:000000000000:";
const TOPIC_ARN: &str = "arn:aws:sns:us-east-1:000000000000:news";

#[derive(Clone, Copy, Debug)]
enum Relay {
    /// The message expires in two queues of RabbitMQ.
    DeadLetterExchange,
    /// Its dead-letter exchange is a delayed one.
    DelayedExchange,
    /// It becomes a dead letter by SQS's redrive policy, and a move task takes it on.
    RedriveAndMoveTask,
    /// Its queue is a delay queue of RabbitMQ.
    SnsSubscription,
    /// The engine's, which Service Bus uses.
    Forwarding,
    /// The engine's, which Service Bus, Pub/Sub, AMQP 1.0 and IBM MQ use.
    DeadLetterQueue,
    /// A receiver returns it with an annotation or a property, and an operator moves it.
    ModifiedInAmqp10,
    AbandonedInServiceBus,
}

struct Relays {
    native: Client,
    sqs: Fixture,
    _rabbitmq: TestGateway,
}

impl Relays {
    async fn start(broker: &Rc<MemoryBroker>, native: &Client) -> Self {
        let rabbitmq = TestGateway::start(native, Default::default(), OpenDirectory);
        let mut client = rabbitmq.connect().await;
        client.declare(OUT, table([])).await;
        let kind = "x-delayed-message".into();
        let arguments = table([("x-delayed-type", "direct".into())]);
        client
            .call(ExchangeDeclare { exchange: "later".into(), kind, arguments, ..Default::default() })
            .await;
        let (queue, exchange, routing_key) = (OUT.into(), "later".into(), OUT.into());
        client.call(QueueBind { queue, exchange, routing_key, ..Default::default() }).await;
        for (queue, exchange, key) in [("wait", "", "again"), ("again", "", OUT), ("delay", "later", OUT)] {
            let arguments = table([
                ("x-message-ttl", 10.into()),
                ("x-dead-letter-exchange", exchange.into()),
                ("x-dead-letter-routing-key", key.into()),
            ]);
            client.declare(queue, arguments).await;
        }

        let sqs = Fixture::with(Rc::clone(broker)).await;
        sqs.queue("failed", json!({})).await;
        let policy = json!({ "deadLetterTargetArn": format!("{ARN_PREFIX}failed"), "maxReceiveCount": 1 });
        sqs.queue("work", json!({ "RedrivePolicy": policy.to_string() })).await;
        let subscribe =
            format!("Action=Subscribe&TopicArn={TOPIC_ARN}&Protocol=sqs&Endpoint={ARN_PREFIX}wait");
        for form in ["Action=CreateTopic&Name=news", &subscribe] {
            let (status, text) = sqs.query("/", &format!("{form}&Version=2010-03-31")).await;
            assert!(status.is_success(), "{text}");
        }

        let admin = native.admin();
        let mut forwarding: Extended<QueueSettings> = QueueSettings::default().into();
        forwarding.extra.forward_to = Some(OUT.into());
        admin.extended().create_queue("forward", "", forwarding, Annotations::new()).await.unwrap();
        let settings = QueueSettings { dead_letter: Some(OUT.into()), ..QueueSettings::default() };
        admin.create_queue("plain", settings).await.unwrap();
        Self { native: native.clone(), sqs, _rabbitmq: rabbitmq }
    }

    async fn pass(&self, relay: Relay, message: Message) -> Message {
        let entry = match relay {
            Relay::DeadLetterExchange => "wait",
            Relay::DelayedExchange => "delay",
            Relay::RedriveAndMoveTask => "work",
            Relay::SnsSubscription => "news.topic",
            Relay::Forwarding => "forward",
            Relay::DeadLetterQueue | Relay::ModifiedInAmqp10 | Relay::AbandonedInServiceBus => "plain",
        };
        let is_delayed = matches!(relay, Relay::DelayedExchange);
        let message = if is_delayed { message.header("x-delay", "100") } else { message };
        self.native.send(entry, [message]).await.unwrap();
        match relay {
            Relay::RedriveAndMoveTask => self.redrive().await,
            Relay::DeadLetterQueue => {
                let received = self.native.receiver(entry).receive(1, Duration::from_secs(5)).await;
                received.unwrap().remove(0).reject().await.unwrap();
            }
            Relay::ModifiedInAmqp10 => self.modify::<Amqp10Gateway>(entry).await,
            Relay::AbandonedInServiceBus => self.modify::<ServiceBusGateway>(entry).await,
            _ => {}
        }
        take(&self.native, OUT).await
    }

    async fn redrive(&self) {
        let url = self.url("work").await;
        self.sqs.hide(&url, &self.sqs.receive(&url).await[0], 0).await;
        self.sqs.move_dead_letters(&url).await;
        let [source, target] = ["failed", OUT].map(|name| format!("{ARN_PREFIX}{name}"));
        self.sqs.ok("StartMessageMoveTask", json!({ "SourceArn": source, "DestinationArn": target })).await;
        sleep(Duration::from_secs(5)).await;
    }

    async fn modify<G: Gateway>(&self, queue: &str) {
        let (_gateway, mut client) = connect::<G>(&self.native).await;
        let link = client.attach(receiver(queue)).await.unwrap();
        client.flow(link, 1, false).await;
        let received = client.receive(link).await;
        let message_annotations = Map::new().with(Value::symbol("x-note"), 1);
        let outcome =
            DeliveryState::Modified { delivery_failed: true, undeliverable_here: false, message_annotations };
        client.settle(&received, outcome).await;
        client.detach(link).await;
        sleep(Duration::from_secs(1)).await;
        let admin = self.native.admin();
        let job =
            admin.run_on_selection(queue, Selection::default(), SelectionAction::Move(OUT.into())).await;
        job.unwrap().finish().await.unwrap();
    }

    async fn url(&self, queue: &str) -> String {
        self.sqs.ok("GetQueueUrl", json!({ "QueueName": queue })).await["QueueUrl"]
            .as_str()
            .unwrap()
            .to_owned()
    }
}

async fn connect<G: Gateway>(native: &Client) -> (GatewayHandle, RawClient) {
    let gateway = GatewayHandle::start::<G>(native, G::Config::default(), OpenDirectory);
    let client = RawClient::new(gateway.socket(Peer::default())).open("localhost").await;
    (gateway, client)
}

#[tokio::test(start_paused = true)]
async fn a_message_of_each_protocol_keeps_its_fields_through_each_relay() {
    let (broker, native) = start_node().await;
    let broker = Rc::new(broker);
    let relays = Relays::start(&broker, &native).await;
    let headers = [header("z", "1"), header("a", "ü"), header("phalanx-mine", "v")];
    let mut faults = Vec::new();
    for mut adapter in adapters(&broker, &native).await {
        adapter.send(&headers).await.unwrap();
        let sent = take(&native, adapter.outbox()).await;
        for relay in [
            Relay::DeadLetterExchange,
            Relay::DelayedExchange,
            Relay::RedriveAndMoveTask,
            Relay::SnsSubscription,
            Relay::Forwarding,
            Relay::DeadLetterQueue,
            Relay::ModifiedInAmqp10,
            Relay::AbandonedInServiceBus,
        ] {
            let lost = lost_parts(&sent, &relays.pass(relay, sent.clone()).await);
            faults.extend(lost.iter().map(|part| format!("{} through {relay:?}: {part}", adapter.name())));
        }
    }
    assert!(faults.is_empty(), "{} faults:\n{}", faults.len(), faults.join("\n"));
}

fn lost_parts(sent: &Message, got: &Message) -> Vec<String> {
    let has_died = got.headers.contains_key(TRAIL);
    // A dead-letter exchange writes its deaths into these two.
    let is_kept = |name: &str, value| match got.headers.get(name) {
        Some(_) if has_died && [PROPERTIES, SECTIONS].contains(&name) => true,
        found => found == Some(value),
    };
    let headers = sent.headers.iter().map(|(name, value)| (name.as_str(), is_kept(name, value)));
    let fields = [
        ("body", sent.body == got.body),
        ("group", sent.group == got.group),
        ("content type", sent.content_type == got.content_type),
        // RabbitMQ lowers it to what the queue allows.
        ("priority", has_died || sent.priority == got.priority),
    ];
    headers.chain(fields).filter(|(_, is_same)| !is_same).map(|(name, _)| name.to_owned()).collect()
}

#[tokio::test(start_paused = true)]
async fn service_bus_gets_its_message_back_from_a_delay_queue_of_rabbitmq() {
    let (broker, native) = start_node().await;
    let broker = Rc::new(broker);
    let _relays = Relays::start(&broker, &native).await;
    let (_gateway, mut client) = connect::<ServiceBusGateway>(&native).await;
    let properties = Properties {
        message_id: Some("order-7".into()),
        correlation_id: Some(Value::Ulong(3)),
        subject: Some("anvils".into()),
        group_id: Some("session".into()),
        creation_time: Some(1_000),
        ..Properties::default()
    };
    let mut sent =
        AmqpMessage { properties: Some(properties), body: Body::Value("text".into()), ..Default::default() };
    sent.application_properties.push("n", 5);
    sent.message_annotations.push(Value::symbol("x-opt-partition-key"), "session");
    let link = client.attach(sender("wait")).await.unwrap();
    assert_eq!(client.send(link, &sent).await, DeliveryState::Accepted);
    let link = client.attach(receiver(OUT)).await.unwrap();
    client.flow(link, 1, false).await;
    let got = client.receive(link).await.message;
    assert_eq!((&got.properties, &got.body), (&sent.properties, &sent.body));
    assert_eq!(got.application_properties.get("n"), Some(&5.into()));
    assert_eq!(got.message_annotations.get("x-opt-partition-key"), Some(&"session".into()));
}

#[tokio::test(start_paused = true)]
async fn sqs_and_sns_get_their_messages_back_from_a_delay_queue_of_rabbitmq() {
    let (broker, native) = start_node().await;
    let broker = Rc::new(broker);
    let relays = Relays::start(&broker, &native).await;
    let sqs = &relays.sqs;
    let [entry, out] = [relays.url("wait").await, relays.url(OUT).await];
    let receive = async || {
        sleep(Duration::from_secs(2)).await;
        sqs.receive(&out).await.remove(0)
    };
    for count in [1, 9, 10] {
        let number = json!({ "DataType": "Number", "StringValue": "5" });
        let attributes: serde_json::Map<_, _> =
            (0..count).map(|at| (format!("z{at}"), number.clone())).collect();
        let input = json!({ "QueueUrl": entry, "MessageBody": "text", "MessageAttributes": attributes });
        let sent = sqs.ok("SendMessage", input).await;
        let got = receive().await;
        assert_eq!(got["MessageId"], sent["MessageId"]);
        assert!(attributes.keys().all(|name| got["MessageAttributes"][name] == number), "{got}");
    }
    let publish =
        format!("Action=Publish&TopicArn={TOPIC_ARN}&Subject=anvils&Message=text&Version=2010-03-31");
    let (_, published) = sqs.query("/", &publish).await;
    let envelope: serde_json::Value =
        serde_json::from_str(receive().await["Body"].as_str().unwrap()).unwrap();
    assert_eq!((&envelope["Subject"], &envelope["Message"]), (&json!("anvils"), &json!("text")));
    assert!(published.contains(envelope["MessageId"].as_str().unwrap()));
}
