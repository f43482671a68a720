//! Searching messages, and showing one.

use http::StatusCode;
use phalanx_client::{Message, QueueSettings, TopicSettings};
use phalanx_kafka_records::{BatchBuilder, CONTENT_TYPE, Record};

use crate::visitor::{Visitor, until};

const OK: StatusCode = StatusCode::OK;

#[tokio::test]
async fn a_search_says_how_much_it_looked_at_and_its_pages_have_each_match_once() {
    let visitor = Visitor::start().await;
    let body = |n: u64| if n.is_multiple_of(20) { "a needle here" } else { "hay" };
    visitor.queue("orders", QueueSettings::default(), (1..=2_500).map(|n| Message::new(body(n)))).await;
    for (order, is_reversed) in [("oldest", false), ("newest", true)] {
        let mut page = visitor.get(&format!("messages?name=orders&body=needle&order={order}")).await;
        page.assert_says(OK, "125 found, all 2,500 looked at");
        let mut found = Vec::new();
        loop {
            found.extend(
                page.find(r#"name="seq" value="([0-9]+)""#).iter().map(|n| n.parse::<u64>().unwrap()),
            );
            let Some(next) = page.find(r#"href="([^"]*)" rel="next""#).pop() else { break };
            page = visitor.get(&next).await;
        }
        if is_reversed {
            found.reverse();
        }
        assert_eq!(found, (1..=125).map(|n| n * 20).collect::<Vec<_>>());
    }
    assert_eq!(visitor.client.admin().queue_info("orders").await.unwrap().delivered_total, 0);
}

#[tokio::test]
async fn the_previous_page_of_a_log_is_before_a_gap_however_long_that_is() {
    let visitor = Visitor::start().await;
    let (client, settings) = (&visitor.client, TopicSettings { compact: true, ..TopicSettings::default() });
    client.admin().create_topic("prices", settings).await.unwrap();
    let keys = (1..=1_000).map(|number| number.min(200).to_string());
    client.send("prices", keys.map(|key| Message::new("price").group(key))).await.unwrap();
    until(async || client.admin().topic_info("prices").await.unwrap().stored == 200).await;
    let newest = visitor.get("topic?name=prices").await;
    assert_eq!(newest.find("open=([0-9]+)"), ["1000"]);
    let previous = visitor.get(&newest.find(r#"href="([^"]*)" rel="prev""#)[0]).await;
    assert_eq!(previous.find("open=([0-9]+)").last().unwrap(), "199");
}

#[tokio::test]
async fn a_wrong_filter_is_explained_beside_its_field() {
    let visitor = Visitor::start().await;
    visitor.queue("orders", QueueSettings::default(), ["x".into()]).await;
    let page = visitor.get("messages?name=orders&filter=country+%3D").await;
    page.assert_says(StatusCode::BAD_REQUEST, "column");
    assert!(page.html().contains(r#"value="country =""#));
}

#[tokio::test]
async fn a_large_body_is_shown_in_parts_and_downloaded_whole() {
    let visitor = Visitor::start().await;
    let body = format!("{}the end", "<".repeat(1_000_000));
    visitor
        .queue("orders", QueueSettings::default(), [Message::new(body.clone()).content_type("text/html")])
        .await;
    let first = visitor.get("messages?name=orders&open=1").await;
    first.assert_says(OK, "Bytes 0 to 65,536 of 1,000,007");
    assert!(first.text().len() < 70_000);
    visitor.get("messages?name=orders&open=1&part=983040").await.assert_says(OK, "<the end");
    let download = visitor.get("download?name=orders&open=1").await;
    assert_eq!((download.header("content-type"), download.html()), ("application/octet-stream", &*body));
}

#[tokio::test]
async fn a_batch_of_kafka_is_shown_as_its_records() {
    let (mut builder, mut body) = (BatchBuilder::new(0), Vec::new());
    for number in 0..1_000 {
        let value = Some(format!("<b>order {number}{}", " ".repeat(200)).into());
        builder.push(number, &Record { value, ..Record::default() });
    }
    builder.finish(None, &mut body);
    let visitor = Visitor::start().await;
    visitor.queue("orders", QueueSettings::default(), [Message::new(body).content_type(CONTENT_TYPE)]).await;
    let first = visitor.get("messages?name=orders&open=1").await;
    first.assert_says(OK, "A batch of 1,000 records from Kafka");
    first.assert_says(OK, "<b>order 0");
    visitor.get("messages?name=orders&open=1&part=950").await.assert_says(OK, "<b>order 999");
}

#[tokio::test]
async fn dead_letters_are_counted_by_origin_and_each_count_leads_to_its_messages() {
    let visitor = Visitor::start().await;
    visitor.dead_letters("it's", "failed", vec!["a".into(); 3]).await;
    visitor.dead_letters("emails", "failed", vec![r#"{"total":18446744073709551617}"#.into()]).await;
    visitor.client.send("failed", ["direct", "direct"]).await.unwrap();
    until(async || visitor.get("dead-letters").await.text().contains("failed has 6 messages")).await;
    let page = visitor.get("dead-letters").await;
    let counts = page.find(r#"<td><a href="(messages[^"]*">[0-9]+)</a>"#);
    assert_eq!(counts.len(), 3);
    for (link, count) in counts.iter().filter_map(|found| found.split_once("\">")) {
        visitor.get(link).await.assert_says(OK, &format!("{count} found, all 6 looked at"));
    }
    let message = visitor.get("messages?name=failed&open=4").await;
    message.assert_says(OK, "\"total\": 18446744073709551617");
    message.assert_says(OK, "Came fromemails, rejected");
    message.assert_says(OK, "Last held byemails");
}
