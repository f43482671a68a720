//! One name of a topic in two accounts, and a client that cannot say which it means.

use std::time::Duration;

use http::Request;
use http_body_util::BodyExt as _;
use phalanx_gateway_sqs::{Settings, SqsGateway};
use phalanx_gateway_testkit::{GatewayHandle, ObserverRules, Operator};

use crate::sns::elements;
use crate::support::{Fixture, OTHER_ACCOUNT};

const DEFAULT: &str = "000000000000";
/// A key that names no account.
const ANY: &str = "test";
const CREATE: &str = "CreateTopic&Name=orders";
const PUBLISH: &str = "Publish&TopicArn=arn:aws:sns:us-east-1:000000000000:orders&Message=m";

/// A call of the SDK for Java. Returns the text of its error, if any.
async fn call(fixture: &Fixture, key: &str, form: &str) -> String {
    let scope = format!("{key}/20260101/us-east-1/sns/aws4_request");
    let request = Request::post("/")
        .header("user-agent", "aws-sdk-java/2.59.7")
        .header("x-amz-date", "20260101T000000Z")
        .header(
            "authorization",
            format!("AWS4-HMAC-SHA256 Credential={scope}, SignedHeaders=host, Signature=00"),
        );
    let request = request.body(format!("Action={form}&Version=2010-03-31").into()).unwrap();
    let body = fixture.gateway.answer(request).await.into_body().collect().await.unwrap().to_bytes();
    elements(str::from_utf8(&body).unwrap(), "Message").concat()
}

fn subscribe(topic_account: &str, queue_account: &str) -> String {
    let topic = format!("arn:aws:sns:us-east-1:{topic_account}:orders");
    format!("Subscribe&TopicArn={topic}&Protocol=sqs&Endpoint=arn:aws:sqs:us-east-1:{queue_account}:q")
}

/// The default account's topic is created first, with `key`.
async fn start(key: &str) -> Fixture {
    let fixture = Fixture::start().await;
    let subscription = subscribe(OTHER_ACCOUNT, OTHER_ACCOUNT);
    for (key, form) in [(key, CREATE), (OTHER_ACCOUNT, CREATE), (ANY, PUBLISH), (ANY, subscription.as_str())]
    {
        assert_eq!(call(&fixture, key, form).await, "", "{form}");
    }
    tokio::time::sleep(Duration::from_secs(2)).await;
    fixture
}

async fn trouble(fixture: &Fixture) -> String {
    let settings = Settings { accounts: format!("{OTHER_ACCOUNT}=other").into(), ..Settings::default() };
    let handle = GatewayHandle::start::<SqsGateway>(&fixture.client, settings, ObserverRules);
    let shown = Operator::of(&handle).describe("topic", "orders").await.unwrap();
    shown.object.trouble.map(|trouble| trouble.text).unwrap_or_default()
}

#[tokio::test(start_paused = true)]
async fn a_publish_that_only_the_namesake_would_deliver_is_refused_until_the_account_is_named() {
    let fixture = start(ANY).await;
    let info = fixture.client.admin().topic_info("orders.topic").await.unwrap();
    assert!(info.topic.annotations.contains_key("sns.account-assumed"));
    for key in [ANY, OTHER_ACCOUNT] {
        assert!(call(&fixture, key, PUBLISH).await.contains(OTHER_ACCOUNT), "{key}");
    }
    assert!(trouble(&fixture).await.contains(OTHER_ACCOUNT));
    for (key, form) in [(DEFAULT, PUBLISH), (DEFAULT, CREATE), (ANY, PUBLISH)] {
        assert_eq!(call(&fixture, key, form).await, "", "{key}: {form}");
    }
}

#[tokio::test(start_paused = true)]
async fn only_a_subscriber_of_the_default_account_confirms_it() {
    let fixture = start(ANY).await;
    assert_ne!(call(&fixture, ANY, PUBLISH).await, "");
    let other_node = fixture.another_node().await;
    assert_eq!(call(&other_node, ANY, &subscribe(DEFAULT, OTHER_ACCOUNT)).await, "");
    assert_eq!(call(&fixture, ANY, PUBLISH).await, "");
    assert!(trouble(&fixture).await.contains("was created by"));
    assert_eq!(call(&fixture, ANY, &subscribe(DEFAULT, DEFAULT)).await, "");
    assert_eq!(trouble(&fixture).await, "");
}

#[tokio::test(start_paused = true)]
async fn a_topic_without_the_mark_takes_the_message_and_reports_it() {
    let fixture = start(DEFAULT).await;
    assert_eq!(trouble(&fixture).await, "");
    for form in [CREATE, PUBLISH] {
        assert_eq!(call(&fixture, ANY, form).await, "");
    }
    tokio::time::sleep(Duration::from_secs(60)).await;
    assert!(trouble(&fixture).await.contains("drops the messages"));
}
