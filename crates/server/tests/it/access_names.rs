//! Rules that use clients' names on a node without gateways, their warnings, and the `subscribe` permission.

use std::sync::Arc;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use http::HeaderValue;
use phalanx_client::AccessAction::{Browse, Manage, Observe, Receive, Send, Subscribe};
use phalanx_client::{
    Access, AccessAction, AccessNames, AccessQuestion, AccessRule, Admin, Annotations, Declaration,
    QueueSettings, SubscriptionSettings, TopicSettings, Trait,
};
use phalanx_levels::Feature;
use phalanx_proto::v1;
use phalanx_proto::v1::access_control_client::AccessControlClient;

use crate::access::{PASSWORD, denied, rule, user, with_access_rules};
use crate::support::TestCluster;

fn exactly(deny: bool, actions: &[AccessAction], name: &str) -> AccessRule {
    AccessRule { deny, names: AccessNames::Exactly(name.into()), ..rule(actions, "") }
}

async fn set_rules(root: &Admin, rules: Vec<AccessRule>) {
    let known = root.access_list().await.unwrap().pop().unwrap_or_default();
    root.put_access(Access { name: "user:ann".into(), rules, ..known }, Some(PASSWORD)).await.unwrap();
}

async fn assert_sees_payroll(ann: &Admin, typed: &str, expected: bool) {
    let check = ann.check_access(None, &[AccessQuestion::new(Observe, "", typed)]).await.unwrap();
    assert_eq!(check.decisions[0].is_allowed, expected);
    assert_eq!(ann.list_subscriptions("payroll~0").await.is_ok(), expected);
}

async fn assert_warns(root: &Admin, part: &str) {
    let warnings = root.access_warnings().await.unwrap();
    assert!(warnings.iter().any(|warning| warning.text.contains(part)), "{part}: {warnings:?}");
}

async fn assert_new_namesakes_are_closed(root: &Admin, ann: &Admin) {
    set_rules(root, vec![exactly(false, &[Manage], "wages")]).await;
    for partition in 0..8 {
        let name = format!("wages~{partition}");
        root.create_queue(&name, QueueSettings::default()).await.unwrap();
        denied(ann.purge_queue(&name).await, "may not");
    }
}

async fn assert_older_client_cannot_drop_subscribe(cluster: &TestCluster) {
    let header = format!("Basic {}", STANDARD.encode(format!("administrator:{PASSWORD}")));
    let header = HeaderValue::from_str(&header).unwrap();
    let channel = cluster.channel(1).authorized(Arc::new(move || Some(header.clone())));
    let access = Some(v1::Access { name: "user:ann".into(), ..v1::Access::default() });
    let request = v1::PutAccessRequest { access, ..v1::PutAccessRequest::default() };
    let refusal = AccessControlClient::new(channel).put_access(request).await.unwrap_err();
    assert!(refusal.message().contains("this client would drop"), "{refusal}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_rule_has_the_effect_that_it_reads_as_or_a_warning() {
    let dir = tempfile::tempdir().unwrap();
    let mut cluster = with_access_rules(TestCluster::new(1), 1, dir.path(), "");
    cluster.start_all().await;
    let root = user(&cluster, 1, "administrator", PASSWORD).await.unwrap().admin();
    let marks = Annotations::from([("kafka.topic-id".to_owned(), "1".into())]);
    root.create_topic_with("payroll~0", TopicSettings::default(), marks).await.unwrap();
    root.create_topic("news", TopicSettings::default()).await.unwrap();

    set_rules(&root, vec![rule(&[Browse], ""), exactly(true, &[Browse], "payroll")]).await;
    let ann = user(&cluster, 1, "ann", PASSWORD).await.unwrap().admin();
    assert_sees_payroll(&ann, "payroll", false).await;
    set_rules(&root, vec![exactly(false, &[Browse], "payroll")]).await;
    assert_sees_payroll(&ann, "payroll", true).await;
    assert!(root.access_warnings().await.unwrap().is_empty());
    root.create_queue("payroll", QueueSettings::default()).await.unwrap();
    assert_sees_payroll(&ann, "payroll~0", false).await;
    assert_warns(&root, "`payroll~*`").await;

    let misleading = [
        ("payroll", "need `browse`"),
        ("news", "`news/*`"),
        ("a.*.b", "`a.*`"),
        ("projects/shop/subscriptions/billing", "`/billing`"),
        ("arn:aws:sqs:us-east-1:000000000000:jobs", "`jobs`"),
    ];
    set_rules(&root, misleading.map(|(name, _)| exactly(true, &[Receive], name)).to_vec()).await;
    for (_, advice) in misleading {
        assert_warns(&root, advice).await;
    }

    set_rules(&root, vec![AccessRule { deny: true, ..rule(&[Receive, Browse], "pay") }]).await;
    assert_warns(&root, "`~kafka.group.pay*`").await;

    let settings = SubscriptionSettings::default;
    root.create_subscription("news", "theirs", settings()).await.unwrap();
    set_rules(&root, vec![exactly(false, &[Subscribe], "news"), rule(&[Manage], "news/ann")]).await;
    ann.create_subscription("news", "ann-1", settings()).await.unwrap();
    let questions = ["news/ann-1", "news/theirs"].map(|name| AccessQuestion::new(Subscribe, "", name));
    let decisions = ann.check_access(None, &questions).await.unwrap().decisions;
    assert!(decisions[0].is_allowed && !decisions[1].is_allowed, "{decisions:?}");
    denied(ann.delete_subscription("news", "theirs").await, "may not");
    ann.delete_subscription("news", "ann-1").await.unwrap();
    set_rules(&root, vec![rule(&[Manage], ""), exactly(true, &[Subscribe], "news")]).await;
    denied(ann.create_subscription("news", "ann-2", settings()).await, "subscribe to");
    assert_older_client_cannot_drop_subscribe(&cluster).await;
    assert_new_namesakes_are_closed(&root, &ann).await;
    cluster.stop_all().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn after_an_upgrade_from_any_level_only_entities_ignore_case() {
    for level in [Feature::ObjectRules.level() - 1, Feature::ObjectRules.level()] {
        let dir = tempfile::tempdir().unwrap();
        let mut cluster = with_access_rules(TestCluster::new(1), 1, dir.path(), "");
        cluster.founding_level = level;
        cluster.start_all().await;
        let client = user(&cluster, 1, "administrator", PASSWORD).await.unwrap();
        let root = client.admin();
        let mark = || Annotations::from([("servicebus.entity".to_owned(), "{}".into())]);
        for (name, annotations) in
            [("Audit", Annotations::new()), ("audit", Annotations::new()), ("pay", mark())]
        {
            root.create_queue_with(name, QueueSettings::default(), annotations).await.unwrap();
        }
        // The leader refuses these before the catalog does.
        root.create_queue("JOBS", QueueSettings::default()).await.unwrap();
        let of_entities = root.declaring(Declaration::new("servicebus", "queue", [Trait::IgnoresCase]));
        for refusal in [
            root.create_queue("Pay", QueueSettings::default()).await.unwrap_err(),
            of_entities.create_queue_with("jobs", QueueSettings::default(), mark()).await.unwrap_err(),
            client.records().put("mq.alias", "PAY", "queue:JOBS", None).await.unwrap_err(),
        ] {
            assert!(refusal.to_string().contains("another spelling"), "{refusal}");
        }
        let denials = ["Audit", "Pay", "t"].map(|name| exactly(true, &[Send], name));
        set_rules(&root, [&[rule(&[Send, Manage], "")], &denials[..]].concat()).await;
        let mut preview = root.access_warnings().await.unwrap();
        preview.retain(|warning| warning.awaits_upgrade);
        let part = if Feature::ObjectRules.is_in(level) { "stops denying `audit`" } else { "covers `pay`" };
        assert!(preview.len() == 1 && preview[0].text.contains(part), "{preview:?}");

        root.upgrade().await.unwrap();
        root.create_topic("t~0", TopicSettings::default()).await.unwrap();
        let ann = user(&cluster, 1, "ann", PASSWORD).await.unwrap();
        let unmarked = Some(Annotations::new());
        ann.admin()
            .extended()
            .update_queue("pay", QueueSettings::default().into(), unmarked, None)
            .await
            .unwrap();
        for name in ["t~0", "audit"] {
            ann.send(name, ["m"]).await.unwrap();
        }
        for name in ["Audit", "pay"] {
            denied(ann.send(name, ["m"]).await, "may not");
        }
        cluster.stop_all().await;
    }
}
