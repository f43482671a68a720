//! A connection whose listener is short of memory.

use std::time::Duration;

use futures::FutureExt as _;
use phalanx_amqp10_wire::{Settings, Transfer};
use phalanx_gateway::metrics::Metrics;
use phalanx_gateway::{MemoryPool, MemoryShare};
use phalanx_gateway_amqp10_kit::connection::{Budgets, Connection, ConnectionEvent, LinkEvent};

use crate::support::{RawClient, message, sender};

#[tokio::test(start_paused = true)]
async fn pre_settled_transfers_wait_while_other_connections_have_overdrawn_the_input() {
    let gauge = Metrics::default().gauge("used", "Used.");
    let budgets = Budgets::new(&MemoryShare::default(), &gauge, &MemoryPool::new(1 << 20, None));
    let mut of_others = budgets.input.empty_reservation();
    of_others.grow(4 * budgets.input.bytes_max());
    let (socket, served) = tokio::io::duplex(1 << 16);
    let mut connection = Connection::new(Box::new(served), Settings::default(), &budgets);
    let (attached, mut links) = tokio::sync::mpsc::channel(1);
    tokio::spawn(async move {
        loop {
            match connection.next_event().await {
                ConnectionEvent::Open(_) => connection.answer_open(),
                ConnectionEvent::Attach(mut link) => {
                    link.accept(link.reply());
                    link.add_credit(2);
                    assert!(attached.try_send(link).is_ok());
                }
                _ => return connection.close(None).await,
            }
        }
    });
    let mut client = RawClient::new(socket).open("localhost").await;
    let channel = client.attach(sender("q")).await.unwrap();
    let link = links.recv().await.unwrap();
    let sent = ["a", "b"].map(|body| message(body).to_bytes());
    for payload in sent.clone() {
        client.transfer(channel, Transfer { settled: Some(true), ..Transfer::default() }, payload).await;
    }
    let mut arrived = async || {
        client.idle(Duration::from_secs(10)).await;
        let mut events = Vec::new();
        link.next_events(&mut events).now_or_never();
        let payload = |event| if let LinkEvent::Transfer(one) = event { Some(one.payload) } else { None };
        events.into_iter().filter_map(payload).collect::<Vec<_>>()
    };
    assert!(arrived().await.is_empty());
    drop(of_others);
    assert_eq!(arrived().await, sent);
}
