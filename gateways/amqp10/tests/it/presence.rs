//! Messages whose time to live ends while their queue has no leader.

use std::time::Duration;

use phalanx_amqp10_wire::DeliveryState::Accepted;
use phalanx_amqp10_wire::{Disposition, Frame, Role, Transfer};
use phalanx_client::{Message, Peek, QueueSettings};
use phalanx_gateway::{OpenDirectory, Peer};
use phalanx_gateway_amqp10::{Amqp10Gateway, Settings};
use phalanx_gateway_testkit::{GatewayHandle, MemoryCluster};
use tokio::time::timeout;

use crate::receiving::bodies;
use crate::support::{RawClient, message, receiver, sender};

const TIME_TO_LIVE: Duration = Duration::from_millis(500);

#[tokio::test(start_paused = true)]
async fn a_receiver_gets_such_a_message_only_if_it_had_asked_in_time() {
    for (pause, expected) in [(TIME_TO_LIVE / 2, ["short", "long"].as_slice()), (TIME_TO_LIVE * 2, &["long"])]
    {
        let mut cluster = MemoryCluster::start().await;
        let native = cluster.client(1);
        let admin = native.admin();
        admin.create_queue("dead", QueueSettings::default()).await.unwrap();
        let settings = QueueSettings { dead_letter: Some("dead".into()), ..QueueSettings::default() };
        admin.create_queue("q", settings).await.unwrap();
        let gateway =
            GatewayHandle::start_at::<Amqp10Gateway>(&cluster, 1, Settings::default(), OpenDirectory);
        let mut client = RawClient::new(gateway.socket(Peer::default())).open("localhost").await;
        let link = client.attach(receiver("q")).await.unwrap();
        native.send("q", [Message::new("short").ttl(TIME_TO_LIVE), Message::new("long")]).await.unwrap();

        cluster.lose_majority().await;
        client.idle(pause).await;
        client.flow(link, 2, false).await;
        client.idle(TIME_TO_LIVE).await;
        cluster.heal().await;

        for body in expected {
            assert_eq!(bodies(&[client.receive(link).await]), [*body]);
        }
        client.idle(Duration::from_secs(5)).await;
        let dead = admin.peek("dead", Peek::default()).await.unwrap().messages;
        assert_eq!(dead.len(), 2 - expected.len());
    }
}

#[tokio::test(start_paused = true)]
async fn a_receiver_gets_such_a_message_if_the_outage_has_held_up_its_settlement() {
    let mut cluster = MemoryCluster::start().await;
    let native = cluster.client(1);
    native.admin().create_queue("q", QueueSettings::default()).await.unwrap();
    let gateway = GatewayHandle::start_at::<Amqp10Gateway>(&cluster, 1, Settings::default(), OpenDirectory);
    let mut client = RawClient::new(gateway.socket(Peer::default())).open("localhost").await;
    let link = client.attach(receiver("q")).await.unwrap();
    native.send("q", [Message::new("first"), Message::new("short").ttl(TIME_TO_LIVE)]).await.unwrap();
    client.flow(link, 1, false).await;
    let first = client.receive(link).await;
    native.admin().create_queue("other", QueueSettings::default()).await.unwrap();
    let busy = client.attach(sender("other")).await.unwrap();

    cluster.lose_majority().await;
    let recover = async {
        tokio::time::sleep(TIME_TO_LIVE * 2).await;
        cluster.heal().await;
    };
    let go_on = async {
        let state = Some(Accepted);
        let accept = Disposition { role: Role::Receiver, first: first.id, state, ..Disposition::default() };
        client.write(Frame::new(link, accept)).await;
        // Another session of the connection is never silent for long.
        for _ in 0..100 {
            client.transfer(busy, Transfer::default(), message("m").to_bytes()).await;
            if timeout(Duration::from_millis(50), client.outcome(link, first.id)).await.is_ok() {
                break;
            }
        }
        client.drain(link, 1).await
    };
    assert_eq!(bodies(&tokio::join!(go_on, recover).0), ["short"]);
}

#[tokio::test(start_paused = true)]
async fn a_quick_call_does_not_make_an_idle_receiver_count_as_held_up() {
    let cluster = MemoryCluster::start().await;
    let native = cluster.client(1);
    for queue in ["q", "other"] {
        native.admin().create_queue(queue, QueueSettings::default()).await.unwrap();
    }
    let gateway = GatewayHandle::start_at::<Amqp10Gateway>(&cluster, 1, Settings::default(), OpenDirectory);
    let mut client = RawClient::new(gateway.socket(Peer::default())).open("localhost").await;
    let link = client.attach(receiver("q")).await.unwrap();
    let to_other = client.attach(sender("other")).await.unwrap();
    client.flow(link, 1, false).await;
    // The receiver returns with credit, so its queue keeps what expires in the next moments.
    cluster.move_leader(3).await;
    native
        .send("q", [Message::new("first"), Message::new("short").ttl(Duration::from_millis(1))])
        .await
        .unwrap();
    assert_eq!(bodies(&[client.receive(link).await]), ["first"]);
    client.idle(Duration::from_millis(300)).await;
    assert_eq!(native.admin().queue_info("q").await.unwrap().ready, 1, "it is kept");
    client.send(to_other, &message("m")).await;
    assert!(client.drain(link, 1).await.is_empty());
}
