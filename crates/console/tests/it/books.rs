//! Where messages went, and the search for one in all queues.

use http::StatusCode;
use phalanx_client::{Conditions, Message, QueueSettings, TopicSettings};

use crate::visitor::{Visitor, until};

#[tokio::test]
async fn a_discard_heads_the_overview_and_outlives_its_queue() {
    let visitor = Visitor::start().await;
    visitor.get("overview").await.assert_says(StatusCode::OK, "No discards were counted");
    visitor.queue("orders", QueueSettings::default(), [Message::new("x")]).await;
    let mut consumer = visitor.client.consumer("orders").open().await.unwrap();
    consumer.next().await.unwrap().unwrap().reject().await.unwrap();
    consumer.close().await.unwrap();
    until(async || visitor.get("overview").await.text().contains("orders, 1 rejected")).await;
    assert!(!visitor.get("overview").await.text().contains("All is well"));
    visitor.get("books").await.assert_says(StatusCode::OK, "1 rejected");

    visitor.client.send("orders", vec![Message::new("x"); 3]).await.unwrap();
    let page = visitor.get("queue?name=orders").await;
    for text in ["4 accepted", "3 75 % still here", "1 25 % rejected", "Messages were discarded"] {
        page.assert_says(StatusCode::OK, text);
    }
    visitor.client.admin().delete_queue("orders").await.unwrap();
    until(async || visitor.get("queue?name=orders").await.text().contains("3 75 % deleted with it")).await;
}

#[tokio::test]
async fn the_overview_names_what_was_deleted_on_request_without_a_warning() {
    let visitor = Visitor::start().await;
    visitor.queue("replies", QueueSettings::default(), [Message::new("x")]).await;
    visitor.client.admin().delete_queue("replies").await.unwrap();
    until(async || visitor.get("overview").await.html().contains(r#""banner"><p>Discarded so far"#)).await;
}

#[tokio::test]
async fn the_search_field_finds_a_message_and_leads_to_it() {
    let visitor = Visitor::start().await;
    let messages = [Message::new("other"), Message::new("<x-tag>order 4711")];
    visitor.queue("orders", QueueSettings::default(), messages).await;
    let page = visitor.get("find?q=4711").await;
    page.assert_says(StatusCode::OK, "1 found among 2 messages. All queues and topics");
    assert!(page.html().contains("&lt;x-tag&gt;order <mark>4711</mark>"));
    let link = page.find(r#"href="(messages[^"]*)""#).remove(0);
    visitor.get(&link).await.assert_says(StatusCode::OK, "order 4711");
    visitor.get("find?q=order").await.assert_says(StatusCode::OK, "Search in messages");
    visitor.get("find?q=order&messages=1").await.assert_says(StatusCode::OK, "1 found");
}

#[tokio::test]
async fn the_link_of_a_binding_leads_to_its_books() {
    let visitor = Visitor::start().await;
    let admin = visitor.client.admin();
    admin.create_queue("archive", QueueSettings::default()).await.unwrap();
    admin.create_topic("news", TopicSettings::default()).await.unwrap();
    admin.create_binding("news", "all", "archive", Conditions::default(), None).await.unwrap();
    visitor.client.send("news", ["x"]).await.unwrap();
    visitor.get("queue?name=news%2Fall").await.assert_says(StatusCode::OK, "1 accepted");
}
