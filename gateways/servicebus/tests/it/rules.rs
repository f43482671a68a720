//! Rules and their actions, through `$management`.

use futures::future::join_all;
use phalanx_amqp10_wire::{DeliveryState, Map, Message, Open, Value};
use phalanx_gateway::{OpenDirectory, Peer};
use phalanx_gateway_servicebus::{ServiceBusGateway, Settings};
use phalanx_gateway_testkit::GatewayHandle;

use crate::administration::{update, xml};
use crate::forwarding::bodies;
use crate::support::{Fixture, RawClient, entry, message, receiver, sender};

pub const SUBSCRIPTION: &str = "orders/Subscriptions/billing";
const DEAD_LETTERS: &str = "orders/billing/$deadletterqueue";

pub async fn without_rules(properties: &str) -> (Fixture, RawClient) {
    let fixture = Fixture::start().await;
    fixture.create("Queue", "ledger", "").await;
    fixture.create("Topic", "orders", "").await;
    fixture.create("Subscription", SUBSCRIPTION, properties).await;
    let mut client = fixture.connect().await;
    assert_eq!(remove(&mut client, "$default").await, 200);
    (fixture, client)
}

pub async fn add(client: &mut RawClient, name: &str, filter: &str, action: Option<&str>) -> u32 {
    let sql = |expression: &str| Map::new().with("expression", expression);
    let description = Map::new().with("sql-filter", sql(filter)).with("sql-rule-action", action.map(sql));
    let body = Map::new().with("rule-name", name).with("rule-description", description);
    client.manage(SUBSCRIPTION, "add-rule", body).await.status
}

pub async fn remove(client: &mut RawClient, name: &str) -> u32 {
    client.manage(SUBSCRIPTION, "remove-rule", Map::new().with("rule-name", name)).await.status
}

async fn names(client: &mut RawClient, skip: i32, top: i32) -> Vec<String> {
    let page = Map::new().with("skip", skip).with("top", top);
    let body = client.manage(SUBSCRIPTION, "enumerate-rules", page).await.body;
    let list =
        |map: &Value, key| map.as_map().unwrap().get(key).unwrap().undescribed().as_list().unwrap().to_vec();
    list(&body, "rules")
        .iter()
        .map(|rule| list(rule, "rule-description")[2].as_str().unwrap().into())
        .collect()
}

#[tokio::test(start_paused = true)]
async fn the_action_at_the_time_of_the_publish_counts_also_when_forwarding() {
    for (properties, source) in [("", SUBSCRIPTION), ("<ForwardTo>ledger</ForwardTo>", "ledger")] {
        let (_fixture, mut client) = without_rules(properties).await;
        let link = client.attach(sender("orders")).await.unwrap();
        let order = Message { application_properties: Map::new().with("Count", 5), ..message("anvils") };
        assert_eq!(client.send(link, &order).await, DeliveryState::Accepted);
        for action in ["SET count = count / 2", "SET count = count / 2.0", "REMOVE count"] {
            assert_eq!(add(&mut client, "half", "count > 1", Some(action)).await, 200);
            assert_eq!(client.send(link, &order).await, DeliveryState::Accepted);
            assert_eq!(remove(&mut client, "half").await, 200);
        }
        let link = client.attach(receiver(source)).await.unwrap();
        client.flow(link, 3, false).await;
        for count in [Some(&Value::Int(2)), Some(&Value::Double(2.5)), None] {
            let properties = client.receive(link).await.message.application_properties;
            assert_eq!(properties.get("Count"), count);
            assert_eq!(properties.get("RuleName"), Some(&"half".into()));
        }
    }
}

#[tokio::test(start_paused = true)]
async fn an_action_and_a_forward_work_on_the_largest_properties() {
    let (_fixture, mut client) = without_rules("<ForwardTo>ledger</ForwardTo>").await;
    assert_eq!(add(&mut client, "mark", "1 = 1", Some("SET seen = 'yes'")).await, 200);
    // A name with a type is stored twice.
    let application_properties = Map::new().with("a", "v".repeat(65_250)).with("n".repeat(200), 1);
    let link = client.attach(sender("orders")).await.unwrap();
    let order = Message { application_properties, ..message("m") };
    assert_eq!(client.send(link, &order).await, DeliveryState::Accepted);
    let link = client.attach(receiver("ledger")).await.unwrap();
    client.flow(link, 1, false).await;
    assert_eq!(client.receive(link).await.message.application_properties.get("seen"), Some(&"yes".into()));
}

#[tokio::test(start_paused = true)]
async fn no_rule_is_lost_when_several_gateways_add_at_once() {
    let (fixture, mut client) = without_rules("").await;
    let statuses = join_all(["a", "b", "c", "d"].map(async |name| {
        let gateway =
            GatewayHandle::start::<ServiceBusGateway>(&fixture.native, Settings::default(), OpenDirectory);
        let mut client = RawClient::new(gateway.socket(Peer::default())).open("localhost").await;
        assert_eq!(add(&mut client, name, "x = 1", None).await, 200);
        add(&mut client, "same", &format!("{name} = 1"), None).await
    }));
    let mut statuses = statuses.await;
    statuses.sort_unstable();
    assert_eq!(statuses, [200, 409, 409, 409]);
    assert_eq!(names(&mut client, 0, 100).await, ["a", "b", "c", "d", "same"]);
    assert_eq!(names(&mut client, 1, 2).await, ["b", "c"]);
}

#[tokio::test(start_paused = true)]
async fn a_refused_change_leaves_the_rules_as_they_were() {
    let (_fixture, mut client) = without_rules("").await;
    assert_eq!(add(&mut client, "a", "x =", None).await, 400);
    assert_eq!(add(&mut client, "a/b", "x = 1", None).await, 400);
    assert_eq!(remove(&mut client, "a").await, 404);
    assert_eq!(client.manage("ledger", "enumerate-rules", Map::new()).await.status, 400);
    assert!(names(&mut client, 0, 100).await.is_empty());
    assert_eq!(add(&mut client, "all", "1=1", None).await, 200);
    assert_eq!(add(&mut client, "long", &format!("x LIKE '{}'", "a".repeat(2_000)), None).await, 400);
}

#[tokio::test(start_paused = true)]
async fn a_rule_sees_the_last_of_many_properties() {
    let (_fixture, mut client) = without_rules("").await;
    assert_eq!(add(&mut client, "last", "z = 1", None).await, 200);
    let topic = client.attach(sender("orders")).await.unwrap();
    let subscription = client.attach(receiver(SUBSCRIPTION)).await.unwrap();
    for count in [100, 300, 5_000] {
        let others: Map = (0..count).map(|n| (Value::from(format!("p{n:04}")), Value::Long(7))).collect();
        let order = Message { application_properties: others.with("z", 1), ..message("m") };
        assert_eq!(client.send(topic, &order).await, DeliveryState::Accepted);
        let received = client.drain(subscription, 1).await;
        assert_eq!(received[0].message.application_properties, order.application_properties);
    }
}

async fn publish(client: &mut RawClient, body: &str, name: &str, value: Value) {
    let link = client.attach(sender("orders")).await.unwrap();
    let order = Message { application_properties: Map::new().with(name, value), ..message(body) };
    assert_eq!(client.send(link, &order).await, DeliveryState::Accepted);
    client.detach(link).await;
}

#[tokio::test(start_paused = true)]
async fn a_rule_that_fails_makes_a_dead_letter_until_that_is_switched_off() {
    for action in [None, Some("SET seen = 1")] {
        let (fixture, mut client) = without_rules("").await;
        assert_eq!(add(&mut client, "share", "10 / n > 1", action).await, 200);
        for (body, n) in
            [("fits", Value::Int(2)), ("zero", Value::Int(0)), ("text", "2".into()), ("null", Value::Null)]
        {
            publish(&mut client, body, "n", n).await;
        }
        let off = entry("Subscription", &xml("DeadLetteringOnFilterEvaluationExceptions=false"));
        assert_eq!(update(&fixture, SUBSCRIPTION, &off).await, 200);
        publish(&mut client, "later", "n", Value::Int(0)).await;
        assert_eq!(bodies(&fixture, DEAD_LETTERS).await, ["zero", "text"]);
        assert_eq!(bodies(&fixture, "orders/billing").await, ["fits"]);
        assert_eq!(names(&mut client, 0, 100).await, ["share"]);
        let link = client.attach(receiver(&format!("{SUBSCRIPTION}/$DeadLetterQueue"))).await.unwrap();
        let properties = client.drain(link, 1).await.remove(0).message.application_properties;
        assert_eq!(properties.get("DeadLetterReason"), Some(&"FilterException".into()));
    }
}

#[tokio::test(start_paused = true)]
async fn a_correlation_filter_fails_only_beside_a_sql_filter() {
    let (fixture, mut client) = without_rules("").await;
    let filter = Map::new().with("properties", Map::new().with("n", "1"));
    let description = Map::new().with("correlation-filter", filter);
    let body = Map::new().with("rule-name", "one").with("rule-description", description);
    assert_eq!(client.manage(SUBSCRIPTION, "add-rule", body).await.status, 200);
    publish(&mut client, "alone", "n", Value::Int(1)).await;
    assert_eq!(add(&mut client, "other", "x = 'y'", None).await, 200);
    publish(&mut client, "beside", "n", Value::Int(1)).await;
    assert_eq!(bodies(&fixture, DEAD_LETTERS).await, ["beside"]);
}

#[tokio::test(start_paused = true)]
async fn a_rule_calculates_with_a_tiny_double_under_a_long_name() {
    let (fixture, mut client) = without_rules("").await;
    assert_eq!(add(&mut client, "tiny", &format!("{} * 2 > 0", "N".repeat(300)), None).await, 200);
    for (body, number) in [("zero", 0.0), ("tiny", 1e-40)] {
        publish(&mut client, body, &"n".repeat(300), Value::Double(number)).await;
    }
    assert_eq!(bodies(&fixture, "orders/billing").await, ["tiny"]);
}

#[tokio::test(start_paused = true)]
async fn an_action_that_fails_makes_a_dead_letter_in_place_of_its_copy() {
    let (fixture, mut client) = without_rules("").await;
    assert_eq!(add(&mut client, "share", "1 = 1", Some("SET d = n - 1; SET n = 10 / d")).await, 200);
    for (body, n) in [("fits", Value::Int(2)), ("zero", Value::Int(1)), ("null", Value::Null)] {
        publish(&mut client, body, "n", n).await;
    }
    assert_eq!(bodies(&fixture, DEAD_LETTERS).await, ["zero"]);
    assert_eq!(bodies(&fixture, "orders/billing").await, ["fits", "null"]);
}

#[tokio::test(start_paused = true)]
async fn only_the_legacy_sdk_for_java_gets_204_for_an_empty_list_of_rules() {
    let (fixture, mut other) = without_rules("").await;
    let properties = Map::new().with(Value::symbol("product"), "MSJavaClient");
    let open = Open { properties, ..Open::default() };
    let mut java = RawClient::new(fixture.gateway.socket(Peer::default())).open_with(open).await;
    assert_eq!(java.manage(SUBSCRIPTION, "enumerate-rules", Map::new()).await.status, 204);
    assert_eq!(other.manage(SUBSCRIPTION, "enumerate-rules", Map::new()).await.status, 200);
    assert_eq!(add(&mut java, "some", "count > 1", None).await, 200);
    assert_eq!(names(&mut java, 0, 10).await, ["some"]);
}
