//! Forms that change queues, policies, schedules and access.

use std::time::Duration;

use http::StatusCode;
use phalanx_client::{Message, Peek, Policy, QueueSettings, Schedule, SubscriptionSettings, TopicSettings};

use crate::visitor::Visitor;

const OK: StatusCode = StatusCode::OK;

#[tokio::test]
async fn settings_are_taken_as_people_write_them_and_shown_with_their_origin() {
    let visitor = Visitor::start().await;
    let admin = visitor.client.admin();
    let slow = QueueSettings { lease: Some(Duration::from_secs(45)), ..QueueSettings::default() };
    admin
        .put_policy(Policy { name: "slow".into(), pattern: "#".into(), precedence: 10, settings: slow })
        .await
        .unwrap();
    let typed =
        [("new-name", " orders "), ("ttl", "7 Days"), ("length-max", "1 000"), ("bytes-max", "1.5 gib")];
    let page = visitor.submit(&visitor.get("create-queue").await, &typed).await;
    for row in [
        "Lease45spolicy slow (precedence 10)",
        "Time to live7dthis queue",
        "Most bytes1536MiB",
        "Most deliveries20default",
    ] {
        page.assert_says(OK, row);
    }
    let form = visitor.get("change-queue?name=orders").await;
    let preview = visitor.submit(&form, &[("ttl", ""), ("length-max", "2,000"), ("preview", "1")]).await;
    preview.assert_says(OK, "phalanx queue update orders --namespace default --ttl 0 --length-max 2000Copy");
    visitor
        .submit(&form, &[("ttl", "soon")])
        .await
        .assert_says(StatusCode::BAD_REQUEST, "Time to live: expected");
    visitor.submit(&form, &[("ttl", "")]).await.assert_says(OK, "are saved");
    admin.delete_policy("slow").await.unwrap();
    let QueueSettings { ttl, length_max, lease, .. } =
        admin.queue_info("orders").await.unwrap().queue.settings;
    assert_eq!((ttl, length_max), (None, Some(1_000)));
    assert_eq!(
        lease,
        Some(Duration::from_secs(30)),
        "saving must not make the policy's value the queue's own"
    );
}

#[tokio::test]
async fn a_form_that_is_older_than_the_settings_does_not_undo_a_colleagues_change() {
    let visitor = Visitor::start().await;
    visitor.queue("orders", QueueSettings::default(), []).await;
    let form = visitor.get("change-queue?name=orders").await;
    let theirs = QueueSettings { max_deliveries: Some(3), ..QueueSettings::default() };
    let theirs = visitor.client.admin().update_queue("orders", theirs, None).await.unwrap().settings;
    let refused = visitor.submit(&form, &[("lease", "1m")]).await;
    refused.assert_says(StatusCode::CONFLICT, "Changed meanwhile");
    assert_eq!(visitor.submit(&refused, &[]).await.status, StatusCode::CONFLICT);
    assert_eq!(visitor.client.admin().queue_info("orders").await.unwrap().queue.settings, theirs);
}

#[tokio::test]
async fn what_has_messages_goes_only_with_its_name_and_only_if_it_is_the_one_that_was_shown() {
    for page in ["purge-queue", "delete-queue"] {
        let visitor = Visitor::start().await;
        let (admin, address) = (visitor.client.admin(), format!("{page}?name=a%2Fb"));
        visitor.queue("a/b", QueueSettings::default(), []).await;
        let while_empty = visitor.get(&address).await;
        visitor.client.send("a/b", ["one", "two"]).await.unwrap();
        let asked = visitor.submit(&while_empty, &[]).await;
        asked.assert_says(StatusCode::BAD_REQUEST, "2 waiting");
        admin.delete_queue("a/b").await.unwrap();
        visitor.queue("a/b", QueueSettings::default(), ["of its successor".into()]).await;
        visitor
            .submit(&asked, &[("confirm", "a/b")])
            .await
            .assert_says(StatusCode::CONFLICT, "created again");
        assert_eq!(visitor.count("a/b").await, 1);
        assert_eq!(visitor.submit(&visitor.get(&address).await, &[("confirm", "a/b")]).await.status, OK);
        assert_eq!(
            admin.queue_info("a/b").await.map(|info| info.ready).ok(),
            (page == "purge-queue").then_some(0)
        );
    }
}

#[tokio::test]
async fn a_message_whose_form_is_sent_twice_is_stored_once() {
    let visitor = Visitor::start().await;
    visitor.queue("orders", QueueSettings::default(), []).await;
    let form = visitor.get("send?name=orders").await;
    let typed =
        [("body", "one\r\ntwo"), ("key", "k"), ("headers", "\r\n a = b=c \r\nUrl: http://x/?y=z\r\n")];
    for _ in 0..2 {
        visitor.submit(&form, &typed).await.assert_says(OK, "as number 1");
    }
    let stored = visitor.client.admin().peek("orders", Peek::default()).await.unwrap().messages;
    let expected = Message::new("one\ntwo").group("k").header("a", "b=c").header("Url", "http://x/?y=z");
    assert_eq!(stored.into_iter().map(|peeked| peeked.message).collect::<Vec<_>>(), [expected]);
}

#[tokio::test]
async fn a_form_that_is_changed_and_sent_again_stores_another_message() {
    let visitor = Visitor::start().await;
    visitor.queue("orders", QueueSettings::default(), []).await;
    let form = visitor.get("send?name=orders").await;
    visitor.submit(&form, &[("body", "one")]).await.assert_says(OK, "as number 1");
    visitor.submit(&form, &[("body", "two")]).await.assert_says(OK, "as number 2");
}

#[tokio::test]
async fn an_edited_dead_letter_goes_back_in_place_of_the_old_one() {
    let visitor = Visitor::start().await;
    visitor
        .dead_letters(
            "invoices",
            "failed",
            vec![Message::new("amount: twelve").header("country", "de").group("k")],
        )
        .await;
    let form = visitor.get("edit-message?name=failed&open=1").await;
    visitor
        .submit(&form, &[("body", "amount: 12")])
        .await
        .assert_says(OK, "The new message was sent to invoices");
    visitor
        .submit(&form, &[("body", "amount: 12")])
        .await
        .assert_says(StatusCode::BAD_REQUEST, "not here any more");
    let mut back = visitor.client.admin().peek("invoices", Peek::default()).await.unwrap().messages;
    let headers = &mut back[0].message.headers;
    assert!(headers["phalanx-dead-letter-history"].ends_with(b" moved 0 failed"));
    headers.retain(|name, _| !phalanx_client::headers::is_of_dead_letter(name));
    let expected = Message::new("amount: 12").header("country", "de").group("k");
    assert_eq!(back.into_iter().map(|peeked| peeked.message).collect::<Vec<_>>(), [expected]);
    assert_eq!(visitor.count("failed").await, 0);
}

#[tokio::test]
async fn a_subscription_is_changed_marked_and_moved_back() {
    let visitor = Visitor::start().await;
    let admin = visitor.client.admin();
    admin
        .create_topic(
            "events",
            TopicSettings { retain: Some(Duration::from_secs(3_600)), ..TopicSettings::default() },
        )
        .await
        .unwrap();
    visitor.client.send("events", [Message::new("early").routing_key("a.b")]).await.unwrap();
    admin
        .create_subscription(
            "events",
            "audit",
            SubscriptionSettings { pattern: "a.*".into(), ..SubscriptionSettings::default() },
        )
        .await
        .unwrap();
    let change = async |page: &str, typed| {
        visitor.submit(&visitor.get(&format!("{page}?name=events%2Faudit")).await, typed).await
    };
    change("change-queue", &[("lease", "2m")][..]).await.assert_says(OK, "Lease2mthis queue");
    change("mark", &[("mark", "before")]).await.assert_says(OK, "is at message 2");
    change("seek", &[("place", "earliest")]).await.assert_says(OK, "goes on at message 1");
    assert_eq!(admin.list_subscriptions("events").await.unwrap()[0].settings.pattern, "a.*");
    change("delete-queue", &[("confirm", "events/audit")]).await.assert_says(OK, "is deleted");
    assert_eq!(admin.list_subscriptions("events").await.unwrap(), []);
}

#[tokio::test]
async fn policies_and_schedules_are_changed() {
    let visitor = Visitor::start().await;
    let admin = visitor.client.admin();
    visitor.queue("reports.daily", QueueSettings::default(), []).await;
    let (form, typed) =
        (visitor.get("put-policy").await, [("new-name", "slow"), ("pattern", "reports.#"), ("lease", "5m")]);
    visitor.submit(&form, &typed).await.assert_says(OK, "reports.#Lease 5m");
    visitor.submit(&form, &typed).await.assert_says(StatusCode::BAD_REQUEST, "exists");
    visitor.submit(&visitor.get("delete-policy?name=slow").await, &[]).await.assert_says(OK, "no policies");
    let schedule = Schedule {
        name: "rare".into(),
        cron: "0 0 29 2 *".into(),
        time_zone: String::new(),
        message: "x".into(),
    };
    admin.put_schedule("reports.daily", schedule).await.unwrap();
    visitor.submit(&visitor.get("pause-schedule?name=reports.daily&schedule=rare&do=pause").await, &[]).await;
    assert!(admin.schedules("reports.daily").await.unwrap()[0].paused);
}

#[tokio::test]
async fn a_rule_is_removed_only_from_the_version_that_was_shown() {
    let visitor = Visitor::start().await;
    let add = async |action| {
        visitor
            .submit(
                &visitor.get("add-rule").await,
                &[("subject", "ann"), ("action", action), ("queue", "orders.*")],
            )
            .await
    };
    let remove = add("send").await.find(r#"href="(remove-rule[^"]*)""#).remove(0);
    let stale_form = visitor.get(&remove).await;
    let list = add("manage").await;
    list.assert_says(OK, "allow manage on orders.* in default");
    visitor.submit(&stale_form, &[]).await.assert_says(StatusCode::CONFLICT, "changed meanwhile");
    visitor
        .submit(&visitor.get(&list.find(r#"href="(remove-rule[^"]*)""#)[0]).await, &[])
        .await
        .assert_says(OK, "has lost the rule: allow send");
    let form = visitor.get("change-access?name=user%3Aann").await;
    visitor
        .submit(&form, &[("rate", "1 MiB"), ("password", "long enough")])
        .await
        .assert_says(OK, "Bytes a second 1,048,576");
    let ann = visitor.client.admin().access_list().await.unwrap().remove(0);
    assert!(ann.has_password && ann.rules.len() == 1);
}

#[tokio::test]
async fn the_queue_of_a_gateway_is_neither_purged_nor_deleted() {
    let visitor = Visitor::start().await;
    let queue = "~gateway.amqp.dead-letters.1";
    visitor.queue(queue, QueueSettings::default(), [Message::new("in transit")]).await;
    let uid = visitor.client.admin().queue_info(queue).await.unwrap().queue.uid.to_string();
    for change in ["purge-queue", "delete-queue"] {
        let address = format!("{change}?name={queue}");
        let posted = visitor.post(&address, &[("uid", &uid), ("confirm", queue)]).await;
        posted.assert_says(StatusCode::BAD_REQUEST, "belongs to a gateway");
        visitor.get(&address).await.assert_says(StatusCode::BAD_REQUEST, "--force");
    }
    assert_eq!(visitor.count(queue).await, 1);
}
