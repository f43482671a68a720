//! What a token or a login opens, and for how long.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::time::{Duration, SystemTime};

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use futures::future::BoxFuture;
use phalanx_amqp10_wire::{
    Attach, AttachTarget, Coordinator, DeliveryState, Map, Open, SaslCode, TransactionRequest, Transfer,
    Value, condition,
};
use phalanx_client::{AccessAction, QueueSettings, TopicSettings};
use phalanx_gateway::{AccessKey, Caller, Directory, LoginError, Peer, Resource};
use phalanx_gateway_servicebus::{ServiceBusGateway, Settings};
use phalanx_gateway_testkit::{GatewayHandle, Operator};
use ring::hmac;
use tokio::time::{Instant, sleep};
use tokio_util::sync::CancellationToken;

use crate::rules::{SUBSCRIPTION, add};
use crate::support::{Fixture, RawClient, entry, message, receiver, sender};

const ENTITY_KEY: &str = "MDEyMzQ1Njc4OWFiY2RlZjAxMjM0NTY3ODlhYmNkZWY=";

/// Ann has the key `ann` with the secret `secret` until it is revoked, and may do everything.
struct OneKey(CancellationToken);

impl Directory for OneKey {
    fn access_key(&self, id: &str) -> Option<AccessKey> {
        let key = AccessKey { name: "user:ann".into(), secret: "secret".into(), revoked: self.0.clone() };
        (id == "ann" && !self.0.is_cancelled()).then_some(key)
    }

    fn is_proof_required(&self) -> bool {
        true
    }

    fn log_in<'a>(&'a self, user: &'a str, secret: &'a str) -> BoxFuture<'a, Result<Caller, LoginError>> {
        let key = self.access_key(user).filter(|key| key.secret == secret);
        Box::pin(async move { key.as_ref().map(Caller::with_key).ok_or(LoginError::Refused(String::new())) })
    }

    fn allows(&self, _: &str, _: AccessAction, _: Resource<'_>, _: Option<&'static str>) -> bool {
        true
    }
}

/// Every user has a key with the secret `secret`, and only Ann may manage. It keeps the audit log.
struct OneManager(Arc<Mutex<Vec<String>>>);

impl Directory for OneManager {
    fn access_key(&self, id: &str) -> Option<AccessKey> {
        let revoked = CancellationToken::new();
        id.contains(':').then(|| AccessKey { name: id.into(), secret: "secret".into(), revoked })
    }

    fn is_proof_required(&self) -> bool {
        true
    }

    fn log_in<'a>(&'a self, _: &'a str, _: &'a str) -> BoxFuture<'a, Result<Caller, LoginError>> {
        Box::pin(async { Err(LoginError::Refused(String::new())) })
    }

    fn allows(&self, name: &str, action: AccessAction, _: Resource<'_>, audit: Option<&'static str>) -> bool {
        self.0.lock().unwrap().extend(audit.map(|operation| format!("{name} {operation}")));
        name == "user:ann" || action != AccessAction::Manage
    }
}

/// Only this user is left. Its name is the id of its key.
struct LastUser(&'static str);

impl Directory for LastUser {
    fn access_key(&self, id: &str) -> Option<AccessKey> {
        Some(AccessKey { name: id.into(), secret: "secret".into(), revoked: CancellationToken::new() })
    }

    fn is_proof_required(&self) -> bool {
        true
    }

    fn allows(&self, name: &str, _: AccessAction, _: Resource<'_>, _: Option<&'static str>) -> bool {
        name == self.0
    }
}

/// Ann's token has a role that allows everything. So does her own entry, while the flag is set.
struct AnnWithRole(Arc<AtomicBool>);

impl Directory for AnnWithRole {
    fn access_key(&self, _: &str) -> Option<AccessKey> {
        None
    }

    fn is_proof_required(&self) -> bool {
        true
    }

    fn log_in<'a>(&'a self, _: &'a str, _: &'a str) -> BoxFuture<'a, Result<Caller, LoginError>> {
        Box::pin(std::future::ready(Ok(Caller::proven("token:ann role:dev", None))))
    }

    fn allows(&self, name: &str, _: AccessAction, _: Resource<'_>, _: Option<&'static str>) -> bool {
        name != "token:ann" || self.0.load(Ordering::Relaxed)
    }
}

fn signed(key_name: &str, secret: &str, resource: &str, lifetime_seconds: i64) -> String {
    let encode = |text: &str| form_urlencoded::byte_serialize(text.as_bytes()).collect::<String>();
    let expiry = SystemTime::UNIX_EPOCH.elapsed().unwrap().as_secs().saturating_add_signed(lifetime_seconds);
    let resource = encode(resource);
    let key = hmac::Key::new(hmac::HMAC_SHA256, secret.as_bytes());
    let signature = encode(&STANDARD.encode(hmac::sign(&key, format!("{resource}\n{expiry}").as_bytes())));
    format!("SharedAccessSignature sig={signature}&se={expiry}&skn={key_name}&sr={resource}")
}

fn token(resource: &str) -> String {
    signed("ann", "secret", resource, 100)
}

pub(crate) async fn put(client: &mut RawClient, path: &str, token: &str) -> u32 {
    let properties = Map::new().with("operation", "put-token").with("name", format!("sb://localhost/{path}"));
    client.request("$cbs", properties, token.into(), None).await.status
}

async fn put_queue(fixture: &Fixture, name: &str, header: &str, properties: &str) {
    let headers = [header, &format!("authorization: {}", token("localhost"))];
    let response = fixture.gateway.http(&format!("PUT /{name}"), &headers, &entry("Queue", properties)).await;
    assert!(response.status < 300, "{}", response.text);
}

async fn start() -> (Fixture, RawClient, CancellationToken) {
    let revocation = CancellationToken::new();
    let mut settings = Settings::default();
    settings.hosts = "shop=shop".to_owned();
    let fixture = Fixture::start_with(settings, OneKey(revocation.clone())).await;
    for name in ["jobs", "jobs2"] {
        put_queue(&fixture, name, "host: localhost", "").await;
    }
    let client = fixture.connect().await;
    (fixture, client, revocation)
}

#[tokio::test(start_paused = true)]
async fn only_a_valid_token_for_its_path_opens_an_entity() {
    let (fixture, mut client, _) = start().await;
    for (token, is_valid) in [
        (signed("ann", "guess", "localhost", 100), false),
        (signed("bob", "secret", "localhost", 100), false),
        (signed("ann", "secret", "localhost", -1), false),
        (token("sb://localhost/job"), false),
        (token("sb://shop/jobs"), false),
        (token("sb://localhost/other").replace("other", "jobs"), false),
        ("SharedAccessSignature sr=".to_owned(), false),
        ("a.b.c".to_owned(), false),
        (signed("ann", "secret", "localhost", i64::MAX), true),
        (format!("Bearer {}", token("https://LOCALHOST:443/Jobs/")), true),
    ] {
        assert_eq!(put(&mut client, "jobs", &token).await, if is_valid { 202 } else { 401 }, "{token}");
        assert_eq!(client.attach(sender("jobs")).await.is_ok(), is_valid, "{token}");
        let response = fixture.gateway.http("GET /jobs", &[&format!("authorization: {token}")], "").await;
        assert_eq!(response.status, if is_valid { 200 } else { 401 }, "{token}");
    }
    for address in ["jobs2", "jobs2/$management", "missing"] {
        assert_eq!(
            client.attach(sender(address)).await.unwrap_err().condition,
            condition::UNAUTHORIZED_ACCESS
        );
    }
}

#[tokio::test(start_paused = true)]
async fn a_transaction_needs_a_token_to_commit_but_not_to_begin() {
    let (fixture, mut client, revocation) = start().await;
    let target = Some(AttachTarget::Coordinator(Coordinator::default()));
    let coordinator = client.attach(Attach { target, ..sender("") }).await.unwrap();
    for is_revoked in [false, true] {
        let declare = TransactionRequest::Declare { global_id: None }.to_message();
        let DeliveryState::Declared { txn_id } = client.send(coordinator, &declare).await else { panic!() };
        put(&mut client, "jobs", &token("localhost/jobs")).await;
        let link = client.attach(sender("jobs")).await.unwrap();
        let state = Some(DeliveryState::Transactional { txn_id: txn_id.clone(), outcome: None });
        let id =
            client.transfer(link, Transfer { state, ..Transfer::default() }, message("x").to_bytes()).await;
        client.outcome(link, id).await;
        if is_revoked {
            revocation.cancel();
        }
        client.send(coordinator, &TransactionRequest::Discharge { txn_id, fail: false }.to_message()).await;
        assert_eq!(fixture.native.admin().queue_info("jobs").await.unwrap().ready, 1);
    }
}

#[tokio::test(start_paused = true)]
async fn a_link_lasts_as_long_as_its_token_is_renewed() {
    let (_fixture, mut client, _) = start().await;
    put(&mut client, "jobs", &token("localhost/jobs")).await;
    let link = client.attach(sender("jobs")).await.unwrap();
    sleep(Duration::from_secs(60)).await;
    put(&mut client, "jobs", &token("localhost/jobs")).await;
    sleep(Duration::from_secs(60)).await;
    assert_eq!(client.send(link, &message("renewed")).await, DeliveryState::Accepted);
    assert_eq!(client.detached(link).await.unwrap().condition, condition::UNAUTHORIZED_ACCESS);
}

#[tokio::test(start_paused = true)]
async fn revoking_a_key_ends_its_links_its_requests_and_then_its_connection() {
    let (_fixture, mut client, revocation) = start().await;
    put(&mut client, "jobs", &token("localhost")).await;
    let link = client.attach(receiver("jobs")).await.unwrap();
    let peek = Map::new().with("from-sequence-number", 0_i64).with("message-count", 1);
    assert_eq!(client.manage("jobs", "peek-message", peek.clone()).await.status, 204);
    revocation.cancel();
    let revoked_at = Instant::now();
    assert_eq!(client.detached(link).await.unwrap().condition, condition::UNAUTHORIZED_ACCESS);
    assert!(revoked_at.elapsed() < Duration::from_secs(1));
    assert_eq!(client.manage("jobs", "peek-message", peek).await.condition, condition::UNAUTHORIZED_ACCESS);
    assert!(client.closed().await.unwrap().description.contains("no valid token"));
}

#[tokio::test(start_paused = true)]
async fn the_key_of_an_entity_has_its_rights_on_that_entity_until_it_is_removed() {
    let (fixture, mut client, _) = start().await;
    let rules = format!(
        "<AuthorizationRules><AuthorizationRule><Rights><AccessRights>Send</AccessRights></Rights>\
         <KeyName>send</KeyName><PrimaryKey>{ENTITY_KEY}</PrimaryKey></AuthorizationRule>\
         </AuthorizationRules>"
    );
    // An older pair: `jobs` becomes an entity only after `Jobs` is there.
    let admin = fixture.native.admin();
    admin.delete_queue("jobs").await.unwrap();
    for name in ["Jobs", "jobs"] {
        admin.create_queue(name, QueueSettings::default()).await.unwrap();
    }
    put_queue(&fixture, "jobs", "if-match: *", &rules).await;
    let token = signed("send", ENTITY_KEY, "localhost", 3600);
    assert_eq!(put(&mut client, "Jobs", &token).await, 401);
    assert_eq!(put(&mut client, "jobs2", &token).await, 401);
    assert_eq!(put(&mut client, "jobs", &token).await, 202);
    let link = client.attach(sender("jobs")).await.unwrap();
    for attach in [receiver("jobs"), sender("Jobs"), sender("jobs2"), sender("jobs/below")] {
        assert_eq!(client.attach(attach).await.unwrap_err().condition, condition::UNAUTHORIZED_ACCESS);
    }
    assert_eq!(client.manage("jobs", "peek-message", Map::new()).await.status, 401);
    assert_eq!(
        fixture.gateway.http("DELETE /jobs", &[&format!("authorization: {token}")], "").await.status,
        401
    );
    put_queue(&fixture, "jobs", "if-match: *", "<AuthorizationRules/>").await;
    assert_eq!(client.detached(link).await.unwrap().condition, condition::UNAUTHORIZED_ACCESS);
}

#[tokio::test(start_paused = true)]
async fn a_password_or_a_certificate_takes_the_place_of_tokens() {
    let (fixture, ..) = start().await;
    for (mechanism, response, certificate, may_send) in [
        ("PLAIN", "\0ann\0secret", None, Some(true)),
        ("PLAIN", "\0ann\0guess", None, None),
        ("EXTERNAL", "", Some("cert:ann"), Some(true)),
        ("EXTERNAL", "cert:ann", None, None),
        ("MSSBCBS", "", None, Some(false)),
        ("ANONYMOUS", "", Some("cert:ann"), Some(false)),
    ] {
        let peer = Peer { certificate_name: certificate.map(str::to_owned), ..Peer::default() };
        let mut client = RawClient::new(fixture.gateway.socket(peer));
        let outcome = match client.log_in(mechanism, response).await {
            SaslCode::Ok => Some(client.open("localhost").await.attach(sender("jobs")).await.is_ok()),
            _ => None,
        };
        assert_eq!(outcome, may_send, "{mechanism} {response:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_receiver_may_add_a_filter_but_no_action_and_rules_are_audited_under_their_caller() {
    let audit = Arc::default();
    let fixture = Fixture::start_with(Settings::default(), OneManager(Arc::clone(&audit))).await;
    let keys = format!(
        "<AuthorizationRules><AuthorizationRule><Rights><AccessRights>Listen</AccessRights></Rights>\
         <KeyName>listen</KeyName><PrimaryKey>{ENTITY_KEY}</PrimaryKey></AuthorizationRule>\
         </AuthorizationRules>"
    );
    let header = format!("authorization: {}", signed("user:ann", "secret", "localhost", 100));
    for (target, body) in [
        ("PUT /orders".to_owned(), entry("Topic", &keys)),
        (format!("PUT /{SUBSCRIPTION}"), entry("Subscription", "")),
        (format!("PUT /{SUBSCRIPTION}/rules/r"), entry("Rule", "")),
        (format!("DELETE /{SUBSCRIPTION}/rules/r"), String::new()),
    ] {
        assert!(fixture.gateway.http(&target, &[&header], &body).await.status < 300, "{target}");
    }
    for (key, secret, status) in
        [("user:bob", "secret", 401), ("listen", ENTITY_KEY, 401), ("user:ann", "secret", 200)]
    {
        let mut client = fixture.connect().await;
        assert_eq!(put(&mut client, SUBSCRIPTION, &signed(key, secret, "localhost", 100)).await, 202);
        assert_eq!(add(&mut client, key, "a = 1", None).await, 200, "{key}");
        assert_eq!(add(&mut client, "copy", "a = 1", Some("SET a = 2")).await, status, "{key}");
    }
    for line in
        ["user:ann servicebus.PutRule", "user:ann servicebus.DeleteRule", "user:bob servicebus.AddRule"]
    {
        assert!(audit.lock().unwrap().contains(&line.to_owned()), "{line}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_user_and_a_token_of_the_same_name_cannot_share_a_transaction() {
    let fixture = Fixture::start_with(Settings::default(), OneManager(Arc::default())).await;
    let mut client = fixture.connect().await;
    let target = Some(AttachTarget::Coordinator(Coordinator::default()));
    let coordinator = client.attach(Attach { target, ..sender("") }).await.unwrap();
    let declare = TransactionRequest::Declare { global_id: None }.to_message();
    let DeliveryState::Declared { txn_id } = client.send(coordinator, &declare).await else { panic!() };
    for (key, queue, is_accepted) in
        [("user:ann", "a", true), ("user:ann", "b", true), ("token:ann", "c", false)]
    {
        fixture.native.admin().create_queue(queue, QueueSettings::default()).await.unwrap();
        put(&mut client, queue, &signed(key, "secret", &format!("localhost/{queue}"), 100)).await;
        let link = client.attach(sender(queue)).await.unwrap();
        let state = |outcome| DeliveryState::Transactional { txn_id: txn_id.clone(), outcome };
        let transfer = Transfer { state: Some(state(None)), ..Transfer::default() };
        let id = client.transfer(link, transfer, message("x").to_bytes()).await;
        let accepted = state(Some(Box::new(DeliveryState::Accepted)));
        assert_eq!(client.outcome(link, id).await == accepted, is_accepted, "{queue}");
    }
}

#[tokio::test(start_paused = true)]
async fn go_learns_of_a_missing_entity_from_a_valid_token_and_others_from_their_link() {
    let (fixture, mut other, _) = start().await;
    let properties = Map::new().with(Value::symbol("product"), "MSGolangClient");
    let open = Open { properties, ..Open::default() };
    let mut client = RawClient::new(fixture.gateway.socket(Peer::default())).open_with(open).await;
    fixture.native.admin().create_topic("events", TopicSettings::default()).await.unwrap();
    assert_eq!(put(&mut client, "missing", &signed("ann", "guess", "localhost", 100)).await, 401);
    for (path, status) in [
        ("missing", 404),
        ("missing/subscriptions/s", 404),
        ("events/subscriptions/missing", 404),
        ("events/subscriptions/missing/$management", 404),
        ("JOBS/$DeadLetterQueue/$management", 202),
        ("", 202),
    ] {
        assert_eq!(put(&mut client, path, &token("localhost")).await, status, "{path}");
        assert_eq!(put(&mut other, path, &token("localhost")).await, 202, "{path}");
    }
    assert_eq!(other.attach(sender("missing")).await.unwrap_err().condition, condition::NOT_FOUND);
}

#[tokio::test(start_paused = true)]
async fn a_token_for_a_url_covers_only_that_url_unless_an_entity_has_its_name() {
    let (fixture, _client, _) = start().await;
    put_queue(&fixture, "jobs/messages", "host: localhost", "").await;
    for (path, target, status) in [
        ("jobs", "POST /jobs/messages", 201),
        ("jobs/messages", "POST /jobs/messages", 401),
        ("jobs/messages", "POST /jobs/messages/head", 401),
        ("jobs/messages", "DELETE /jobs/messages/head", 401),
        ("jobs/messages", "DELETE /jobs/messages/1/7da9cfd5-40d5-4bb1-8d64-ec5a52e1c547", 401),
        ("jobs/messages", "POST /jobs/messages/messages", 201),
        // Its holder cannot receive by deleting the entity.
        ("jobs/messages", "DELETE /jobs/messages", 200),
        ("jobs/messages", "DELETE /jobs/messages/head", 401),
        ("jobs", "DELETE /jobs/messages/head", 200),
        ("Jobs2/messages?timeout=60", "POST /jobs2/Messages?timeout=60", 201),
        ("jobs2/messages", "POST /jobs/messages", 401),
        ("jobs2/messages", "DELETE /jobs2", 401),
        ("jobs2/messages/head", "POST /jobs2/messages", 401),
        ("jobs2/messages/head", "DELETE /jobs2/messages/head", 200),
    ] {
        let header = format!("authorization: {}", token(&format!("https://localhost/{path}")));
        let response = fixture.gateway.http(target, &["host: localhost", header.as_str()], "m").await;
        assert_eq!(response.status, status, "{path}: {target}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_setting_keeps_the_administration_api_for_those_who_may_manage() {
    for reads_need_manage in [false, true] {
        let mut settings = Settings::default();
        settings.reads_need_manage = reads_need_manage;
        let fixture = Fixture::start_with(settings, OneManager(Arc::default())).await;
        let [ann, bob] = ["user:ann", "user:bob"]
            .map(|user| format!("authorization: {}", signed(user, "secret", "localhost", 100)));
        for (target, kind) in [("PUT /t", "Topic"), ("PUT /t/subscriptions/s", "Subscription")] {
            assert_eq!(fixture.gateway.http(target, &[ann.as_str()], &entry(kind, "")).await.status, 201);
        }
        assert_eq!(fixture.gateway.http("GET /missing", &[bob.as_str()], "").await.status, 404);
        for (target, words) in [
            ("GET /t", ">Manage,EntityRead claims required"),
            ("GET /$Resources/Topics", ">Manage,EntityRead claims required"),
            ("GET /t/subscriptions", "for 'EnumerateSubscriptions' operation"),
            ("GET /t/subscriptions/s", "for 'GetSubscription'"),
            ("GET /t/subscriptions/s/rules", "Manage,EntityRead"),
            ("DELETE /t/subscriptions/s", "for 'DeleteSubscription'"),
            ("DELETE /t", "Manage,EntityDelete."),
        ] {
            let response = fixture.gateway.http(target, &[bob.as_str()], "").await;
            let is_refused = reads_need_manage || target.starts_with("DELETE");
            assert_eq!(response.status, if is_refused { 401 } else { 200 }, "{target}");
            assert_eq!(response.text.contains(words), reads_need_manage, "{}", response.text);
            assert_eq!(fixture.gateway.http(target, &[ann.as_str()], "").await.status, 200, "{target}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn an_entity_says_that_its_keys_have_ended_with_their_author() {
    let fixture = Fixture::start_with(Settings::default(), LastUser("user:bob")).await;
    let keys = format!(
        "<AuthorizationRules><AuthorizationRule><Rights><AccessRights>Listen</AccessRights></Rights>\
         <KeyName>listen</KeyName><PrimaryKey>{ENTITY_KEY}</PrimaryKey></AuthorizationRule>\
         </AuthorizationRules>"
    );
    let header = format!("authorization: {}", signed("user:bob", "secret", "localhost", 100));
    assert!(fixture.gateway.http("PUT /jobs", &[&header], &entry("Queue", &keys)).await.status < 300);
    let later =
        GatewayHandle::start::<ServiceBusGateway>(&fixture.native, Settings::default(), LastUser("user:ann"));
    let shown = Operator::observer(&later).describe("queue", "jobs").await.unwrap();
    assert!(shown.object.trouble.unwrap().text.contains("keys of listen: user:bob"));
}

#[tokio::test(start_paused = true)]
async fn the_key_of_an_entity_never_rests_on_the_roles_of_a_token() {
    let has_entry = Arc::new(AtomicBool::new(false));
    let fixture = Fixture::start_with(Settings::default(), AnnWithRole(Arc::clone(&has_entry))).await;
    let keys = format!(
        "<AuthorizationRules><AuthorizationRule><Rights><AccessRights>Send</AccessRights></Rights>\
         <KeyName>send</KeyName><PrimaryKey>{ENTITY_KEY}</PrimaryKey></AuthorizationRule>\
         </AuthorizationRules>"
    );
    let headers = ["authorization: Bearer a.b.c"];
    let refused = fixture.gateway.http("PUT /jobs", &headers, &entry("Queue", &keys)).await;
    assert!(refused.text.contains("token:ann itself needs the right Send"), "{}", refused.text);

    has_entry.store(true, Ordering::Relaxed);
    assert!(fixture.gateway.http("PUT /jobs", &headers, &entry("Queue", &keys)).await.status < 300);
    let mut client = fixture.connect().await;
    let token = signed("send", ENTITY_KEY, "localhost", 3600);
    assert_eq!(put(&mut client, "jobs", &token).await, 202);
    let link = client.attach(sender("jobs")).await.unwrap();

    has_entry.store(false, Ordering::Relaxed);
    assert_eq!(put(&mut client, "jobs", &token).await, 401);
    assert_eq!(client.detached(link).await.unwrap().condition, condition::UNAUTHORIZED_ACCESS);
    let shown = Operator::observer(&fixture.gateway).describe("queue", "jobs").await.unwrap();
    assert!(shown.object.trouble.unwrap().text.contains("token:ann itself needs"));
}
