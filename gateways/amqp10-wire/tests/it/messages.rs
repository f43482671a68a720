use bytes::{Bytes, BytesMut};
use phalanx_amqp10_wire::*;

use crate::client::{bind, unhex};

#[test]
fn every_section_and_kind_of_body_comes_back() {
    let map = |number: i32| Map::new().with(Value::symbol("key"), number);
    let bodies = [
        Body::Empty,
        Body::Data(vec!["a".into(), Bytes::new()]),
        Body::Sequence(vec![vec![1.into()], vec![]]),
        Body::Value(Value::Null),
    ];
    for body in bodies {
        let message = Message {
            header: Some(Header { ttl: Some(5), ..Header::default() }),
            delivery_annotations: map(1),
            message_annotations: map(2),
            properties: Some(Properties { creation_time: Some(-1), ..Properties::default() }),
            application_properties: map(3),
            body,
            footer: map(4),
        };
        let (decoded, sections) = Message::decode_keeping_body(&message.to_bytes()).unwrap();
        assert_eq!(decoded, message);
        assert_eq!(Message { body: Body::Encoded(sections), ..decoded }.to_bytes(), message.to_bytes());
    }
}

#[test]
fn a_body_is_not_copied_between_the_input_and_the_message() {
    let payload = Body::Data(vec!["body".into()]).to_bytes();
    let mut input = BytesMut::new();
    Frame { payload, ..Frame::new(0, Transfer::default()) }.encode(&mut input);
    let memory = input.as_ptr_range();
    let frame = Frame::decode(&mut input, 512).unwrap().unwrap();
    bind!([Body::Data(sections)] = [Message::decode(&frame.payload).unwrap().body]);
    assert!(memory.contains(&sections[0].as_ptr()));
}

#[test]
fn fields_that_look_optional_are_written() {
    let message = Message { header: Some(Header::default()), ..Message::default() };
    assert_eq!(message.to_bytes(), unhex("005370 c0 06 05 42 40 40 42 43"));
    let mut close = BytesMut::new();
    Frame::new(0, Close { error: Some(Error::new("c", "")) }).encode(&mut close);
    assert!(close.ends_with(&unhex("00531d c0 07 03 a30163 a100 40")));
}

#[test]
fn a_wrong_message_is_refused_with_its_fault() {
    for (hex, fault) in [
        ("a1 01 61", "expected a section of a message, found no descriptor"),
        ("005310 45", "found amqp:open:list"),
        ("005370 45 005370 45", "the same section twice"),
        ("005375 a000 005377 40", "two kinds"),
        ("005375 a000 005370 45 005375 a000", "between those of the body"),
        ("005370 c0 06 05 40404040 41", "delivery-count: expected uint, found boolean"),
    ] {
        let error = Message::decode(&unhex(hex)).unwrap_err().to_string();
        assert!(error.contains(fault), "{hex}: {error}");
    }
}

#[test]
fn sections_count_against_the_callers_limit() {
    let payload = Body::Data(vec![Bytes::new(); 3]).to_bytes();
    assert!(Message::decode_at_most(&payload, 3).is_ok());
    assert_eq!(Message::decode_at_most(&payload, 2), Err(DecodeError::TooManyElements { count_max: 2 }));
}

#[test]
fn requests_to_a_coordinator_come_back() {
    let discharge = TransactionRequest::Discharge { txn_id: "t".into(), fail: true };
    for request in [TransactionRequest::Declare { global_id: None }, discharge] {
        let message = Message::decode(&request.to_message().to_bytes()).unwrap();
        assert_eq!(TransactionRequest::from_message(&message), Ok(request));
    }
}
