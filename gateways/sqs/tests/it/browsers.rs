//! What web pages can and cannot do through the listener.

use phalanx_client::QueueSettings;
use phalanx_gateway::{AccessKey, Directory};
use phalanx_gateway_testkit::start_node;
use serde_json::json;

use crate::support::{Fixture, start_gateway};

const LOCAL: &str = "host: 127.0.0.1:9324";
const FORM: &str = "POST /000000000000/orders";
const IMAGE: &str = "GET /000000000000/orders?Action=DeleteQueue";

#[tokio::test(start_paused = true)]
async fn no_web_page_deletes_a_queue_and_programs_use_any_name() {
    let fixture = Fixture::start().await;
    fixture.queue("orders", json!({})).await;
    let rebound = "host: rebound.example:9324";
    for (target, headers) in [
        (FORM, [LOCAL, "origin: https://other.example"]),
        (IMAGE, [LOCAL, "sec-fetch-site: cross-site"]),
        (IMAGE, ["host: 10.0.0.7:9324", "accept-language: en"]),
        (FORM, [rebound, "origin: http://rebound.example:9324"]),
        (IMAGE, [rebound, "accept-language: en"]),
    ] {
        let body = if target == FORM { "Action=DeleteQueue" } else { "" };
        let response = fixture.handle.http(target, &headers, body).await;
        assert_eq!(response.status, 403, "{headers:?}");
        assert!(response.text.contains("<Code>AccessDenied</Code>"), "{response:?}");
    }
    for host in ["phalanx-1:9324", "phalanx.queues.svc", "sqs.us-east-1.localhost.localstack.cloud:9324"] {
        let host = format!("host: {host}");
        let posted = fixture.handle.http(FORM, &[&host], "Action=GetQueueAttributes").await;
        assert_eq!(posted.status, 200, "{posted:?}");
        let listed = fixture.handle.http("GET /?Action=ListQueues", &[&host], "").await;
        assert!(listed.text.contains("/000000000000/orders"), "{listed:?}");
    }
}

struct NoKeys;

impl Directory for NoKeys {
    fn access_key(&self, _: &str) -> Option<AccessKey> {
        None
    }

    fn is_proof_required(&self) -> bool {
        true
    }
}

#[tokio::test(start_paused = true)]
async fn with_access_rules_the_signature_decides_about_the_request_of_a_page() {
    let (_broker, native) = start_node().await;
    native.admin().create_queue("orders", QueueSettings::default()).await.unwrap();
    let (_, handle) = start_gateway(&native, NoKeys);
    let response = handle.http(FORM, &[LOCAL, "origin: https://other.example"], "Action=DeleteQueue").await;
    assert!(response.text.contains("MissingAuthenticationToken"), "{response:?}");
    native.admin().queue_info("orders").await.unwrap();
}
