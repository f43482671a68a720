use phalanx_amqp10_wire::*;

use crate::client::{Client, attach, bind, credit, delivery};

fn close(handle: u32) -> Detach {
    Detach { handle, closed: true, error: None }
}

#[test]
fn what_follows_an_attach_waits_for_its_response() {
    let mut client = Client::new();
    let (incoming, incoming_answer) = client.request(attach(0, Role::Sender));
    let (outgoing, outgoing_answer) = client.request(attach(7, Role::Receiver));
    assert_eq!(client.transfer(delivery(0), b"early"), []);
    assert_eq!(client.say(Flow { echo: true, ..credit(7, 5) }), []);
    client.server.add_credit(incoming, 10);
    assert_eq!(client.read(), []);

    client.server.accept(outgoing, outgoing_answer);
    bind!([Event::Flow { credit: 5, .. }] = client.events());
    bind!([Performative::Attach(answer), Performative::Flow(_)] = client.read());
    assert_eq!((answer.source_address(), answer.initial_delivery_count), (Some("from"), Some(0)));

    client.server.accept(incoming, incoming_answer);
    bind!([Event::Transfer { payload, .. }] = client.events());
    bind!([Performative::Attach(_), Performative::Flow(flow)] = client.read());
    assert_eq!((flow.delivery_count, flow.link_credit), (Some(1), Some(9)));
    assert_eq!((&payload[..], client.server.buffered_bytes()), (&b"early"[..], 0));
}

#[test]
fn a_refused_link_has_no_termini_and_its_frames_are_ignored() {
    let mut client = Client::new();
    let (link, _) = client.request(attach(0, Role::Sender));
    let error = Error::new(condition::NOT_FOUND, "no such queue");
    client.server.refuse(link, error.clone());
    bind!([Performative::Attach(answer), Performative::Detach(detach)] = client.read());
    assert_eq!((answer.name.as_str(), &answer.source, &answer.target), ("link", &None, &None));
    assert_eq!(*detach, Detach { error: Some(error), ..close(0) });
    assert_eq!(client.transfer(delivery(0), b"late"), []);
    assert_eq!(client.say(close(0)), []);
    assert_eq!(client.read(), []);
}

#[test]
fn a_late_call_does_not_reach_the_next_link_with_that_handle() {
    let mut client = Client::new();
    let (old, answer) = client.request(attach(0, Role::Receiver));
    client.say(close(0));
    assert!(!client.server.accept(old, answer));
    client.server.answer_detach(old);
    bind!([Performative::Attach(_), Performative::Detach(_)] = client.read());
    client.link(0, Role::Receiver);
    client.say(credit(0, 1));
    assert_eq!(client.server.send(old, "t".into(), true, "m".into()), Err(SendError::Detached));
    client.server.detach(old, None);
    assert_eq!(client.read(), []);
}

#[test]
fn responses_to_a_detach_and_an_end_wait_for_the_user() {
    let mut client = Client::new();
    let detached = client.link(0, Role::Sender);
    let ended = client.link(1, Role::Receiver);
    bind!([Event::Transfer { delivery, .. }] = client.transfer(delivery(0), b"m"));
    bind!([Event::Detached { closed: false, .. }] = client.say(Detach::default()));
    assert_eq!(client.say(End::default()), [Event::Detached { link: ended, closed: false, error: None }]);
    assert_eq!(client.say(close(1)), []);
    // The client's channel is free again, and the server's is not.
    client.say(Begin::default());
    bind!([Frame { channel: 1, .. }] = client.frames());

    client.server.settle(*delivery, DeliveryState::Accepted);
    client.server.answer_detach(detached);
    bind!([Performative::Disposition(_), Performative::Detach(Detach { closed: false, .. })] = client.read());
    client.server.answer_detach(ended);
    assert_eq!(client.frames(), [Frame::new(0, End::default())]);
}

#[test]
fn a_link_beyond_the_limit_is_refused_until_another_has_gone() {
    let mut client = Client::with(Settings { link_count_max: 1000, ..Settings::default() });
    let links: Vec<_> = (0..1000).map(|handle| client.link(handle, Role::Sender)).collect();
    assert_eq!(client.say(attach(1000, Role::Sender)), []);
    bind!([_, Performative::Detach(Detach { error: Some(error), .. })] = client.read());
    assert_eq!(error.condition, condition::RESOURCE_LIMIT_EXCEEDED);
    client.server.detach(links[0], None);
    client.link(1001, Role::Sender);
}

#[test]
fn no_frame_is_larger_than_the_client_allows() {
    let mut client = Client::new();
    let link = client.link(0, Role::Sender);
    client.server.detach(link, Some(Error::new(condition::NOT_ALLOWED, "€".repeat(1000))));
    bind!([Performative::Detach(Detach { error: Some(error), .. })] = client.read());
    assert!(error.description.starts_with('€'));

    let (link, answer) = client.request(Attach { name: "n".repeat(600), ..attach(1, Role::Sender) });
    client.server.accept(link, answer);
    client.assert_closed_with(condition::FRAME_SIZE_TOO_SMALL);
}
