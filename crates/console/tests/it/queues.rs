//! The list of queues: what it hides, and changes of several at once.

use http::StatusCode;
use phalanx_client::{Message, QueueSettings};

use crate::visitor::{Answer, Visitor, until};

const INTERNAL: &str = "~gateway.ferry.state";

async fn start() -> Visitor {
    let visitor = Visitor::start().await;
    for name in ["a", "b", "c", INTERNAL] {
        visitor.queue(name, QueueSettings::default(), [Message::new("x")]).await;
    }
    visitor
}

async fn select(visitor: &Visitor, change: &str, [first, second]: [&str; 2]) -> Answer {
    visitor
        .post("change-queues", &[("preview", "1"), ("do", change), ("queue", first), ("queue", second)])
        .await
}

#[tokio::test]
async fn internal_queues_are_listed_only_in_trouble_or_when_asked_for() {
    let visitor = Visitor::start().await;
    for name in ["a", "b", "c", INTERNAL] {
        visitor.queue(name, QueueSettings { length_max: Some(1), ..QueueSettings::default() }, []).await;
    }
    until(async || visitor.get("queues?internal=1").await.text().contains("1 to 4 of 4")).await;
    visitor.get("queues").await.assert_says(StatusCode::OK, "1 to 3 of 3");
    for page in ["queues", "overview", "find?q=state"] {
        assert!(!visitor.get(page).await.text().contains(INTERNAL), "{page}");
    }
    let page = visitor.get(&format!("queue?name={INTERNAL}")).await;
    page.assert_says(StatusCode::OK, "A gateway keeps this for itself");
    assert!(!page.html().contains("delete-queue"));
    visitor.client.send(INTERNAL, [Message::new("x")]).await.unwrap();
    for page in ["queues", "overview", "find?q=state"] {
        until(async || visitor.get(page).await.text().contains(INTERNAL)).await;
    }
}

#[tokio::test]
async fn the_selected_queues_are_purged_or_deleted_and_no_others() {
    let visitor = start().await;
    let form = select(&visitor, "purge", ["b", "a"]).await;
    visitor.submit(&form, &[]).await.assert_says(StatusCode::BAD_REQUEST, "Nothing was changed");
    visitor.submit(&form, &[("confirm", "2 queues")]).await.assert_says(StatusCode::OK, "removed 2 messages");
    assert_eq!([visitor.count("a").await, visitor.count("b").await, visitor.count("c").await], [0, 0, 1]);
    let form = select(&visitor, "delete", ["a", "c"]).await;
    visitor.submit(&form, &[("confirm", "2 queues")]).await.assert_says(StatusCode::OK, "Deleted 2 queues");
    let left = visitor.client.admin().list_queues().await.unwrap();
    assert_eq!(left.iter().map(|queue| &*queue.name).collect::<Vec<_>>(), ["b", INTERNAL]);
}

#[tokio::test]
async fn a_selection_with_an_internal_or_a_recreated_queue_changes_nothing() {
    let visitor = start().await;
    let form = select(&visitor, "delete", ["a", "b"]).await;
    let widened = visitor.submit(&form, &[("queue", INTERNAL), ("confirm", "3 queues")]).await;
    widened.assert_says(StatusCode::BAD_REQUEST, "belongs to a gateway");
    visitor.client.admin().delete_queue("b").await.unwrap();
    visitor.queue("b", QueueSettings::default(), []).await;
    visitor
        .submit(&form, &[("confirm", "2 queues")])
        .await
        .assert_says(StatusCode::BAD_REQUEST, "created again");
    assert_eq!(visitor.client.admin().list_queues().await.unwrap().len(), 4);
}

#[tokio::test]
async fn the_largest_value_of_a_limit_reads_no_limit() {
    let visitor = Visitor::start().await;
    let settings = QueueSettings {
        max_deliveries: Some(u32::MAX),
        bytes_max: Some(64 << 40),
        ..QueueSettings::default()
    };
    visitor.queue("q", settings, []).await;
    let page = visitor.get("queue?name=q").await;
    for line in ["Most deliveriesno limit", "Most bytesno limit", "Most messages10,000,000"] {
        page.assert_says(StatusCode::OK, line);
    }
}
