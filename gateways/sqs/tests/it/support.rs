//! A gateway with a node in memory, and calls to it.

use std::rc::Rc;
use std::time::Duration;

use http::{Request, Response, StatusCode};
use http_body_util::BodyExt as _;
use phalanx_client::Client;
use phalanx_gateway::http::ResponseBody;
use phalanx_gateway::{Callers, Directory, Features, OpenDirectory};
use phalanx_gateway_sqs::{Settings, SqsGateway};
use phalanx_gateway_testkit::{GatewayHandle, GatewayParts, MemoryBroker};
use serde_json::{Value, json};

const HOST: &str = "queues.test:9324";
pub const OTHER_ACCOUNT: &str = "123456789012";

pub struct Fixture {
    pub gateway: SqsGateway,
    pub client: Client,
    pub handle: GatewayHandle,
    broker: Rc<MemoryBroker>,
}

/// An answer: its status, its body, and the code that older clients compare.
#[derive(Debug)]
pub struct Answer {
    pub status: StatusCode,
    pub body: Value,
    pub code: String,
}

pub fn start_gateway(native: &Client, directory: impl Directory) -> (SqsGateway, GatewayHandle) {
    start_salted(native, Callers::new(native.clone(), directory, Features::newest()), 0)
}

fn start_salted(native: &Client, callers: Callers, id_salt: u64) -> (SqsGateway, GatewayHandle) {
    let (handle, GatewayParts { metrics, shutdown, incoming, .. }) =
        GatewayHandle::new(native, OpenDirectory);
    let settings =
        Settings { accounts: format!("{OTHER_ACCOUNT}=other").into(), id_salt, ..Settings::default() };
    let gateway = SqsGateway::new(settings, callers, &metrics, shutdown);
    tokio::spawn(gateway.clone().serve(incoming));
    (gateway, handle)
}

impl Fixture {
    pub async fn start() -> Self {
        Self::with(Rc::new(MemoryBroker::start().await.unwrap())).await
    }

    /// The gateway of another node of the same cluster.
    pub async fn another_node(&self) -> Self {
        Self::with(Rc::clone(&self.broker)).await
    }

    pub async fn with(broker: Rc<MemoryBroker>) -> Self {
        Self::with_features(broker, Features::newest()).await
    }

    pub async fn with_features(broker: Rc<MemoryBroker>, features: Features) -> Self {
        let client = broker.client().await.unwrap();
        let cluster = client.admin().status().await.unwrap().cluster_id.unwrap();
        let callers = Callers::new(client.clone(), OpenDirectory, features);
        let (gateway, handle) = start_salted(&client, callers, cluster.to_u128() as u64);
        Self { gateway, client, handle, broker }
    }

    /// A call in JSON, as an attempt of an SDK's call if `invocation` has an id.
    pub async fn attempt(&self, action: &str, input: &Value, invocation: Option<&str>) -> Answer {
        let response = self.response(action, input, invocation).await;
        let code = response.headers().get("x-amzn-query-error").map(|code| code.to_str().unwrap().to_owned());
        let status = response.status();
        let body = response.into_body().collect().await.unwrap().to_bytes();
        Answer { status, body: serde_json::from_slice(&body).unwrap(), code: code.unwrap_or_default() }
    }

    /// The response to such a call. Dropping it unread is what happens when the client has gone.
    pub async fn response(
        &self,
        action: &str,
        input: &Value,
        invocation: Option<&str>,
    ) -> Response<ResponseBody> {
        let mut request =
            Request::post("/").header("host", HOST).header("x-amz-target", format!("AmazonSQS.{action}"));
        if let Some(id) = invocation {
            request = request.header("amz-sdk-invocation-id", id);
        }
        self.gateway.answer(request.body(input.to_string().into()).unwrap()).await
    }

    /// The result of a call that succeeds.
    pub async fn ok(&self, action: &str, input: Value) -> Value {
        let answer = self.attempt(action, &input, None).await;
        assert_eq!(answer.status, StatusCode::OK, "{action}: {}", answer.body);
        answer.body
    }

    /// The code of a call that fails.
    pub async fn refused(&self, action: &str, input: Value) -> String {
        let answer = self.attempt(action, &input, None).await;
        assert_ne!(answer.status, StatusCode::OK, "{action}: {}", answer.body);
        answer.code.trim_end_matches(";Sender").to_owned()
    }

    /// The XML of a call in the Query protocol.
    pub async fn query(&self, path: &str, form: &str) -> (StatusCode, String) {
        let request = Request::post(path).header("host", HOST).body(form.to_owned().into()).unwrap();
        let response = self.gateway.answer(request).await;
        let status = response.status();
        let body = response.into_body().collect().await.unwrap().to_bytes();
        (status, String::from_utf8(body.to_vec()).unwrap())
    }

    /// Creates a queue. Returns its URL.
    pub async fn queue(&self, name: &str, attributes: Value) -> String {
        let created = self.ok("CreateQueue", json!({ "QueueName": name, "Attributes": attributes })).await;
        created["QueueUrl"].as_str().unwrap().to_owned()
    }

    /// Up to ten messages with all attributes.
    pub async fn receive(&self, url: &str) -> Vec<Value> {
        let input = json!({
            "QueueUrl": url,
            "MaxNumberOfMessages": 10,
            "AttributeNames": ["All"],
            "MessageAttributeNames": ["All"],
        });
        self.ok("ReceiveMessage", input).await["Messages"].as_array().cloned().unwrap_or_default()
    }

    /// The receive that finds only messages without attempts left, and the time for them to arrive.
    pub async fn move_dead_letters(&self, url: &str) {
        assert!(self.receive(url).await.is_empty());
        tokio::time::sleep(Duration::from_secs(2)).await;
    }

    pub async fn hide(&self, url: &str, message: &Value, seconds: u64) {
        let handle = &message["ReceiptHandle"];
        let input = json!({ "QueueUrl": url, "ReceiptHandle": handle, "VisibilityTimeout": seconds });
        self.ok("ChangeMessageVisibility", input).await;
    }

    pub async fn attribute(&self, url: &str, name: &str) -> Option<String> {
        let read = self.ok("GetQueueAttributes", json!({ "QueueUrl": url, "AttributeNames": ["All"] })).await;
        read["Attributes"][name].as_str().map(str::to_owned)
    }
}

pub fn bodies(messages: &[Value]) -> Vec<&str> {
    messages.iter().map(|message| message["Body"].as_str().unwrap()).collect()
}

/// Visibility timeout of queues whose messages are to come again, seconds. Paused time goes on while a call
/// waits for the node, so it must not be short.
pub const TIMEOUT: u64 = 20;

/// Waits until a visibility timeout of [`TIMEOUT`] is over.
pub async fn sleep_past_timeout() {
    tokio::time::sleep(Duration::from_secs(TIMEOUT + 1)).await;
}
