//! A token with other roles arrives while links are at work.

use std::time::Duration;

use futures::future::BoxFuture;
use phalanx_amqp10_wire::{
    Attach, AttachTarget, Coordinator, DeliveryState, TransactionRequest, Transfer, condition,
};
use phalanx_client::AccessAction;
use phalanx_gateway::{AccessKey, Caller, Directory, LoginError, Resource};
use phalanx_gateway_servicebus::Settings;
use tokio::time::{Instant, sleep};

use crate::management::peek;
use crate::support::{Fixture, RawClient, entry, message, receiver, sender};
use crate::tokens::put;

const LIFETIME: Duration = Duration::from_secs(100);

/// Each token is Ann's, and is the name of her role. Only `guest` may not receive.
struct RoleTokens;

impl Directory for RoleTokens {
    fn access_key(&self, _: &str) -> Option<AccessKey> {
        None
    }

    fn is_proof_required(&self) -> bool {
        true
    }

    fn log_in<'a>(&'a self, _: &'a str, token: &'a str) -> BoxFuture<'a, Result<Caller, LoginError>> {
        let caller = Caller::proven(&format!("token:ann role:{token}"), Some(Instant::now() + LIFETIME));
        Box::pin(std::future::ready(Ok(caller)))
    }

    fn allows(&self, name: &str, action: AccessAction, _: Resource<'_>, _: Option<&'static str>) -> bool {
        action != AccessAction::Receive || !name.contains("role:guest")
    }
}

async fn start() -> (Fixture, RawClient) {
    let fixture = Fixture::start_with(Settings::default(), RoleTokens).await;
    let created =
        fixture.gateway.http("PUT /jobs", &["authorization: Bearer dev"], &entry("Queue", "")).await;
    assert!(created.status < 300, "{}", created.text);
    let mut client = fixture.connect().await;
    assert_eq!(put(&mut client, "jobs", "dev").await, 202);
    (fixture, client)
}

#[tokio::test(start_paused = true)]
async fn locks_and_sends_under_way_outlast_a_change_of_roles() {
    let (_fixture, mut client) = start().await;
    let sending = client.attach(sender("jobs")).await.unwrap();
    let receiving = client.attach(receiver("jobs")).await.unwrap();
    client.send(sending, &message("locked")).await;
    let locked = client.drain(receiving, 1).await;
    let roles = ["ops", "dev", "audit"];
    for role in roles {
        let id = client.transfer(sending, Transfer::default(), message(role).to_bytes()).await;
        assert_eq!(put(&mut client, "other", role).await, 202);
        assert_eq!(client.outcome(sending, id).await, DeliveryState::Accepted);
    }
    assert_eq!(client.settle(&locked[0], DeliveryState::Accepted).await, DeliveryState::Accepted);
    assert_eq!(peek(&mut client, "jobs").await, roles);
}

#[tokio::test(start_paused = true)]
async fn a_transaction_takes_links_from_before_and_after_a_change_of_roles() {
    let (_fixture, mut client) = start().await;
    let target = Some(AttachTarget::Coordinator(Coordinator::default()));
    let coordinator = client.attach(Attach { target, ..sender("") }).await.unwrap();
    let declare = TransactionRequest::Declare { global_id: None }.to_message();
    let DeliveryState::Declared { txn_id } = client.send(coordinator, &declare).await else { panic!() };
    let roles = ["ops", "audit"];
    for role in roles {
        let link = client.attach(sender("jobs")).await.unwrap();
        let state = Some(DeliveryState::Transactional { txn_id: txn_id.clone(), outcome: None });
        let id =
            client.transfer(link, Transfer { state, ..Transfer::default() }, message(role).to_bytes()).await;
        client.outcome(link, id).await;
        assert_eq!(put(&mut client, "jobs", role).await, 202);
    }
    client.send(coordinator, &TransactionRequest::Discharge { txn_id, fail: false }.to_message()).await;
    assert_eq!(peek(&mut client, "jobs").await, roles);
}

#[tokio::test(start_paused = true)]
async fn a_receiver_ends_with_its_right_and_other_links_with_the_newest_token() {
    let (_fixture, mut client) = start().await;
    let sending = client.attach(sender("jobs")).await.unwrap();
    let receiving = client.attach(receiver("jobs")).await.unwrap();
    sleep(LIFETIME * 2 / 3).await;
    assert_eq!(put(&mut client, "other", "guest").await, 202);
    assert_eq!(client.detached(receiving).await.unwrap().condition, condition::UNAUTHORIZED_ACCESS);
    assert!(client.attach(receiver("jobs")).await.is_err());
    sleep(LIFETIME * 2 / 3).await;
    assert_eq!(client.send(sending, &message("renewed")).await, DeliveryState::Accepted);
    assert_eq!(client.detached(sending).await.unwrap().condition, condition::UNAUTHORIZED_ACCESS);
}
