//! Which gateway on AMQP 1.0 serves a client of the port that they share.

use phalanx_amqp10_wire::{Map, Open, Value};
use phalanx_client::{Client, Id};
use phalanx_gateway::config::NodeSettings;
use phalanx_gateway::{Gateway, GatewayContext, Listener, OpenDirectory, Peer, PortState};
use phalanx_gateway_amqp10::Amqp10Gateway;
use phalanx_gateway_servicebus::{ServiceBusGateway, Settings};
use phalanx_gateway_testkit::amqp10::{RawClient, sender};
use phalanx_gateway_testkit::{GatewayHandle, GatewayParts, start_node};

fn start<G: Gateway>(native: &Client, config: G::Config, port: &PortState) -> GatewayHandle {
    let (handle, GatewayParts { callers, metrics, shutdown, incoming }) =
        GatewayHandle::new(native, OpenDirectory);
    let listener =
        Listener { address: String::new(), is_tls: false, clients: incoming, shared: port.clone() };
    let context = GatewayContext {
        listeners: vec![(G::LISTENERS[0].key, listener)],
        callers,
        metrics,
        shutdown,
        node: NodeSettings::default(),
        cluster_id: Id::from_u128(1),
        interfaces: Default::default(),
        objects: Default::default(),
    };
    tokio::spawn(G::start(config, context));
    handle
}

#[tokio::test(start_paused = true)]
async fn service_bus_gets_its_clients_and_no_others_whichever_gateway_accepts_them() {
    let (_broker, native) = start_node().await;
    let port = PortState::default();
    let mut settings = Settings::default();
    settings.hosts = "bus.example.org=default".to_owned();
    let bus = start::<ServiceBusGateway>(&native, settings, &port);
    let general = start::<Amqp10Gateway>(&native, Default::default(), &port);
    for acceptor in [&bus, &general] {
        for (mechanism, product, host, first_link, is_for_bus) in [
            ("MSSBCBS", "", "localhost", "jobs", true),
            ("ANONYMOUS", "azure-messaging-servicebus", "localhost", "jobs", true),
            ("PLAIN", "MSJSClient", "localhost", "jobs", true),
            ("PLAIN", "QpidJMS", "bus.example.org", "jobs", true),
            ("ANONYMOUS", "", "localhost", "$cbs", true),
            ("ANONYMOUS", "", "localhost", "jobs", false),
            ("PLAIN", "QpidJMS", "localhost", "$cbs", false),
        ] {
            let mut client = RawClient::new(acceptor.socket(Peer::default()));
            client.log_in(mechanism, "\0ann\0secret").await;
            let properties = Map::new().with(Value::symbol("product"), product);
            let open = Open { hostname: Some(host.to_owned()), properties, ..Open::default() };
            let mut client = client.open_with(open).await;
            // Only the first link counts, whether it is accepted or not.
            let _ = client.attach(sender(first_link)).await;
            let _ = client.attach(sender("$cbs")).await;
            let counts =
                [bus.metric("phalanx_servicebus_connections"), general.metric("phalanx_amqp10_connections")];
            assert_eq!(
                counts,
                [is_for_bus, !is_for_bus].map(usize::from),
                "{mechanism} {product} {first_link}"
            );
            drop(client);
            bus.until_metric("phalanx_servicebus_connections", 0).await;
            general.until_metric("phalanx_amqp10_connections", 0).await;
        }
        assert_eq!(acceptor.http("GET /$namespaceinfo", &["host: localhost"], "").await.status, 200);
    }
}
