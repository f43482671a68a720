//! Calls of SNS.

use std::time::Duration;

use serde_json::Value;

use super::support::Fixture;

pub const RAW: (&str, &str) = ("RawMessageDelivery", "true");

type Pairs<'a> = &'a [(&'a str, &'a str)];

pub fn queue_arn(name: &str) -> String {
    format!("arn:aws:sqs:us-east-1:000000000000:{name}")
}

/// The texts of the elements with this name.
pub fn elements(xml: &str, name: &str) -> Vec<String> {
    xml.split(&format!("<{name}>")).skip(1).map(|rest| rest.split('<').next().unwrap().to_owned()).collect()
}

pub fn envelope(received: &Value) -> Value {
    serde_json::from_str(received["Body"].as_str().unwrap()).unwrap()
}

impl Fixture {
    /// The response, or the code and the text of the error.
    pub async fn try_sns(
        &self,
        action: &str,
        parameters: Pairs<'_>,
        attributes: Pairs<'_>,
    ) -> Result<String, String> {
        let mut form = form_urlencoded::Serializer::new(format!("Version=2010-03-31&Action={action}"));
        form.extend_pairs(parameters);
        for (number, (name, value)) in (1..).zip(attributes) {
            form.append_pair(&format!("Attributes.entry.{number}.key"), name);
            form.append_pair(&format!("Attributes.entry.{number}.value"), value);
        }
        let (status, xml) = self.query("/", &form.finish()).await;
        if status.is_success() {
            Ok(xml)
        } else {
            Err([elements(&xml, "Code"), elements(&xml, "Message")].concat().join(": "))
        }
    }

    pub async fn sns(&self, action: &str, parameters: Pairs<'_>) -> String {
        self.try_sns(action, parameters, &[]).await.unwrap()
    }

    /// Creates a topic. Returns its ARN.
    pub async fn topic(&self, name: &str, attributes: Pairs<'_>) -> String {
        elements(&self.try_sns("CreateTopic", &[("Name", name)], attributes).await.unwrap(), "TopicArn")
            .remove(0)
    }

    pub async fn try_subscribe(
        &self,
        topic: &str,
        endpoint: &str,
        attributes: Pairs<'_>,
    ) -> Result<String, String> {
        let protocol = endpoint.split_once("://").map_or("sqs", |(scheme, _)| scheme);
        let parameters = [("TopicArn", topic), ("Protocol", protocol), ("Endpoint", endpoint)];
        Ok(elements(&self.try_sns("Subscribe", &parameters, attributes).await?, "SubscriptionArn").remove(0))
    }

    /// Returns the ARN of the subscription.
    pub async fn subscribe(&self, topic: &str, queue: &str, attributes: Pairs<'_>) -> String {
        self.try_subscribe(topic, &queue_arn(queue), attributes).await.unwrap()
    }

    pub async fn change(&self, subscription: &str, (name, value): (&str, &str)) -> Result<String, String> {
        let parameters =
            [("SubscriptionArn", subscription), ("AttributeName", name), ("AttributeValue", value)];
        self.try_sns("SetSubscriptionAttributes", &parameters, &[]).await
    }

    /// Returns the id of the message.
    pub async fn publish(&self, topic: &str, text: &str, more: Pairs<'_>) -> String {
        let xml = self.sns("Publish", &[&[("TopicArn", topic), ("Message", text)], more].concat()).await;
        elements(&xml, "MessageId").remove(0)
    }

    /// Waits until no relay has anything to do.
    pub async fn until_relayed(&self) {
        let admin = self.client.admin();
        let deadline = tokio::time::Instant::now() + phalanx_gateway_testkit::PATIENCE;
        for topic in admin.list_topics().await.unwrap() {
            for backlog in admin.list_subscriptions(&topic.name).await.unwrap() {
                while admin.queue_info(&backlog.queue).await.map(|info| info.ready + info.leased).unwrap() > 0
                {
                    assert!(tokio::time::Instant::now() < deadline, "{} does not get empty", backlog.queue);
                    tokio::time::sleep(Duration::from_millis(50)).await;
                }
            }
        }
    }

    /// What a queue has got of all that was published.
    pub async fn arrived(&self, queue: &str) -> Vec<Value> {
        self.until_relayed().await;
        self.receive(queue).await
    }
}

/// The parameters for one message attribute `colour`.
pub fn colour<'a>(data_type: &'a str, value: &'a str) -> [(&'a str, &'a str); 3] {
    [
        ("MessageAttributes.entry.1.Name", "colour"),
        ("MessageAttributes.entry.1.Value.DataType", data_type),
        ("MessageAttributes.entry.1.Value.StringValue", value),
    ]
}
