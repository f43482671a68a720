//! Topics of SNS that feed queues.

use serde_json::{Value, json};

use super::support::{Fixture, sleep_past_timeout};

const TOPIC: &str = "arn:aws:sns:us-east-1:000000000000:orders";

async fn sns(fixture: &Fixture, form: &str) -> String {
    let (status, xml) = fixture.query("/", &format!("Version=2010-03-31&{form}")).await;
    assert!(status.is_success(), "{form}: {xml}");
    xml
}

fn subscribe(queue: &str, attributes: &str) -> String {
    let queue = format!("arn:aws:sqs:us-east-1:000000000000:{queue}");
    format!("Action=Subscribe&TopicArn={TOPIC}&Protocol=sqs&Endpoint={queue}{attributes}")
}

#[tokio::test(start_paused = true)]
async fn a_queue_gets_published_messages_in_an_envelope_or_as_they_are() {
    let fixture = Fixture::start().await;
    // A queue may have the name of the topic.
    for name in ["orders", "raw"] {
        fixture.queue(name, json!({})).await;
    }
    assert!(sns(&fixture, "Action=CreateTopic&Name=orders").await.contains(TOPIC));
    sns(&fixture, &subscribe("orders", "")).await;
    let raw = "&Attributes.entry.1.key=RawMessageDelivery&Attributes.entry.1.value=true";
    sns(&fixture, &subscribe("raw", raw)).await;
    let publish = "Action=Publish&Message=hello&Subject=s&MessageAttributes.entry.1.Name=color\
                   &MessageAttributes.entry.1.Value.DataType=String\
                   &MessageAttributes.entry.1.Value.StringValue=red";
    sns(&fixture, &format!("{publish}&TopicArn={TOPIC}")).await;
    sleep_past_timeout().await;

    let received = fixture.receive("orders").await;
    let envelope: Value = serde_json::from_str(received[0]["Body"].as_str().unwrap()).unwrap();
    assert_eq!((&envelope["Type"], &envelope["Message"]), (&json!("Notification"), &json!("hello")));
    assert_eq!((&envelope["TopicArn"], &envelope["Subject"]), (&json!(TOPIC), &json!("s")));
    assert_eq!(envelope["MessageAttributes"], json!({ "color": { "Type": "String", "Value": "red" } }));
    assert_eq!(received[0]["MessageAttributes"], Value::Null);

    let received = fixture.receive("raw").await;
    assert_eq!(received[0]["Body"], "hello");
    assert_eq!(received[0]["MessageAttributes"]["color"]["StringValue"], "red");
}

#[tokio::test(start_paused = true)]
async fn a_filter_policy_decides_which_messages_a_queue_gets() {
    let fixture = Fixture::start().await;
    let url = fixture.queue("red", json!({})).await;
    sns(&fixture, "Action=CreateTopic&Name=orders").await;
    let policy =
        "&Attributes.entry.1.key=FilterPolicy&Attributes.entry.1.value=%7B%22color%22%3A%5B%22red%22%5D%7D";
    let xml = sns(&fixture, &subscribe("red", policy)).await;
    let arn = xml.split("<SubscriptionArn>").nth(1).unwrap().split('<').next().unwrap().to_owned();
    for color in ["red", "blue"] {
        let attribute = format!(
            "MessageAttributes.entry.1.Name=color&MessageAttributes.entry.1.Value.DataType=String\
             &MessageAttributes.entry.1.Value.StringValue={color}"
        );
        sns(&fixture, &format!("Action=Publish&TopicArn={TOPIC}&Message={color}&{attribute}")).await;
    }
    sleep_past_timeout().await;
    assert_eq!(fixture.attribute(&url, "ApproximateNumberOfMessages").await.as_deref(), Some("1"));
    let attributes = sns(&fixture, &format!("Action=GetSubscriptionAttributes&SubscriptionArn={arn}")).await;
    assert!(
        attributes.contains("<key>FilterPolicy</key><value>{&quot;color&quot;:[&quot;red&quot;]}</value>")
    );
    sns(&fixture, &format!("Action=Unsubscribe&SubscriptionArn={arn}")).await;
    assert!(!sns(&fixture, "Action=ListSubscriptions").await.contains(&arn));
}

#[tokio::test(start_paused = true)]
async fn a_topic_takes_what_terraform_sets_and_can_be_created_again_afterwards() {
    let fixture = Fixture::start().await;
    let create = "Action=CreateTopic&Name=orders&Attributes.entry.1.key=DisplayName&Attributes.entry.1.value";
    sns(&fixture, &format!("{create}=Orders")).await;
    let rate = "AttributeName=LambdaSuccessFeedbackSampleRate&AttributeValue=0";
    sns(&fixture, &format!("Action=SetTopicAttributes&TopicArn={TOPIC}&{rate}")).await;
    let read = sns(&fixture, &format!("Action=GetTopicAttributes&TopicArn={TOPIC}")).await;
    assert!(read.contains("LambdaSuccessFeedbackSampleRate") && read.contains("Statement"), "{read}");
    sns(&fixture, &format!("{create}=Orders")).await;
    let (_, refused) = fixture.query("/", &format!("Version=2010-03-31&{create}=Other")).await;
    assert!(refused.contains("different attributes"), "{refused}");
}
