//! What sources and targets stand for.

mod access;
mod deleted_topics;
mod ibm;
mod new_topics;
mod objects;
mod queues;
mod selectors;
mod service_bus;
mod subscriptions;

use phalanx_amqp10_wire::{
    Attach, AttachTarget, Body, DeliveryState, Detach, Frame, Map, Source, Target, Value,
};

use crate::support::{Fixture, RawClient, message, receiver, sender};

fn with_source(mut attach: Attach, change: impl FnOnce(&mut Source)) -> Attach {
    change(attach.source.as_mut().unwrap());
    attach
}

fn subscriber(topic: &str) -> Attach {
    with_source(receiver(topic), |source| source.capabilities = vec!["topic".into()])
}

fn durable(name: &str, topic: &str) -> Attach {
    with_source(Attach { name: name.to_owned(), ..subscriber(topic) }, |source| {
        source.durable = 2;
        source.expiry_policy = "never".into();
    })
}

fn global(attach: Attach) -> Attach {
    with_source(attach, |source| source.capabilities.extend(["shared".into(), "global".into()]))
}

fn lookup(name: &str) -> Attach {
    Attach { name: name.to_owned(), source: None, ..receiver("") }
}

fn filtered(attach: Attach, code: u64, text: &str) -> Attach {
    with_source(attach, |source| {
        source.filter.push(Value::Symbol(code.to_string().into()), Value::described(code, text))
    })
}

fn selecting(attach: Attach, selector: &str) -> Attach {
    filtered(attach, 0x468C_0000_0004, selector)
}

fn no_local(attach: Attach) -> Attach {
    filtered(attach, 0x468C_0000_0003, "NoLocalFilter{}")
}

/// The text is the body and the property `text`.
async fn send(client: &mut RawClient, address: &str, text: &str) {
    let link = client.attach(sender(address)).await.unwrap();
    let mut message = message(text);
    message.application_properties = Map::new().with("text", text);
    assert_eq!(client.send(link, &message).await, DeliveryState::Accepted);
}

/// Accepts what is there. Returns the bodies, with spaces between them.
async fn take(client: &mut RawClient, link: u16) -> String {
    let mut bodies = Vec::new();
    for received in client.drain(link, 100).await {
        client.settle(&received, DeliveryState::Accepted).await;
        let Body::Data(parts) = received.message.body else { panic!("no data") };
        bodies.push(String::from_utf8(parts.concat()).unwrap());
    }
    bodies.join(" ")
}

/// Detaches without closing.
async fn suspend(client: &mut RawClient, link: u16) {
    client.write(Frame::new(link, Detach::default())).await;
    assert_eq!(client.detached(link).await, None);
}

async fn refusal(client: &mut RawClient, attach: Attach) -> String {
    client.attach(attach).await.unwrap_err().condition.to_string()
}

pub async fn create_temporary(client: &mut RawClient, capability: &'static str) -> (u16, String) {
    let target = Target { dynamic: true, capabilities: vec![capability.into()], ..Target::default() };
    let link = client.begin_attach(Attach { target: Some(AttachTarget::Target(target)), ..sender("") }).await;
    (link, client.attached(link).await.unwrap().target_address().unwrap().to_owned())
}

async fn subscription_count(fixture: &Fixture) -> usize {
    fixture.native.admin().list_standalone_subscriptions(None).await.unwrap().len()
}
