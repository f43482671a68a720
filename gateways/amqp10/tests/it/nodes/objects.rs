//! What operators see of subscriptions and connections.

use phalanx_amqp10_wire::condition;
use phalanx_gateway::Gateway as _;
use phalanx_gateway::objects::{ObjectError, Query, Role, Stored, Value};
use phalanx_gateway_amqp10::{Amqp10Gateway, Settings};
use phalanx_gateway_testkit::{ObserverRules, Operator};

use super::{Attach, Fixture, durable, global, send, subscriber};

#[tokio::test(start_paused = true)]
async fn closing_the_holder_of_a_subscription_returns_its_messages_and_lets_it_be_deleted() {
    let fixture = Fixture::start_with(Settings::default(), ObserverRules).await;
    let (operator, observer) = (Operator::of(&fixture.gateway), Operator::observer(&fixture.gateway));
    let (client, other) = (&mut fixture.connect_as("billing").await, &mut fixture.connect().await);
    let link = client.attach(durable("my news", "a/#")).await.unwrap();
    send(other, "topic://a/b", "one").await;
    client.drain(link, 1).await;
    let name = operator.names(Query::new("subscription").with_search("my news")).await.concat();
    let shown = operator.describe("subscription", &name).await.unwrap().object;
    assert_eq!(shown.field("client_id"), Some(&"billing".into()));
    assert!(matches!(operator.run("subscription", &name, "delete").await, Err(ObjectError::Conflict(_))));
    for kind in ["subscription", "connection"] {
        assert!(observer.names(Query::new(kind)).await.is_empty());
    }

    let holder = operator.names(Query::new("connection").with_stored(shown.stored[0].clone())).await.concat();
    assert_eq!(
        operator.describe("connection", &holder).await.unwrap().object.field("held"),
        Some(&Value::Count(1))
    );
    operator.run("connection", &holder, "close").await.unwrap();
    assert_eq!(client.closed().await.unwrap().condition, condition::CONNECTION_FORCED);
    assert_eq!(
        operator.describe("subscription", &name).await.unwrap().object.field("waiting"),
        Some(&Value::Count(1))
    );
    operator.run("subscription", &name, "delete").await.unwrap();
    assert!(operator.names(Query::new("subscription")).await.is_empty());
}

#[tokio::test(start_paused = true)]
async fn only_durable_subscriptions_are_for_files_and_their_names_keep_their_stored_form() {
    let fixture = Fixture::start().await;
    let client = &mut fixture.connect().await;
    client.attach(durable("my news", "a")).await.unwrap();
    client.attach(Attach { name: "v|global-volatile1".to_owned(), ..global(subscriber("a")) }).await.unwrap();
    let all = fixture.native.admin().list_standalone_subscriptions(None).await.unwrap();
    let expected =
        include_str!("../../golden/subscription-names.txt").lines().zip([Role::Whole, Role::Transient]);
    for (index, (stored, role)) in expected.enumerate() {
        let one = &all[index].subscription;
        assert_eq!(one.annotations["amqp10.subscription-name"], stored);
        assert_eq!(
            Amqp10Gateway::owner_of(&Stored::Subscription(one.queue.clone()), &one.annotations).unwrap().role,
            role
        );
    }
}
