//! Queues and their attributes.

use phalanx_client::{Message, QueueSettings};
use phalanx_gateway::OpenDirectory;
use phalanx_gateway_sqs::{Settings, SqsGateway};
use phalanx_gateway_testkit::GatewayHandle;
use serde_json::{Value, json};

use super::support::Fixture;

#[tokio::test(start_paused = true)]
async fn attributes_are_read_back_as_they_were_set() {
    let fixture = Fixture::start().await;
    let url = fixture.queue("orders", json!({})).await;
    let attributes = json!({
        "DelaySeconds": "5",
        "KmsDataKeyReusePeriodSeconds": "600",
        "KmsMasterKeyId": "alias/a",
        "MaximumMessageSize": "2048",
        "MessageRetentionPeriod": "86400",
        "Policy": "{ \"Version\": \"2012-10-17\",  \"Statement\": [] }",
        "ReceiveMessageWaitTimeSeconds": "20",
        "RedriveAllowPolicy": "{\"redrivePermission\":\"allowAll\"}",
        "SqsManagedSseEnabled": "false",
        "VisibilityTimeout": "0",
    });
    fixture.ok("SetQueueAttributes", json!({ "QueueUrl": url, "Attributes": attributes })).await;
    for (name, value) in attributes.as_object().unwrap() {
        assert_eq!(fixture.attribute(&url, name).await.as_deref(), value.as_str(), "{name}");
    }
    let cleared = json!({ "Policy": "", "KmsMasterKeyId": "" });
    fixture.ok("SetQueueAttributes", json!({ "QueueUrl": url, "Attributes": cleared })).await;
    for name in ["Policy", "KmsMasterKeyId", "KmsDataKeyReusePeriodSeconds"] {
        assert_eq!(fixture.attribute(&url, name).await, None, "{name}");
    }
}

#[tokio::test(start_paused = true)]
async fn creating_a_queue_again_compares_only_what_is_given() {
    let fixture = Fixture::start().await;
    let url = fixture.queue("orders", json!({ "DelaySeconds": "1" })).await;
    assert_eq!(fixture.queue("orders", json!({})).await, url);
    assert_eq!(fixture.queue("orders", json!({ "DelaySeconds": "1", "VisibilityTimeout": "30" })).await, url);
    let other = json!({ "QueueName": "orders", "Attributes": { "DelaySeconds": "2" } });
    assert_eq!(fixture.refused("CreateQueue", other).await, "QueueAlreadyExists");
}

#[tokio::test(start_paused = true)]
async fn names_and_attributes_that_sqs_refuses_are_refused() {
    let fixture = Fixture::start().await;
    for (name, attributes, code) in [
        ("a/b", json!({}), "InvalidParameterValue"),
        ("a.fifo", json!({}), "InvalidParameterValue"),
        ("a", json!({ "FifoQueue": "true" }), "InvalidParameterValue"),
        ("a", json!({ "Color": "red" }), "InvalidAttributeName"),
        ("a", json!({ "ContentBasedDeduplication": "true" }), "InvalidAttributeName"),
        ("a", json!({ "VisibilityTimeout": "43201" }), "InvalidAttributeValue"),
        ("a", json!({ "RedrivePolicy": "{}" }), "InvalidParameterValue"),
    ] {
        let input = json!({ "QueueName": name, "Attributes": attributes });
        assert_eq!(fixture.refused("CreateQueue", input).await, code, "{name} {attributes}");
    }
    let gone = json!({ "QueueUrl": "http://h/000000000000/none" });
    assert_eq!(fixture.refused("GetQueueAttributes", gone).await, "AWS.SimpleQueueService.NonExistentQueue");
    assert_eq!(fixture.refused("DeleteQueue", json!({})).await, "MissingParameter");
}

#[tokio::test(start_paused = true)]
async fn queues_are_listed_by_prefix_and_page_by_page() {
    let fixture = Fixture::start().await;
    for name in ["a-1", "a-2", "a-3", "b-1"] {
        fixture.queue(name, json!({})).await;
    }
    fixture.client.admin().create_queue("a with spaces", QueueSettings::default()).await.unwrap();
    let names = |listed: &Value| -> Vec<String> {
        let urls = listed["QueueUrls"].as_array().cloned().unwrap_or_default();
        urls.iter().map(|url| url.as_str().unwrap().rsplit('/').next().unwrap().to_owned()).collect()
    };
    let all = fixture.ok("ListQueues", json!({ "QueueNamePrefix": "a" })).await;
    assert_eq!(names(&all), ["a-1", "a-2", "a-3"]);
    let first = fixture.ok("ListQueues", json!({ "QueueNamePrefix": "a", "MaxResults": 2 })).await;
    assert_eq!(names(&first), ["a-1", "a-2"]);
    let next = json!({ "QueueNamePrefix": "a", "MaxResults": 2, "NextToken": first["NextToken"] });
    let last = fixture.ok("ListQueues", next).await;
    assert_eq!((names(&last), &last["NextToken"]), (vec!["a-3".to_owned()], &Value::Null));
    assert_eq!(fixture.ok("ListQueues", json!({ "QueueNamePrefix": "c" })).await, json!({}));
}

#[tokio::test(start_paused = true)]
async fn tags_and_permissions_are_kept_with_the_queue() {
    let fixture = Fixture::start().await;
    let url = fixture.queue("orders", json!({})).await;
    fixture.ok("TagQueue", json!({ "QueueUrl": url, "Tags": { "team": "a", "empty": "" } })).await;
    fixture.ok("UntagQueue", json!({ "QueueUrl": url, "TagKeys": ["team", "none"] })).await;
    assert_eq!(
        fixture.ok("ListQueueTags", json!({ "QueueUrl": url })).await,
        json!({ "Tags": { "empty": "" } })
    );
    let (accounts, actions) = (["111111111111"], ["SendMessage"]);
    let permission = json!({ "QueueUrl": url, "Label": "l", "AWSAccountIds": accounts, "Actions": actions });
    fixture.ok("AddPermission", permission).await;
    assert!(fixture.attribute(&url, "Policy").await.unwrap().contains("SQS:SendMessage"));
    fixture.ok("RemovePermission", json!({ "QueueUrl": url, "Label": "l" })).await;
    assert_eq!(fixture.attribute(&url, "Policy").await, None);
}

#[tokio::test(start_paused = true)]
async fn a_queue_of_another_client_is_a_queue_of_sqs() {
    let fixture = Fixture::start().await;
    fixture.client.admin().create_queue("native", QueueSettings::default()).await.unwrap();
    fixture.client.send("native", ["hello"]).await.unwrap();
    let received = fixture.receive("native").await;
    assert_eq!(received[0]["Body"], "hello");
    fixture.ok("PurgeQueue", json!({ "QueueUrl": "native" })).await;
    fixture.ok("DeleteQueue", json!({ "QueueUrl": "native" })).await;
    assert_eq!(
        fixture.refused("GetQueueUrl", json!({ "QueueName": "native" })).await,
        "AWS.SimpleQueueService.NonExistentQueue"
    );
}

#[tokio::test(start_paused = true)]
async fn a_form_may_name_a_target_as_the_client_for_perl_does() {
    let fixture = Fixture::start().await;
    let request = http::Request::post("/").header("x-amz-target", "AmazonSQSv20121105.CreateQueue");
    fixture.gateway.answer(request.body("Action=CreateQueue&QueueName=q".into()).unwrap()).await;
    fixture.ok("GetQueueUrl", json!({ "QueueName": "q" })).await;
}

#[tokio::test(start_paused = true)]
async fn a_parked_message_counts_as_not_visible() {
    let fixture = Fixture::start().await;
    let settings = QueueSettings { max_deliveries: Some(1), ..QueueSettings::default() };
    fixture.client.admin().create_queue("native", settings).await.unwrap();
    fixture.client.send("native", ["m"]).await.unwrap();
    fixture.hide("native", &fixture.receive("native").await[0], 0).await;
    assert_eq!(fixture.client.admin().queue_info("native").await.unwrap().parked, 1);
    assert_eq!(fixture.attribute("native", "ApproximateNumberOfMessagesNotVisible").await.unwrap(), "1");
}

#[tokio::test(start_paused = true)]
async fn in_dev_a_program_keeps_its_region_and_its_account() {
    let fixture = Fixture::start().await;
    fixture.queue("q", json!({})).await;
    let (handle, parts) = GatewayHandle::new(&fixture.client, OpenDirectory);
    let settings = Settings { is_dev: true, ..Settings::default() };
    let gateway = SqsGateway::new(settings, parts.callers, &parts.metrics, parts.shutdown);
    tokio::spawn(gateway.serve(parts.incoming));
    let authorization = "authorization: AWS4-HMAC-SHA256 Credential=a/20260101/eu-west-1/sqs/aws4_request, \
                         SignedHeaders=host, Signature=00";
    let form = "Action=GetQueueAttributes&AttributeName.1=QueueArn";
    let headers = ["host: localhost", "x-amz-date: 20260101T000000Z", authorization];
    let response = handle.http("POST /210987654321/q", &headers, form).await;
    assert!(response.text.contains("arn:aws:sqs:eu-west-1:210987654321:q"), "{response:?}");
}

#[tokio::test(start_paused = true)]
async fn a_new_queue_claims_no_encryption_and_can_be_created_again_with_the_default_of_sqs() {
    let fixture = Fixture::start().await;
    for attributes in [json!({}), json!({ "SqsManagedSseEnabled": "true" })] {
        let url = fixture.queue("q", attributes).await;
        assert_eq!(fixture.attribute(&url, "SqsManagedSseEnabled").await.unwrap(), "false");
    }
}

#[tokio::test(start_paused = true)]
async fn without_access_rules_the_sender_is_the_account_whatever_a_header_says() {
    let fixture = Fixture::start().await;
    let url = fixture.queue("q", json!({})).await;
    fixture.client.send("q", [Message::new("m").header("sqs-sender", "user:ann")]).await.unwrap();
    assert_eq!(fixture.receive(&url).await[0]["Attributes"]["SenderId"], "000000000000");
}

#[tokio::test(start_paused = true)]
async fn a_topic_does_not_pass_for_the_queue_of_its_name() {
    let fixture = Fixture::start().await;
    fixture.client.admin().create_topic("news", phalanx_client::TopicSettings::default()).await.unwrap();
    assert_eq!(fixture.refused("CreateQueue", json!({ "QueueName": "news" })).await, "InvalidParameterValue");
}
