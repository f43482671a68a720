//! Declarations of queues that were created through other protocols.

use phalanx_client::{Declaration, Overflow, QueueSettings};
use phalanx_levels::Trait;

use super::*;

const SECOND: Option<Duration> = Some(Duration::from_secs(1));

pub(super) fn to_queue(target: &str) -> Value {
    json!({"x-dead-letter-exchange": "", "x-dead-letter-routing-key": target})
}

pub(super) async fn with_native(settings: QueueSettings) -> Fixture {
    let fixture = Fixture::start().await;
    fixture.client.admin().create_queue("q", settings).await.unwrap();
    fixture
}

/// Asserts that a declaration of `q` gets 406 with this text, and changes nothing.
async fn assert_refused(fixture: &Fixture, flags: &str, arguments: Value, text: &str) {
    let before = fixture.settings("q").await;
    let error = declare(&fixture.other, "q", flags, arguments).await.unwrap_err();
    assert!(error.code == ReplyCode::PreconditionFailed && error.text.contains(text), "{text}: {error}");
    assert_eq!(fixture.settings("q").await, before);
}

#[tokio::test(start_paused = true)]
async fn a_native_queue_gets_the_dead_letter_exchange_and_keeps_its_backlog_and_settings() {
    let fixture = with_native(QueueSettings { lease: SECOND, ..QueueSettings::default() }).await;
    fixture.client.send("q", ["m"]).await.unwrap();
    fixture.queue("q", json!({"x-dead-letter-exchange": "amq.fanout"})).await;
    fixture.queue("dead", json!({})).await;
    fixture.bind("amq.fanout", "dead", "").await;
    for arguments in [json!({}), json!({"x-dead-letter-exchange": "amq.fanout"})] {
        fixture.queue("q", arguments).await;
    }
    sleep(SWEPT).await;
    fixture.next("q").await.unwrap().reject().await.unwrap();
    assert_eq!(fixture.next("dead").await.unwrap().message().body, "m");
    assert_eq!(fixture.settings("q").await.lease, SECOND);
    assert_refused(&fixture, "", to_queue("dead"), "go to exchange 'amq.fanout'").await;
}

#[tokio::test(start_paused = true)]
async fn an_empty_native_queue_becomes_a_delay_queue_with_limits() {
    let fixture = with_native(QueueSettings::default()).await;
    fixture.queue("work", json!({})).await;
    let arguments = json!({
        "x-queue-type": "quorum",
        "x-dead-letter-exchange": "",
        "x-dead-letter-routing-key": "work",
        "x-message-ttl": 60_000,
        "x-max-length": 1,
        "x-max-length-bytes": 100,
        "x-delivery-limit": 2,
        "x-single-active-consumer": true,
    });
    fixture.queue("q", arguments.clone()).await;
    fixture.client.send("q", ["evicted", "expired"]).await.unwrap();
    fixture.queue("q", arguments).await;
    for body in ["evicted", "expired"] {
        let delivery = fixture.next("work").await.unwrap();
        assert_eq!(delivery.message().body, body);
        delivery.ack().await.unwrap();
        sleep(Duration::from_secs(60)).await;
    }
    let settings = fixture.settings("q").await;
    assert_eq!((settings.max_deliveries, settings.single_active), (Some(3), true));
}

#[tokio::test(start_paused = true)]
async fn what_would_delete_a_backlog_or_cannot_have_its_effect_is_refused() {
    let fixture = with_native(QueueSettings::default()).await;
    fixture.client.send("q", ["a", "b"]).await.unwrap();
    assert_refused(&fixture, "auto-delete", json!({}), "'auto_delete'").await;
    for (argument, value) in [
        ("x-message-ttl", json!(1)),
        ("x-max-length", json!(1)),
        ("x-max-length-bytes", json!(0)),
        ("x-expires", json!(5_000)),
        ("x-consumer-timeout", json!(5_000)),
        ("x-message-deduplication", json!(true)),
        ("x-phalanx-parts", json!(2)),
        ("x-delivery-limit", json!(2)),
    ] {
        assert_refused(&fixture, "", json!({ argument: value }), argument).await;
    }
    let retry = json!({"x-queue-type": "quorum", "x-delayed-retry-type": "all"});
    assert_refused(&fixture, "durable", retry, "x-delayed-retry-type").await;
}

#[tokio::test(start_paused = true)]
async fn settings_that_somebody_has_chosen_fulfil_an_argument_or_refuse_it() {
    let fixture = Fixture::start().await;
    fixture.queue("dead", json!({})).await;
    let chosen = QueueSettings {
        ttl: SECOND,
        length_max: Some(5),
        dead_letter: Some("dead".into()),
        single_active: true,
        ..QueueSettings::default()
    };
    let version = fixture.client.admin().create_queue("q", chosen).await.unwrap().version;
    for arguments in [
        to_queue("dead"),
        json!({"x-message-ttl": 1_000, "x-single-active-consumer": true, "x-max-priority": 9, "unknown": 1}),
        json!({"x-max-length": 5, "x-overflow": "reject-publish", "x-queue-type": "quorum"}),
    ] {
        fixture.queue("q", arguments).await;
    }
    assert_eq!(fixture.client.admin().queue_info("q").await.unwrap().queue.version, version);
    for (arguments, text) in [
        (to_queue("other"), "dead_letter is 'dead'"),
        (json!({"x-message-ttl": 2_000}), "ttl is '1s'"),
        (json!({"x-max-length": 6}), "length_max is '5'"),
        (json!({"x-max-length": 5}), "rejects messages"),
        (json!({"x-single-active-consumer": false}), "single_active"),
    ] {
        assert_refused(&fixture, "", arguments, text).await;
    }
}

#[tokio::test(start_paused = true)]
async fn the_queue_of_another_gateway_is_never_changed() {
    let fixture = Fixture::start().await;
    let admin =
        fixture.client.admin().declaring(Declaration::new("other", "queue", [Trait::IgnoresPriority]));
    admin.create_queue("q", QueueSettings::default()).await.unwrap();
    fixture.queue("q", json!({"x-queue-type": "classic"})).await;
    assert_refused(&fixture, "", to_queue("dead"), "belongs to the gateway other").await;
    assert_refused(&fixture, "", json!({"x-max-priority": 3}), "without regard to priorities").await;
}

#[tokio::test(start_paused = true)]
async fn of_two_different_declarations_at_once_only_one_succeeds() {
    for [one, other] in [[to_queue("a"), to_queue("b")], [1, 2].map(|ttl| json!({"x-message-ttl": ttl}))] {
        let fixture = with_native(QueueSettings::default()).await;
        let (one, other) =
            tokio::join!(declare(&fixture.one, "q", "", one), declare(&fixture.other, "q", "", other));
        assert_ne!(one.is_ok(), other.is_ok(), "{one:?} {other:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn an_older_queue_still_ignores_arguments_unless_that_loses_dead_letters() {
    let fixture = Fixture::start().await;
    let admin = fixture.client.admin().declaring(Declaration::recognised());
    admin.create_queue("q", QueueSettings::default()).await.unwrap();
    declare(&fixture.one, "q", "auto-delete", json!({"x-max-length": 1, "x-expires": 1_000})).await.unwrap();
    assert_eq!(fixture.settings("q").await.overflow, Overflow::Reject);
    fixture.queue("dead", json!({})).await;
    fixture.queue("q", to_queue("dead")).await;
    fixture.client.send("q", ["m"]).await.unwrap();
    fixture.next("q").await.unwrap().reject().await.unwrap();
    assert!(fixture.next("dead").await.is_some());
}

#[tokio::test(start_paused = true)]
async fn a_policy_leaves_the_queue_of_another_protocol_alone_and_says_so() {
    let fixture = with_native(QueueSettings::default()).await;
    fixture.queue("own", json!({})).await;
    let queues = fixture.one.queues().list().await.unwrap();
    for (definition, missed) in [(json!({"ha-mode": "all"}), &[][..]), (json!({"message-ttl": 1}), &["q"])] {
        let policy = fixture.policy(definition).await;
        assert_eq!(fixture.one.policies().missed_queues(&policy, &queues), missed);
        assert_eq!(fixture.settings("q").await.ttl, None);
    }
}

pub(super) fn policy_to_queue(target: &str) -> Value {
    json!({"dead-letter-exchange": "", "dead-letter-routing-key": target})
}

/// Sends a message to `q`, rejects it, and asserts that it arrives in `target`.
pub(super) async fn assert_rejected_reach(fixture: &Fixture, target: &str) {
    fixture.client.send("q", ["m"]).await.unwrap();
    fixture.next("q").await.unwrap().reject().await.unwrap();
    fixture.next(target).await.expect(target).ack().await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn a_declared_native_queue_follows_the_dead_letter_exchange_of_policies() {
    let fixture = with_native(QueueSettings::default()).await;
    let before = fixture.settings("q").await;
    for name in ["dead", "later"] {
        fixture.queue(name, json!({})).await;
    }
    let policy = fixture.policy(policy_to_queue("dead")).await;
    assert_eq!(fixture.settings("q").await, before, "no client has declared it");
    fixture.queue("q", json!({})).await;
    assert_rejected_reach(&fixture, "dead").await;
    let queues = fixture.one.queues().list().await.unwrap();
    assert!(fixture.one.policies().missed_queues(&policy, &queues).is_empty());

    let mut definition = policy_to_queue("later");
    definition["max-length"] = json!(0);
    definition["overflow"] = json!("reject-publish");
    let policy = fixture.policy(definition).await;
    assert_eq!(fixture.one.policies().missed_queues(&policy, &queues), ["q"]);
    assert_eq!(fixture.settings("q").await.extra, before.extra);
    fixture.policy(policy_to_queue("later")).await;
    assert_rejected_reach(&fixture, "later").await;

    fixture.policy(json!({"ha-mode": "all"})).await;
    assert_eq!(fixture.settings("q").await, before);
    fixture.queue("q", to_queue("dead")).await;
    fixture.policy(policy_to_queue("later")).await;
    sleep(SWEPT).await;
    assert_rejected_reach(&fixture, "dead").await;
}

#[tokio::test(start_paused = true)]
async fn a_policy_replaces_no_native_target_and_gets_what_declared_limits_evict() {
    let fixture = Fixture::start().await;
    fixture.queue("dead", json!({})).await;
    fixture.policy(policy_to_queue("dead")).await;
    let admin = fixture.client.admin();
    admin.create_queue("q", QueueSettings::default()).await.unwrap();
    let own = QueueSettings { dead_letter: Some("q".into()), ..QueueSettings::default() };
    let version = admin.create_queue("own", own).await.unwrap().version;
    fixture.queue("own", json!({})).await;
    assert_eq!(admin.queue_info("own").await.unwrap().queue.version, version);
    fixture.queue("q", json!({"x-max-length": 1})).await;
    fixture.client.send("q", ["evicted", "kept"]).await.unwrap();
    assert_eq!(fixture.next("dead").await.unwrap().message().body, "evicted");
}

#[tokio::test(start_paused = true)]
async fn a_declaration_restores_a_removed_dead_letter_target_and_keeps_other_overrides() {
    let fixture = Fixture::start().await;
    for name in ["dead", "other"] {
        fixture.queue(name, json!({})).await;
    }
    fixture.queue("q", to_queue("dead")).await;
    for (target, reached) in [(None, "dead"), (Some("other"), "other")] {
        let mut settings = fixture.settings("q").await;
        settings.dead_letter = target.map(Into::into);
        fixture.client.admin().extended().update_queue("q", settings, None, None).await.unwrap();
        fixture.queue("q", to_queue("dead")).await;
        assert_rejected_reach(&fixture, reached).await;
    }
}

#[tokio::test(start_paused = true)]
async fn the_dead_letters_of_a_copy_wait_for_the_next_declaration() {
    let fixture = Fixture::start().await;
    fixture.queue("dead", json!({})).await;
    // This one has the transit queue forwarded.
    let index = super::super::dead_letters::transit_index;
    let neighbour = (0..).map(|number| format!("n{number}")).find(|name| index(name) == index("q")).unwrap();
    fixture.queue(&neighbour, to_queue("dead")).await;
    let dead_letter = fixture.settings(&neighbour).await.base.dead_letter;
    let copy = QueueSettings { dead_letter, ..QueueSettings::default() };
    fixture.client.admin().create_queue("q", copy).await.unwrap();
    fixture.client.send("q", ["m"]).await.unwrap();
    fixture.next("q").await.unwrap().reject().await.unwrap();
    sleep(Duration::from_secs(600)).await;
    fixture.queue("q", to_queue("dead")).await;
    sleep(Duration::from_secs(200)).await;
    assert_eq!(fixture.next("dead").await.unwrap().message().body, "m");
}
