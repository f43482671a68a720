//! Declarations and lifetimes of queues. The texts of errors are those of RabbitMQ 4.2.5.

use super::*;

#[tokio::test(start_paused = true)]
async fn a_declaration_that_differs_or_is_invalid_says_how() {
    let fixture = Fixture::start().await;
    fixture.queue("q", json!({"x-message-ttl": 1000})).await;
    fixture.queue("q", json!({"x-message-ttl": 1000, "x-queue-type": "classic", "unknown": 1})).await;
    for (flags, arguments, ending) in [
        ("", json!({}), "'durable' for queue 'q' in vhost '/': received 'false' but current is 'true'"),
        ("durable", json!({}), "received none but current is the value '1000' of type 'signedint'"),
        ("durable", json!({"x-message-ttl": 2000}), "received '2000' but current is '1000'"),
        ("", json!({"x-message-ttl": "1"}), "\"expected integer, got longstr\""),
        ("", json!({"x-expires": 0}), "{value_zero,0}"),
        ("", json!({"x-dead-letter-routing-key": "k"}), "routing_key_but_no_dlx_defined"),
        ("exclusive", json!({"x-queue-type": "quorum"}), "'exclusive-owner' for queue 'q' in vhost '/'"),
    ] {
        let error = declare(&fixture.other, "q", flags, arguments).await.unwrap_err();
        assert!(error.code == ReplyCode::PreconditionFailed && error.text.ends_with(ending), "{error}");
    }
    for name in ["amq.q", "~gateway.q"] {
        assert_eq!(
            declare(&fixture.one, name, "", json!({})).await.unwrap_err().code,
            ReplyCode::AccessRefused
        );
    }
}

#[tokio::test(start_paused = true)]
async fn an_exclusive_queue_is_locked_until_its_session_or_its_gateway_ends() {
    let fixture = Fixture::start().await;
    let take = async |session: &Session| {
        declare(session, "q", "exclusive", json!({})).await.map(drop).map_err(|error| error.code)
    };
    take(&fixture.one).await.unwrap();
    sleep(4 * SWEPT).await;
    take(&fixture.one).await.unwrap();
    assert_eq!(take(&fixture.other).await, Err(ReplyCode::ResourceLocked));
    assert_eq!(
        fixture.other.queues().delete("q", false, false).await.unwrap_err().code,
        ReplyCode::ResourceLocked
    );
    fixture.one.close().await;
    take(&fixture.other).await.unwrap();
    fixture.gateways[1].stop().await;
    // This session is dropped without being closed.
    take(&fixture.gateways[0].open(&Caller::default(), ROOT).await.unwrap()).await.unwrap();
    sleep(SWEPT).await;
    assert!(fixture.one.queues().list().await.unwrap().is_empty());
}

#[tokio::test(start_paused = true)]
async fn a_session_hears_that_the_cluster_deleted_its_exclusive_queues() {
    let fixture = Fixture::start().await;
    let name = declare(&fixture.one, "", "exclusive", json!({})).await.unwrap().name;
    let admin = fixture.client.admin();
    admin.delete_queue(&admin.queue_info(&name).await.unwrap().queue.owner).await.unwrap();
    tokio::time::timeout(SWEPT, fixture.one.lost()).await.unwrap();
    let next = fixture.gateways[0].open(&Caller::default(), ROOT).await.unwrap();
    declare(&next, "", "exclusive", json!({})).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn an_auto_delete_queue_can_be_declared_anew_right_after_its_last_consumer() {
    let fixture = Fixture::start().await;
    for _ in 0..3 {
        declare(&fixture.one, "q", "auto-delete", json!({})).await.unwrap();
        assert_eq!(fixture.targets("amq.fanout", "").await, "");
        fixture.bind("amq.fanout", "q", "").await;
        fixture.client.consumer("q").open().await.unwrap().close().await.unwrap();
        assert_eq!(fixture.other.queues().check("q").await.unwrap_err().code, ReplyCode::NotFound);
    }
}

#[tokio::test(start_paused = true)]
async fn a_queue_has_its_whole_time_after_each_declaration() {
    let fixture = Fixture::start().await;
    for (count, pause_s) in [(0, 10), (1, 55), (2, 0)] {
        assert_eq!(
            declare(&fixture.one, "q", "", json!({"x-expires": 60_000})).await.unwrap().messages,
            count
        );
        fixture.client.send("q", ["kept"]).await.unwrap();
        sleep(Duration::from_secs(pause_s)).await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_declaration_keeps_a_queue_from_expiring() {
    let fixture = Fixture::start().await;
    for count in 0..4 {
        assert_eq!(declare(&fixture.one, "q", "", json!({"x-expires": 5000})).await.unwrap().messages, count);
        fixture.client.send("q", ["kept"]).await.unwrap();
        sleep(Duration::from_secs(3)).await;
    }
    sleep(Duration::from_secs(3)).await;
    assert!(fixture.one.queues().check("q").await.is_err());
}

#[tokio::test(start_paused = true)]
async fn a_virtual_host_that_would_share_the_queues_of_the_root_is_refused() {
    let fixture = Fixture::start().await;
    let put = fixture.gateways[0].put_host(&Caller::default(), "default", HostSettings::default()).await;
    assert!(put.unwrap_err().to_string().contains("share its queues with '/'"));
}

#[test]
fn stored_annotations_are_written_back_as_they_were() {
    for line in include_str!("../../../tests/golden/queue-annotations.txt").lines() {
        let declared: DeclaredQueue = serde_json::from_str(line).unwrap();
        assert_eq!(serde_json::to_string(&declared).unwrap(), line);
    }
}

#[tokio::test(start_paused = true)]
async fn a_queue_has_the_usual_lease_and_one_of_an_older_version_gets_the_new_settings() {
    let fixture = Fixture::start().await;
    let admin = fixture.client.admin();
    let read = async || admin.extended().queue_info("q").await.unwrap().queue().settings();
    fixture.queue("q", json!({"x-queue-type": "quorum"})).await;
    let mut older = read().await.base;
    assert_eq!(older.lease.replace(Duration::from_secs(12 * 3_600)), Some(Duration::from_secs(30)));
    admin.extended().update_queue("q", older.into(), None, None).await.unwrap();
    fixture.queue("q", json!({"x-queue-type": "quorum"})).await;
    sleep(SWEPT).await;
    let extra = read().await.extra;
    assert!(extra.priority_burst == Some(2) && extra.shared_receives);
}

#[tokio::test(start_paused = true)]
async fn a_purge_does_not_count_messages_beyond_their_delivery_limit() {
    let fixture = Fixture::start().await;
    fixture.queue("q", json!({"x-queue-type": "quorum", "x-delivery-limit": 0})).await;
    fixture.client.send("q", ["failing", "waiting"]).await.unwrap();
    fixture.next("q").await.unwrap().nack(Duration::ZERO).await.unwrap();
    assert_eq!(fixture.one.queues().purge("q").await, Ok(1));
}

#[tokio::test(start_paused = true)]
async fn a_topic_does_not_pass_for_the_queue_of_its_name() {
    let fixture = Fixture::start().await;
    fixture
        .one
        .client()
        .admin()
        .create_topic("news", phalanx_client::TopicSettings::default())
        .await
        .unwrap();
    let error = declare(&fixture.one, "news", "durable", json!({})).await.unwrap_err();
    assert!(error.code == ReplyCode::PreconditionFailed && error.text.contains("a topic"), "{error}");
}

#[tokio::test(start_paused = true)]
async fn a_deletion_if_empty_never_takes_a_confirmed_message_along() {
    let fixture = Fixture::start().await;
    let mut outcomes = std::collections::BTreeSet::new();
    // The send comes a little later each time, so it also meets the time between the check and the deletion.
    for step_count in 0..300 {
        fixture.queue("q", json!({})).await;
        let send = async {
            for _ in 0..step_count {
                tokio::task::yield_now().await;
            }
            fixture.client.send("q", ["m"]).await
        };
        let (deleted, sent) = tokio::join!(fixture.one.queues().delete("q", false, true), send);
        outcomes.insert((deleted.is_ok(), sent.is_ok()));
        fixture.one.queues().delete("q", false, false).await.unwrap();
    }
    assert!(outcomes.iter().all(|(is_deleted, is_sent)| is_deleted != is_sent), "{outcomes:?}");
}

#[tokio::test(start_paused = true)]
async fn an_auto_delete_exchange_that_is_declared_after_its_queue_has_expired_stays() {
    let fixture = Fixture::start().await;
    fixture.queue("brief", json!({"x-expires": 1000})).await;
    for name in ["auto-wanted", "auto-forgotten"] {
        fixture.exchange(name, "fanout", json!({})).await;
        fixture.bind(name, "brief", "").await;
    }
    sleep(Duration::from_secs(2)).await;
    fixture.exchange("auto-wanted", "fanout", json!({})).await;
    sleep(SWEPT).await;
    fixture.other.exchanges().check("auto-wanted").await.unwrap();
    assert!(fixture.other.exchanges().check("auto-forgotten").await.is_err());
}

#[tokio::test(start_paused = true)]
async fn an_auto_delete_exchange_that_is_declared_during_its_last_unbind_stays_until_it_has_had_another() {
    let fixture = Fixture::start().await;
    fixture.queue("jobs", json!({})).await;
    let records = &fixture.other.host.records;
    for is_deleted_meanwhile in [false, true] {
        fixture.exchange("auto", "fanout", json!({})).await;
        fixture.bind("auto", "jobs", "").await;
        records.sync().await.unwrap();
        let bindings = records.read().bindings_of_exchange("auto");
        // The first step of an unbind. The other gateway takes the second one after the declaration.
        records.delete(&bindings[0].entry.key(), None).await.unwrap();
        if is_deleted_meanwhile {
            fixture.one.exchanges().delete("auto", false).await.unwrap();
        }
        fixture.exchange("auto", "fanout", json!({})).await;
        records.remove_entries(bindings).await.unwrap();
        fixture.one.exchanges().check("auto").await.unwrap();
    }
    fixture.bind("auto", "jobs", "").await;
    let jobs = Destination::Queue("jobs".into());
    fixture.other.bindings().remove("auto", jobs, "", &FieldTable::default()).await.unwrap();
    assert!(fixture.one.exchanges().check("auto").await.is_err());
}
