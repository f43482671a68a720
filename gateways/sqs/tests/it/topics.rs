//! Topics of SNS, and what queues get from them.

use phalanx_client::Message;
use serde_json::{Value, json};

use super::sns::{RAW, colour, elements, envelope, queue_arn};
use super::support::{Fixture, bodies};

const FIFO: (&str, &str) = ("FifoTopic", "true");

#[tokio::test(start_paused = true)]
async fn a_queue_gets_published_messages_in_an_envelope_or_as_they_are() {
    let fixture = Fixture::start().await;
    let topic = fixture.topic("orders", &[]).await;
    // A queue may have the name of the topic.
    for (name, attributes) in [("orders", &[][..]), ("raw", &[RAW]), ("native", &[])] {
        fixture.queue(name, json!({})).await;
        fixture.subscribe(&topic, name, attributes).await;
    }
    let id =
        fixture.publish(&topic, "hello", &[&colour("String", "red")[..], &[("Subject", "s")]].concat()).await;
    fixture.client.send("orders.topic", [Message::new(&b"\xff"[..])]).await.unwrap();

    let received = fixture.arrived("orders").await;
    let first = envelope(&received[0]);
    let members = ["Type", "Message", "TopicArn", "Subject", "MessageId"].map(|name| first[name].clone());
    assert_eq!(members, ["Notification", "hello", &topic, "s", &id]);
    assert_eq!(first["MessageAttributes"], json!({ "colour": { "Type": "String", "Value": "red" } }));
    assert!(first["SigningCertURL"].as_str().unwrap().starts_with("http://queues.test"));
    assert_eq!(received[0]["MessageAttributes"], Value::Null);
    assert_eq!(envelope(&received[1])["MessageAttributes"]["phalanx-body-encoding"]["Value"], "base64");

    let received = fixture.receive("raw").await;
    assert_eq!(bodies(&received), ["hello", "/w=="]);
    assert_eq!(
        received[0]["MessageAttributes"],
        json!({ "colour": { "DataType": "String", "StringValue": "red" } })
    );
    let native = fixture.client.receiver("native").receive(1, Default::default()).await.unwrap();
    assert_eq!(native[0].body(), "hello");
}

#[tokio::test(start_paused = true)]
async fn topic_and_queue_each_remove_duplicates_by_their_own_scope() {
    let fixture = Fixture::start().await;
    let topic = fixture.topic("t.fifo", &[FIFO, ("FifoThroughputScope", "MessageGroup")]).await;
    let other_topic = fixture.topic("other.fifo", &[FIFO]).await;
    fixture.queue("group.fifo", json!({ "FifoQueue": "true", "DeduplicationScope": "messageGroup" })).await;
    fixture.queue("queue.fifo", json!({ "FifoQueue": "true" })).await;
    fixture.queue("standard", json!({})).await;
    for (topic, queue) in [(&topic, "group.fifo"), (&topic, "queue.fifo"), (&other_topic, "group.fifo")] {
        fixture.subscribe(topic, queue, &[RAW]).await;
    }
    fixture.subscribe(&topic, "standard", &[]).await;
    let mut ids = Vec::new();
    for (topic, group) in [(&topic, "a"), (&topic, "b"), (&topic, "a"), (&other_topic, "a")] {
        ids.push(
            fixture
                .publish(topic, group, &[("MessageGroupId", group), ("MessageDeduplicationId", "1")])
                .await,
        );
    }
    assert_eq!(ids[2], ids[0]);
    let by_group = fixture.arrived("group.fifo").await;
    assert_eq!(bodies(&by_group), ["a", "b"]);
    assert_eq!(by_group[1]["Attributes"]["MessageDeduplicationId"], "1");
    assert_eq!(bodies(&fixture.receive("queue.fifo").await), ["a"]);
    let standard = fixture.receive("standard").await;
    assert_eq!(standard.iter().map(|one| envelope(one)["MessageId"].clone()).collect::<Vec<_>>(), ids[..2]);
    assert_eq!(standard[0]["Attributes"]["MessageGroupId"], Value::Null);
}

#[tokio::test(start_paused = true)]
async fn a_backlog_loses_no_message_whose_id_was_used_long_before() {
    let fixture = Fixture::start().await;
    let topic = fixture.topic("t.fifo", &[FIFO]).await;
    let settings = phalanx_client::QueueSettings { length_max: Some(3), ..Default::default() };
    fixture.client.admin().create_queue("q.fifo", settings).await.unwrap();
    fixture.client.send("q.fifo", ["filler"; 3]).await.unwrap();
    fixture.subscribe(&topic, "q.fifo", &[RAW]).await;
    for body in ["first", "duplicate", "second"] {
        fixture.publish(&topic, body, &[("MessageGroupId", "g"), ("MessageDeduplicationId", "1")]).await;
        tokio::time::sleep(std::time::Duration::from_secs(160)).await;
    }
    fixture.ok("PurgeQueue", json!({ "QueueUrl": "q.fifo" })).await;
    assert_eq!(bodies(&fixture.arrived("q.fifo").await), ["first", "second"]);
}

#[tokio::test(start_paused = true)]
async fn a_topic_finds_a_duplicate_across_a_change_of_its_scope() {
    let fixture = Fixture::start().await;
    let topic = fixture.topic("t.fifo", &[FIFO]).await;
    let ids = [("MessageGroupId", "g"), ("MessageDeduplicationId", "1")];
    let first = fixture.publish(&topic, "m", &ids).await;
    let change = [
        ("TopicArn", topic.as_str()),
        ("AttributeName", "FifoThroughputScope"),
        ("AttributeValue", "MessageGroup"),
    ];
    fixture.sns("SetTopicAttributes", &change).await;
    assert_eq!(fixture.publish(&topic, "m", &ids).await, first);
}

#[tokio::test(start_paused = true)]
async fn declaring_again_compares_meanings() {
    let fixture = Fixture::start().await;
    let topic = fixture.topic("orders", &[("DisplayName", "Orders")]).await;
    // Terraform sets this for every topic.
    let rate = "LambdaSuccessFeedbackSampleRate";
    fixture
        .sns("SetTopicAttributes", &[("TopicArn", &topic), ("AttributeName", rate), ("AttributeValue", "0")])
        .await;
    let read = fixture.sns("GetTopicAttributes", &[("TopicArn", &topic)]).await;
    assert!(read.contains(rate) && read.contains("Statement"), "{read}");
    fixture
        .topic(
            "orders",
            &[("DisplayName", "Orders"), ("FifoTopic", "false"), ("ContentBasedDeduplication", "False")],
        )
        .await;
    let refused = fixture.try_sns("CreateTopic", &[("Name", "orders")], &[("DisplayName", "Other")]).await;
    assert!(refused.unwrap_err().contains("different attributes"));

    fixture.queue("dead", json!({})).await;
    for count in [json!("3"), json!(3)] {
        let policy = json!({ "deadLetterTargetArn": queue_arn("dead"), "maxReceiveCount": count });
        fixture.queue("q", json!({ "RedrivePolicy": policy.to_string() })).await;
    }
    let arn = fixture.subscribe(&topic, "q", &[("FilterPolicy", r#"{"a":["b"]}"#)]).await;
    let same = [
        ("FilterPolicy", r#"{ "a": [ "b" ] }"#),
        ("RawMessageDelivery", "False"),
        ("FilterPolicyScope", "MessageAttributes"),
    ];
    assert_eq!(fixture.subscribe(&topic, "q", &same).await, arn);
    assert!(fixture.try_subscribe(&topic, &queue_arn("q"), &[RAW]).await.unwrap_err().contains("different"));
}

#[tokio::test(start_paused = true)]
async fn refusals_have_the_codes_of_sns_and_name_their_cause() {
    let fixture = Fixture::start().await;
    let topic = fixture.topic("t", &[("MaximumMessageSize", "1024")]).await;
    let long = "m".repeat(1_025);
    let twice =
        [("PublishBatchRequestEntries.member.1.Id", "1"), ("PublishBatchRequestEntries.member.2.Id", "1")];
    let cases: [(_, &[(&str, &str)], _); 8] = [
        ("PublishBatch", &twice, "BatchEntryIdsNotDistinct: "),
        ("PublishBatch", &twice[..1], "InvalidParameter: Empty message"),
        (
            "Publish",
            &[&colour("Number", "red")[..], &[("Message", "m")]].concat(),
            "ParameterValueInvalid: colour",
        ),
        ("Publish", &[("Message", "m"), ("MessageDeduplicationId", "1")], "InvalidParameter: topic type"),
        ("Publish", &[("Message", &long)], "InvalidParameter: too long"),
        ("Subscribe", &[("Protocol", "sqs"), ("Endpoint", &queue_arn("q.fifo"))], "InvalidParameter: FIFO"),
        (
            "Subscribe",
            &[("Protocol", "http"), ("Endpoint", "http://127.0.0.1:1")],
            "InvalidParameter: gateway.sqs.http_hosts",
        ),
        (
            "SetTopicAttributes",
            &[("AttributeName", "ArchivePolicy"), ("AttributeValue", r#"{"a":1}"#)],
            "InvalidParameter: no archive",
        ),
    ];
    for (action, parameters, expected) in cases {
        let refusal =
            fixture.try_sns(action, &[parameters, &[("TopicArn", &topic)]].concat(), &[]).await.unwrap_err();
        let (code, cause) = expected.split_once(' ').unwrap();
        assert!(refusal.starts_with(code) && refusal.contains(cause), "{refusal}");
    }
}

#[tokio::test(start_paused = true)]
async fn the_longest_names_work() {
    let fixture = Fixture::start().await;
    let queue = "q".repeat(80);
    fixture.queue(&queue, json!({})).await;
    for length in [240, 241, 249, 250, 256] {
        let topic = fixture.topic(&"t".repeat(length), &[]).await;
        fixture.subscribe(&topic, &queue, &[]).await;
        fixture.publish(&topic, "m", &[]).await;
        assert_eq!(envelope(&fixture.arrived(&queue).await[0])["TopicArn"], topic);
        assert!(elements(&fixture.sns("ListTopics", &[]).await, "TopicArn").contains(&topic));
    }
}

#[tokio::test(start_paused = true)]
async fn a_topic_of_version_0_1_keeps_its_long_name_until_it_is_deleted() {
    let fixture = Fixture::start().await;
    let name = "t".repeat(245);
    let settings = phalanx_client::TopicSettings::default();
    fixture.client.admin().create_topic(&format!("{name}.topic"), settings).await.unwrap();
    fixture.queue("q", json!({})).await;
    let topic = fixture.topic(&name, &[]).await;
    fixture.subscribe(&topic, "q", &[]).await;
    fixture.publish(&topic, "m", &[]).await;
    let received = fixture.client.receiver("q").receive(1, std::time::Duration::from_secs(20)).await.unwrap();
    assert_eq!(received.len(), 1);
    let refusal = fixture.try_subscribe(&topic, &queue_arn("orders"), &[]).await.unwrap_err();
    assert!(refusal.contains("Delete the topic"), "{refusal}");
    fixture.sns("DeleteTopic", &[("TopicArn", &topic)]).await;
    fixture.subscribe(&fixture.topic(&name, &[]).await, "orders", &[]).await;
}

#[tokio::test(start_paused = true)]
async fn pages_of_a_list_have_each_topic_once() {
    let fixture = Fixture::start().await;
    let names: Vec<String> = (100..202).map(|number| number.to_string()).collect();
    let topics = futures::future::join_all(names.iter().map(|name| fixture.topic(name, &[]))).await;
    let first = fixture.sns("ListTopics", &[]).await;
    let second = fixture.sns("ListTopics", &[("NextToken", &elements(&first, "NextToken")[0])]).await;
    assert!(!second.contains("NextToken"));
    assert_eq!(elements(&(first + &second), "TopicArn"), topics);
}

#[tokio::test(start_paused = true)]
async fn the_trace_header_of_a_publish_reaches_the_queue() {
    let fixture = Fixture::start().await;
    fixture.queue("q", json!({})).await;
    let topic = fixture.topic("t", &[]).await;
    fixture.subscribe(&topic, "q", &[]).await;
    let trace = "Root=1-5759e988-bd862e3fe1be46a994272793";
    let form = format!("Version=2010-03-31&Action=Publish&Message=m&TopicArn={topic}");
    let request = http::Request::post("/").header("x-amzn-trace-id", trace);
    fixture.gateway.answer(request.body(form.into()).unwrap()).await;
    assert_eq!(fixture.arrived("q").await[0]["Attributes"]["AWSTraceHeader"], trace);
}

#[tokio::test(start_paused = true)]
async fn a_permission_is_in_the_policy_until_it_is_removed() {
    let fixture = Fixture::start().await;
    let topic = fixture.topic("t", &[]).await;
    let arn = ("TopicArn", topic.as_str());
    let label = ("Label", "for-the-shop");
    let account = ("AWSAccountId.member.1", "123456789012");
    fixture.sns("AddPermission", &[arn, label, account, ("ActionName.member.1", "Publish")]).await;
    assert!(fixture.sns("GetTopicAttributes", &[arn]).await.contains("for-the-shop"));
    fixture.sns("RemovePermission", &[arn, label]).await;
    assert!(!fixture.sns("GetTopicAttributes", &[arn]).await.contains("for-the-shop"));
}
