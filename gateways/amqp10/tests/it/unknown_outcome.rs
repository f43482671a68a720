//! `rejected` says that nothing was stored, so it is never the answer while the gateway cannot know.

use phalanx_amqp10_wire::{
    Attach, AttachTarget, Coordinator, DeliveryState, Performative, TransactionRequest, Transfer,
};
use phalanx_client::QueueSettings;
use phalanx_gateway::{OpenDirectory, Peer};
use phalanx_gateway_amqp10::{Amqp10Gateway, Settings};
use phalanx_gateway_testkit::{GatewayHandle, start_node};
use tokio::runtime::{Builder, Runtime};

use crate::support::{RawClient, message, sender};

#[test]
fn a_send_or_commit_whose_answer_is_lost_ends_its_link() {
    for is_transacted in [false, true] {
        let mut turns = 0;
        while let Some(outcome) = runtime().block_on(crash_after(turns, is_transacted)) {
            assert_ne!(outcome, DeliveryState::Accepted, "no crash fell into the call");
            turns += 4;
        }
    }
}

/// It runs one task in a turn. By default, a whole call fits into one.
fn runtime() -> Runtime {
    Builder::new_current_thread().enable_all().start_paused(true).event_interval(1).build().unwrap()
}

/// Kills the node so many turns of the scheduler after the client's last frame. `None`: the link has ended.
async fn crash_after(turns: usize, is_transacted: bool) -> Option<DeliveryState> {
    let (mut broker, native) = start_node().await;
    native.admin().create_queue("orders", QueueSettings::default()).await.unwrap();
    let gateway = GatewayHandle::start::<Amqp10Gateway>(&native, Settings::default(), OpenDirectory);
    let mut client = RawClient::new(gateway.socket(Peer::default())).open("localhost").await;
    let mut link = client.attach(sender("orders")).await.unwrap();
    let mut last = message("a");
    if is_transacted {
        let target = Some(AttachTarget::Coordinator(Coordinator::default()));
        let coordinator = client.attach(Attach { target, ..sender("") }).await.unwrap();
        let declared =
            client.send(coordinator, &TransactionRequest::Declare { global_id: None }.to_message()).await;
        let DeliveryState::Declared { txn_id } = declared else { panic!("{declared:?}") };
        let state = Some(DeliveryState::Transactional { txn_id: txn_id.clone(), outcome: None });
        client.transfer(link, Transfer { state, ..Transfer::default() }, last.to_bytes()).await;
        link = coordinator;
        last = TransactionRequest::Discharge { txn_id, fail: false }.to_message();
    }
    client.transfer(link, Transfer::default(), last.to_bytes()).await;
    for _ in 0..turns {
        tokio::task::yield_now().await;
    }
    broker.crash().await;
    let answer = client.expect(link, |performative, _| match performative {
        Performative::Disposition(disposition) => Some(disposition.state.clone()),
        Performative::Detach(_) => Some(None),
        _ => None,
    });
    answer.await
}
