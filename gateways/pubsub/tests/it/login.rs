//! Tokens of key files. `tests/clients/test_access.py` has real clients, TLS and the rule of each call.

use std::time::{SystemTime, UNIX_EPOCH};

use base64::Engine as _;
use base64::engine::general_purpose::{STANDARD, URL_SAFE_NO_PAD};
use phalanx_client::AccessAction;
use phalanx_gateway::{AccessKey, Directory, Resource};
use phalanx_gateway_pubsub::{Settings, api, key_file};
use ring::rand::SystemRandom;
use ring::signature::{RSA_PKCS1_SHA256, RsaKeyPair};
use serde_json::{Value, json};
use tokio_util::sync::CancellationToken;
use tonic::{Code, Status};

use crate::support::{PubSub, topic};
use crate::transport::first_request;

/// Every id is a key, until all are revoked.
struct Keys(CancellationToken);

impl Directory for Keys {
    fn access_key(&self, id: &str) -> Option<AccessKey> {
        let key =
            AccessKey { name: format!("user:{id}"), secret: format!("of {id}"), revoked: self.0.clone() };
        (!self.0.is_cancelled()).then_some(key)
    }
    fn is_proof_required(&self) -> bool {
        true
    }
    fn allows(&self, name: &str, _: AccessAction, _: Resource<'_>, _: Option<&'static str>) -> bool {
        name == "user:ann"
    }
}

fn sign(file: &Value, issuer: &str, lifetime_seconds: i64) -> String {
    let pem = file["private_key"].as_str().unwrap();
    let encoded: String = pem.lines().filter(|line| !line.starts_with('-')).collect();
    let key = RsaKeyPair::from_pkcs8(&STANDARD.decode(encoded).unwrap()).unwrap();
    let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap().as_secs() as i64;
    let parts = [json!({ "alg": "RS256" }), json!({ "iss": issuer, "exp": now + lifetime_seconds })];
    let signed = parts.map(|part| URL_SAFE_NO_PAD.encode(part.to_string())).join(".");
    let mut signature = vec![0; key.public().modulus_len()];
    key.sign(&RSA_PKCS1_SHA256, &SystemRandom::new(), signed.as_bytes(), &mut signature).unwrap();
    format!("{signed}.{}", URL_SAFE_NO_PAD.encode(signature))
}

async fn log_in(pubsub: &mut PubSub, token: &str) -> Result<api::Topic, Status> {
    pubsub.headers.insert("authorization", format!("Bearer {token}").parse().unwrap());
    pubsub.call("GetTopic", api::GetTopicRequest { topic: topic("orders") }).await
}

async fn exchange(pubsub: &PubSub, token: &str) -> Value {
    let form = format!("grant_type=urn:ietf:params:oauth:grant-type:jwt-bearer&assertion={token}");
    pubsub.rest_raw("POST /token", &[], &form).await.1
}

#[tokio::test(start_paused = true)]
async fn a_token_holds_only_with_its_own_key_until_it_expires_or_the_key_is_revoked() {
    let open = PubSub::start().await;
    open.create_topic("orders").await;
    open.subscribe("orders", "billing").await;
    let revoked = CancellationToken::new();
    let mut pubsub = PubSub::on_node(&open.native, Settings::default(), Keys(revoked.clone())).await;
    assert_eq!(pubsub.stream(first_request()).await.end().await.code(), Code::Unauthenticated);

    let file = key_file("ann", "of ann", "default", "https://localhost").unwrap();
    let issuer = file["client_email"].as_str().unwrap();
    let good = sign(&file, issuer, 3600);
    let brief = sign(&file, issuer, 60);
    let signed = good.rsplit_once('.').unwrap().0;
    for (token, reason) in [
        (sign(&file, issuer, -1), "has expired"),
        (sign(&file, issuer, 86_400), "more than an hour"),
        (sign(&file, &issuer.replacen("ann", "root", 1), 60), "key is wrong"),
        (sign(&file, "ann@example.org", 60), "not valid"),
        (format!("{signed}."), "key is wrong"),
        (format!("{signed}.{}", brief.rsplit_once('.').unwrap().1), "key is wrong"),
    ] {
        let status = log_in(&mut pubsub, &token).await.unwrap_err();
        assert!(
            status.code() == Code::Unauthenticated && status.message().contains(reason),
            "{reason}: {status}"
        );
        assert_eq!(exchange(&pubsub, &token).await["error"], "invalid_grant");
    }

    log_in(&mut pubsub, &brief).await.unwrap();
    assert_eq!(pubsub.stream(first_request()).await.end().await.code(), Code::Unavailable);

    let exchanged = exchange(&pubsub, &good).await;
    log_in(&mut pubsub, exchanged["access_token"].as_str().unwrap()).await.unwrap();
    let mut stream = pubsub.stream(first_request()).await;
    revoked.cancel();
    assert_eq!(stream.end().await.code(), Code::Unauthenticated);
    assert_eq!(log_in(&mut pubsub, &good).await.unwrap_err().code(), Code::Unauthenticated);
}

#[tokio::test(start_paused = true)]
async fn an_earlier_push_config_outlives_its_author_unless_that_has_lost_the_right() {
    const KIND: &str = "~gateway.secret.pubsub.push";
    let open = PubSub::start().await;
    let records = open.native.records();
    let mut stored: Value =
        serde_json::from_str(include_str!("../stored/push-9.jsonl").lines().next().unwrap()).unwrap();
    for caller in ["user:ann", "user:gone"] {
        stored["caller"] = json!(caller);
        records.put(KIND, caller, stored.to_string(), None).await.unwrap();
    }
    let _secured = PubSub::on_node(&open.native, Settings::default(), Keys(CancellationToken::new())).await;
    tokio::time::sleep(std::time::Duration::from_secs(30)).await;
    for (caller, expected) in [("user:ann", json!(true)), ("user:gone", Value::Null)] {
        let record = records.get(KIND, caller).await.unwrap().unwrap();
        assert_eq!(serde_json::from_slice::<Value>(&record.value).unwrap()["outlives_caller"], expected);
    }
}
