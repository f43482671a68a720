//! What users wrote stays text on every page, and looking changes nothing.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use http::StatusCode;
use phalanx_client::{
    Access, AccessAction, AccessNames, AccessRule, Conditions, Message, Peek, Policy, QueueSettings,
    Schedule, SubscriptionSettings, TopicSettings,
};

use crate::visitor::{Answer, Visitor, encoded, until};

/// Names may have no control or direction characters. Messages and addresses get those, too.
const NAMES: [&str; 4] = [
    "<script>alert(1)</script>",
    "\"><img src=x onerror=alert(1)>'`$(id)",
    "--yes txt.exe/../%2F?a=b&c#d",
    "</textarea></title></svg><x-tag>",
];
/// Addresses of each page that are followed. More would only repeat the same code.
const VISITS_PER_PAGE: usize = 12;
const PAGES: [&str; 35] = [
    "access",
    "activity",
    "add-rule",
    "change-access",
    "change-node",
    "change-queue",
    "cluster",
    "create-queue",
    "dead-letters",
    "delete-access",
    "delete-policy",
    "delete-queue",
    "download",
    "edit-message",
    "find",
    "groups",
    "hand-over",
    "mark",
    "messages",
    "move-queue",
    "node",
    "overview",
    "pause-schedule",
    "policies",
    "purge-queue",
    "put-policy",
    "queue",
    "queues",
    "rebalance",
    "remove-rule",
    "schedules",
    "seek",
    "send",
    "send-again",
    "start-job",
];

fn hostile_message(name: &str) -> Message {
    let text = format!("{name}\0\u{202e}\r\x1b[2J{}", "x".repeat(1_024));
    let message =
        Message::new(text.clone()).header(name, text).group(format!("{name}\0\u{202e}")).content_type(name);
    message.correlation_id(name).reply_to(name).routing_key(name)
}

async fn build(visitor: &Visitor, name: &str) {
    let (admin, named) = (visitor.client.admin(), |kind: &str| format!("{name}{kind}"));
    let json = Message::new(serde_json::json!({ name: [name] }).to_string());
    let forged = hostile_message(name).header("phalanx-dead-letter-queue", name.to_owned());
    let forged = forged.header("phalanx-dead-letter-time-ms", u64::MAX.to_string());
    visitor.dead_letters(name, &named("d"), vec![hostile_message(name), json.clone()]).await;
    visitor
        .client
        .send(named("d"), [forged, Message::new(Bytes::from_static(b"\xff\xfe<x-tag>"))])
        .await
        .unwrap();
    visitor.client.send(name, [hostile_message(name), json]).await.unwrap();
    let topic = named("t");
    admin.create_topic(&topic, TopicSettings::default()).await.unwrap();
    let own = name.replace('/', "");
    admin.create_subscription(&topic, &own, SubscriptionSettings::default()).await.unwrap();
    admin.mark_subscription(&topic, &own, name).await.unwrap();
    let conditions = Conditions { filter: "a = '<x-tag>'".to_owned(), ..Conditions::default() };
    admin.create_binding(&topic, &format!("{own}b"), name, conditions, None).await.unwrap();
    visitor.client.send(&topic, [hostile_message(name)]).await.unwrap();
    let schedule = Schedule {
        name: name.to_owned(),
        cron: "0 0 29 2 *".to_owned(),
        time_zone: String::new(),
        message: "x".into(),
    };
    admin.put_schedule(name, schedule).await.unwrap();
    let settings = QueueSettings { fair_by: Some(name.to_owned()), ..QueueSettings::default() };
    admin
        .put_policy(Policy {
            name: name.to_owned(),
            pattern: "<x-tag>.#".to_owned(),
            precedence: 1,
            settings,
        })
        .await
        .unwrap();
    let rule = AccessRule {
        names: AccessNames::Exactly(name.to_owned()),
        ..AccessRule::everywhere([AccessAction::Send])
    };
    admin
        .put_access(
            Access {
                name: format!("token:{}", name.replace(' ', "")),
                rules: vec![rule],
                ..Access::default()
            },
            None,
        )
        .await
        .unwrap();
    visitor.client.in_namespace(name).admin().create_queue(name, QueueSettings::default()).await.unwrap();
}

#[track_caller]
pub fn assert_only_text(address: &str, answer: &Answer) {
    if answer.header("content-disposition").starts_with("attachment; ") {
        return assert_eq!(answer.header("content-type"), "application/octet-stream");
    }
    for tag in ["<script>", "<img src=x", "<x-tag", " style="] {
        assert!(!answer.html().contains(tag), "{address} has {tag}");
    }
    // What is in a field must come back as it is.
    let in_fields =
        answer.html().split('<').filter(|piece| piece.starts_with("textarea")).collect::<String>();
    let hidden = |text: &str| text.matches(['\0', '\r', '\x1b', '\u{202e}']).count();
    assert_eq!(hidden(&answer.text()), hidden(&in_fields), "{address} shows a hidden character as it is");
}

#[tokio::test]
async fn every_link_shows_hostile_names_as_text_and_changes_nothing() {
    for name in NAMES {
        let visitor = Visitor::start().await;
        build(&visitor, name).await;
        let admin = visitor.client.admin();
        let snapshot = async || {
            let messages = admin.peek(&format!("{name}d"), Peek::default()).await.unwrap();
            (
                messages,
                admin.list_queues().await.unwrap(),
                admin.access_list().await.unwrap(),
                admin.policies().await.unwrap(),
            )
        };
        let before = snapshot().await;
        until(async || visitor.get("schedules").await.text().contains("0 0 29 2")).await;
        let (mut open, mut seen) = (vec!["overview".to_owned()], BTreeSet::new());
        let mut visits: BTreeMap<String, usize> = BTreeMap::new();
        while !open.is_empty() {
            let address = open.remove(0);
            let page = address.split('?').next().unwrap().to_owned();
            let count = visits.entry(page.clone()).or_default();
            *count += 1;
            if *count > VISITS_PER_PAGE * if page == "messages" { 6 } else { 1 } {
                continue;
            }
            let answer = visitor.get(&address).await;
            // One node can hand nothing over.
            assert!(answer.status == StatusCode::OK || page == "hand-over", "{address}: {}", answer.text());
            assert_only_text(&address, &answer);
            open.extend(
                answer
                    .find(r#"<a [^>]*href="([a-z][^"]*)""#)
                    .into_iter()
                    .filter(|link| seen.insert(link.clone())),
            );
        }
        let missed: Vec<_> =
            PAGES.iter().chain(&["topic", "topics"]).filter(|page| !visits.contains_key(**page)).collect();
        assert!(missed.is_empty(), "no link leads to {missed:?}");
        assert_eq!(snapshot().await, before);
    }
}

#[tokio::test]
async fn hostile_parameters_get_a_page_or_a_refusal_and_stay_text() {
    let visitor = Visitor::start().await;
    build(&visitor, "q").await;
    let parameters = [
        "name", "ns", "q", "pattern", "filter", "body", "key", "newer", "who", "to", "new-name", "subject",
        "queue", "schedule", "mark", "place", "headers", "lease", "rate", "offset", "from", "open", "part",
        "before", "node",
    ];
    let values = [format!("{}\0\u{202e}{}", NAMES.concat(), "x".repeat(1_024)), u64::MAX.to_string()];
    for page in PAGES.iter().chain(&["topic", "topics"]) {
        let name = match *page {
            "topic" => "qt",
            "seek" | "mark" => "qt%2Fq",
            _ => "q",
        };
        for (parameter, value) in
            parameters.iter().flat_map(|parameter| values.iter().map(move |value| (parameter, value)))
        {
            let address = format!("{page}?{parameter}={}&name={name}&open=3&node=1", encoded(value));
            let answer = visitor.get(&address).await;
            assert!(!answer.status.is_server_error(), "{page} with {parameter}: {}", answer.text());
            assert_only_text(&format!("{page} with {parameter}"), &answer);
        }
    }
}
