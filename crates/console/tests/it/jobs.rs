//! Jobs on selected messages: the count first, then exactly those messages.

use std::time::Duration;

use http::StatusCode;
use phalanx_client::Message;

use crate::visitor::{Visitor, encoded, until};

fn numbered(count: usize) -> Vec<Message> {
    (0..count).map(|n| Message::new(format!("order {n}")).header("country", ["de", "fr"][n % 2])).collect()
}

async fn wait_for(visitor: &Visitor, line: &str) {
    until(async || visitor.get("jobs").await.text().contains(line)).await;
}

#[tokio::test]
async fn a_job_takes_the_messages_that_were_counted_and_none_that_came_later() {
    let visitor = Visitor::start().await;
    visitor.dead_letters("invoices", "failed", numbered(10)).await;
    let form =
        visitor.get(&format!("start-job?name=failed&do=back&filter={}", encoded("country = 'de'"))).await;
    form.assert_says(StatusCode::OK, "Send back 5 messages of failed");
    form.assert_says(
        StatusCode::OK,
        r#"phalanx queue move failed --namespace default --back --filter "country = 'de'" --rate 100"#,
    );
    visitor.dead_letters("invoices", "failed", numbered(4)).await;
    visitor.submit(&form, &[]).await;
    wait_for(&visitor, "5 of 5done").await;
    until(async || (visitor.count("invoices").await, visitor.count("failed").await) == (5, 9)).await;
}

#[tokio::test]
async fn a_stopped_job_says_how_many_it_has_moved_and_leaves_the_rest() {
    let visitor = Visitor::start().await;
    visitor.dead_letters("invoices", "failed", numbered(1_000)).await;
    let form = visitor.get("start-job?name=failed&do=back").await;
    let stop = visitor.submit(&form, &[("rate", "2")]).await.find(r#"action="(stop-job[^"]*)""#).remove(0);
    visitor.submit(&form, &[]).await.assert_says(StatusCode::BAD_REQUEST, "Another job is running");
    until(async || visitor.count("invoices").await > 0).await;
    visitor.post(&stop, &[]).await;
    wait_for(&visitor, "of 1,000stopped").await;
    let done: u64 = visitor.get("jobs").await.find("<p>([0-9]+) of 1,000")[0].parse().unwrap();
    until(async || (visitor.count("invoices").await, visitor.count("failed").await) == (done, 1_000 - done))
        .await;
}

#[tokio::test]
async fn deleting_all_that_was_found_asks_for_the_name_and_deleting_ticked_ones_does_not() {
    let visitor = Visitor::start().await;
    visitor.queue("orders", Default::default(), numbered(6)).await;
    let all = visitor.get("start-job?name=orders&do=delete&body=order+5").await;
    visitor.submit(&all, &[]).await.assert_says(StatusCode::BAD_REQUEST, "Type orders to confirm");
    visitor.submit(&visitor.get("start-job?name=orders&do=delete&seq=1&seq=3").await, &[]).await;
    wait_for(&visitor, "2 of 2done").await;
    visitor.submit(&all, &[("confirm", "orders")]).await;
    wait_for(&visitor, "1 of 1done").await;
    assert_eq!(
        visitor.get("messages?name=orders").await.find(r#"name="seq" value="([0-9]+)""#),
        ["5", "4", "2"]
    );
}

#[tokio::test]
async fn a_move_to_a_mistyped_name_is_refused_in_the_form() {
    let visitor = Visitor::start().await;
    visitor.queue("orders", Default::default(), numbered(2)).await;
    visitor.queue("later", Default::default(), []).await;
    let refused =
        visitor.submit(&visitor.get("start-job?name=orders&do=move").await, &[("to", "latr")]).await;
    refused.assert_says(StatusCode::NOT_FOUND, "latr");
    visitor.submit(&refused, &[("to", "later")]).await;
    until(async || visitor.count("later").await == 2).await;
}

#[tokio::test]
async fn a_job_does_not_start_if_more_messages_are_in_its_state_than_were_counted() {
    let visitor = Visitor::start().await;
    visitor.queue("orders", Default::default(), numbered(3)).await;
    let receiver = visitor.client.receiver("orders");
    let park_one =
        async || receiver.receive(1, Duration::ZERO).await.unwrap().remove(0).defer().await.unwrap();
    park_one().await;
    let form = visitor.get("start-job?name=orders&do=delete&state=parked").await;
    park_one().await;
    visitor.submit(&form, &[("confirm", "orders")]).await.assert_says(StatusCode::CONFLICT, "2 messages fit");
    assert_eq!(visitor.count("orders").await, 3);
}

#[tokio::test]
async fn a_redrive_of_a_native_queue_takes_deferred_messages_too_and_says_so() {
    let visitor = Visitor::start().await;
    visitor.queue("orders", Default::default(), numbered(2)).await;
    let receiver = visitor.client.receiver("orders");
    let mut held = receiver.receive(2, Duration::ZERO).await.unwrap();
    held.remove(0).defer().await.unwrap();
    held.remove(0).park().await.unwrap();
    let admin = visitor.client.admin();
    let stats = admin.queue_stats_of("orders").await.unwrap();
    assert_eq!((stats.parked, stats.deferred), (2, 1));
    let form = visitor.get("start-job?name=orders&do=redrive").await;
    assert!(form.text().contains("Redrive 2 messages") && form.text().contains("also takes deferred"));
    visitor.submit(&form, &[]).await;
    until(async || admin.queue_info("orders").await.unwrap().ready == 2).await;
}
