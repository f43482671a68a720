//! Amazon SQS.

#[allow(dead_code)]
#[path = "../../../sqs/tests/it/support.rs"]
pub mod support;

use std::rc::Rc;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use futures::FutureExt as _;
use futures::future::LocalBoxFuture;
use phalanx_client::headers::sqs::TYPES;
use phalanx_gateway_testkit::MemoryBroker;
use serde_json::{Map, Value, json};
use support::Fixture;

use crate::{Adapter, Header, Shown, header};

const QUEUE: &str = "sqs";

pub struct Sqs {
    fixture: Fixture,
    url: String,
    last: Value,
}

impl Sqs {
    pub async fn start(broker: &Rc<MemoryBroker>) -> Self {
        let fixture = Fixture::with(Rc::clone(broker)).await;
        let url = fixture.queue(QUEUE, json!({})).await;
        Self { fixture, url, last: Value::Null }
    }

    async fn send_message(&self, mut input: Value) -> Result<(), String> {
        input["QueueUrl"] = json!(self.url);
        let answer = self.fixture.attempt("SendMessage", &input, None).await;
        if answer.status.is_success() { Ok(()) } else { Err(answer.body.to_string()) }
    }
}

impl Adapter for Sqs {
    fn name(&self) -> &'static str {
        QUEUE
    }

    fn forgeries(&self) -> Vec<Header> {
        vec![header(TYPES, r#"{"a":"Number","b":"forged"}"#), header("a", "no number"), header("b", "v")]
    }

    fn send<'a>(&'a mut self, headers: &'a [Header]) -> LocalBoxFuture<'a, Result<(), String>> {
        let binary = |value| json!({ "DataType": "Binary", "BinaryValue": STANDARD.encode(value) });
        let attributes: Map<_, _> =
            headers.iter().map(|(name, value)| (name.clone(), binary(value))).collect();
        let input = json!({ "MessageBody": "body", "MessageAttributes": attributes, "MessageGroupId": "g" });
        self.send_message(input).boxed_local()
    }

    fn receive(&mut self) -> LocalBoxFuture<'_, Shown> {
        Box::pin(async {
            self.last = self.fixture.receive(&self.url).await.remove(0);
            let delete = json!({ "QueueUrl": self.url, "ReceiptHandle": self.last["ReceiptHandle"] });
            self.fixture.ok("DeleteMessage", delete).await;
            let attributes = self.last["MessageAttributes"].as_object().cloned().unwrap_or_default();
            let system_attributes = self.last["Attributes"].as_object().unwrap().values();
            // An ARN ends with a name. Counts could be the value of a header by chance.
            let claims = system_attributes.map(|value| value.as_str().unwrap().rsplit(':').next().unwrap());
            let claims = claims.filter(|claim| claim.parse::<u64>().is_err());
            Shown {
                names: attributes.keys().cloned().collect(),
                headers: unpack(&attributes),
                claims: claims.map(|claim| claim.to_owned().into()).collect(),
            }
        })
    }

    fn send_on(&mut self) -> LocalBoxFuture<'_, Result<(), String>> {
        let mut input = json!({
            "MessageBody": self.last["Body"],
            "MessageAttributes": self.last["MessageAttributes"],
            "MessageGroupId": self.last["Attributes"]["MessageGroupId"],
        });
        if let Some(trace) = self.last["Attributes"].get("AWSTraceHeader") {
            input["MessageSystemAttributes"] =
                json!({ "AWSTraceHeader": { "DataType": "String", "StringValue": trace } });
        }
        self.send_message(input).boxed_local()
    }
}

fn unpack(attributes: &Map<String, Value>) -> Vec<Header> {
    let headers = attributes.iter().flat_map(|(name, attribute)| match attribute["StringValue"].as_str() {
        Some(packed) if name == "phalanx-more-attributes" => unpack(&serde_json::from_str(packed).unwrap()),
        Some(text) => vec![header(name, text.to_owned())],
        None => {
            let bytes = STANDARD.decode(attribute["BinaryValue"].as_str().unwrap()).unwrap();
            vec![header(name, Bytes::from(bytes))]
        }
    });
    headers.collect()
}
