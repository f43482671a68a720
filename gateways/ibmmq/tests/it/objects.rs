//! Operators see, export and apply what scripts have defined.

use phalanx_client::QueueSettings;
use phalanx_gateway::objects::{Change, Field, ObjectError, ObjectId, Objects, Query, Value};

use crate::support::{Fixture, QUEUE_MANAGER};

async fn shop() -> (Fixture, Objects) {
    let fixture = Fixture::start().await;
    fixture.import(include_bytes!("shop.mqsc"), false).await;
    let objects = fixture.gateway.objects().await;
    (fixture, objects)
}

fn id(kind: &str, name: &str) -> ObjectId {
    ObjectId::new("ibmmq", kind, "default", name)
}

async fn names(objects: &Objects, query: Query) -> Vec<String> {
    objects.list("ibmmq", &query).await.unwrap().objects.into_iter().map(|object| object.id.name).collect()
}

#[tokio::test(start_paused = true)]
async fn objects_are_shown_by_their_names_in_mqsc() {
    let (fixture, objects) = shop().await;
    fixture.native.admin().create_queue("native", QueueSettings::default()).await.unwrap();
    assert_eq!(
        names(&objects, Query::new("queue")).await,
        ["Orders", "Q", "RETURNS", "SYSTEM.DEAD.LETTER.QUEUE"]
    );
    let url = format!("https://mq.example:9443{QUEUE_MANAGER}/queue/FAILED/message?wait=1");
    assert_eq!(names(&objects, Query::new("alias").with_search(url)).await, ["FAILED"]);
    let under_shop = Query::new("subscription").with_parent(id("topic", "SHOP"));
    assert_eq!(names(&objects, under_shop.clone()).await, ["large/all orders"]);
    let orders = objects.describe(&id("queue", "Orders")).await.unwrap();
    assert_eq!(Field::find(&orders.facts, "BOTHRESH"), Some(&Value::Count(3)));
    assert_eq!(Vec::from_iter(orders.edges.iter().map(|edge| &edge.label)), ["backed out", "shop/#", ""]);
    objects.remove(&id("subscription", "large/all orders")).await.unwrap();
    assert!(names(&objects, under_shop).await.is_empty());
}

#[tokio::test(start_paused = true)]
async fn exported_aliases_and_topics_work_again_when_applied() {
    let (fixture, objects) = shop().await;
    let definitions = objects.export("ibmmq", "default").await.unwrap().definitions;
    assert_eq!(
        Vec::from_iter(definitions.iter().map(|one| &one.name)),
        ["SHOP", "FAILED", "TO.SHOP", "SYSTEM.ADMIN.COMMAND.QUEUE"]
    );
    for definition in &definitions {
        objects.remove(&id(&definition.kind, &definition.name)).await.unwrap();
        for (is_dry_run, change) in
            [(true, Change::Created), (false, Change::Created), (false, Change::Unchanged)]
        {
            assert_eq!(objects.apply("ibmmq", "default", definition, is_dry_run).await.unwrap(), change);
        }
    }
    fixture.post("queue/TO.SHOP", &["ibm-mq-usr: amount;101;integer"], "large").await;
    assert_eq!(fixture.drain("Orders").await, ["large"]);
    let mut hidden_by_queue = definitions[1].clone();
    hidden_by_queue.name = "Q".to_owned();
    let refusal = objects.apply("ibmmq", "default", &hidden_by_queue, true).await;
    assert!(matches!(refusal, Err(ObjectError::Conflict(_))), "{refusal:?}");
}

#[tokio::test(start_paused = true)]
async fn a_deleted_subscription_takes_its_feed_along() {
    let (fixture, objects) = shop().await;
    let admin = fixture.native.admin();
    admin.create_topic("prices", phalanx_client::TopicSettings::default()).await.unwrap();
    fixture.define("def sub(s) topicstr('prices') dest(q)").await;
    admin.standalone_subscription("mq.S.topic").await.unwrap();
    objects.remove(&id("subscription", "S")).await.unwrap();
    assert!(admin.standalone_subscription("mq.S.topic").await.is_err());
}
