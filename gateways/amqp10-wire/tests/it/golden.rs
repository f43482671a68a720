//! Conversations of real clients with [`Broker`], one frame a line. They are from azure-servicebus 7.15.0,
//! @azure/service-bus 7.9.5 with rhea 3.0.5, and Qpid Proton 0.40.0, which all accepted the server's frames.

use bytes::{Bytes, BytesMut};
use phalanx_amqp10_wire::*;

use crate::broker::Broker;
use crate::client::{bind, frames, unhex};

const CONVERSATIONS: [&str; 4] = ["python-send", "python-receive", "javascript", "proton"];
const BATCH_FORMAT: u32 = 0x8001_3700;

fn recorded(side: &str, name: &str) -> Bytes {
    let path = format!("{}/tests/golden/{side}-{name}.hex", env!("CARGO_MANIFEST_DIR"));
    unhex(&std::fs::read_to_string(path).unwrap())
}

fn events(name: &str) -> Vec<Event> {
    let mut broker = Broker::new();
    broker.respond(&recorded("client", name));
    broker.events
}

fn messages(name: &str, format: u32) -> Vec<Message> {
    let message = |event| match event {
        Event::Transfer { payload, message_format, .. } if message_format == format => {
            Some(Message::decode(&payload).unwrap())
        }
        _ => None,
    };
    events(name).into_iter().filter_map(message).collect()
}

#[test]
fn a_conversation_cut_at_every_byte_gets_the_recorded_responses() {
    for name in CONVERSATIONS {
        let input = recorded("client", name);
        for size in (1..64).chain([input.len()]) {
            let mut broker = Broker::new();
            let output: Vec<u8> = input.chunks(size).flat_map(|chunk| broker.respond(chunk)).collect();
            assert_eq!(output, recorded("server", name), "{name} in parts of {size} bytes");
            assert_eq!(broker.events.last(), Some(&Event::Closed { error: None, by_peer: true }));
        }
    }
}

#[test]
fn every_frame_of_a_client_comes_back() {
    for frame in CONVERSATIONS.iter().flat_map(|name| frames(&recorded("client", name), 512)) {
        let mut bytes = BytesMut::new();
        frame.encode(&mut bytes);
        assert_eq!(frames(&bytes, u32::MAX), [frame]);
    }
}

#[test]
fn a_message_in_several_frames_is_what_the_program_sent() {
    for name in ["python-send", "javascript", "proton"] {
        let body = Body::Data(vec!["x".repeat(600).into()]);
        let message = messages(name, 0).into_iter().find(|message| message.body == body).unwrap();
        let property = |key| message.application_properties.get(key).unwrap();
        assert_eq!(property("count").as_i64(), Some(-3));
        assert_eq!(property("price").as_f64(), Some(1.5));
        assert_eq!(property("paid").as_bool(), Some(true));
        assert_eq!(property("city").as_str(), Some("Zürich"));
        assert_eq!(message.header.unwrap().ttl, Some(60_000));
        assert_eq!(message.properties.unwrap().subject.as_deref(), Some("order"));
    }
}

#[test]
fn a_batch_holds_whole_messages() {
    for name in ["python-send", "javascript"] {
        bind!([Message { body: Body::Data(sections), .. }] = messages(name, BATCH_FORMAT));
        let bodies: Vec<_> = sections.iter().map(|section| Message::decode(section).unwrap().body).collect();
        assert_eq!(bodies, ["a", "b"].map(|text| Body::Data(vec![text.into()])));
    }
}

#[test]
fn outcomes_are_those_that_the_program_gave() {
    use DeliveryState::{Accepted, Modified, Rejected};
    for name in ["python-receive", "javascript", "proton"] {
        let state = |event| if let Event::Disposition { state, .. } = event { state } else { None };
        let mut states: Vec<_> = events(name).into_iter().filter_map(state).collect();
        // Proton holds an acceptance back, in case that it can make a range.
        states.sort_by_key(|state| *state != Accepted);
        bind!([Accepted, Modified { undeliverable_here: true, .. }, Rejected(_)] = states);
    }
}

#[test]
fn protons_transaction_is_read_by_the_names_of_its_descriptors() {
    bind!([declare, _, discharge] = messages("proton", 0));
    assert_eq!(
        TransactionRequest::from_message(declare),
        Ok(TransactionRequest::Declare { global_id: None })
    );
    let commit = TransactionRequest::Discharge { txn_id: "txn".into(), fail: false };
    assert_eq!(TransactionRequest::from_message(discharge), Ok(commit));
}
