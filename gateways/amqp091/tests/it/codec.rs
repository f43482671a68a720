//! The codec against recorded sessions of real clients, and against generated values.

use bytes::{Bytes, BytesMut};
use phalanx_gateway_amqp091::codec::method::ChannelClose;
use phalanx_gateway_amqp091::codec::{self, DecodeError, FieldTable, FieldValue, Frame, Payload, Properties};
use proptest::collection::vec;
use proptest::option::of;
use proptest::prelude::*;

use crate::support::{expect_method, table};

/// Each line has a frame in hexadecimal, and what pika reads in it.
const SESSIONS: [&str; 4] = [
    include_str!("../golden/frames-pika.txt"),
    include_str!("../golden/frames-py-amqp.txt"),
    include_str!("../golden/frames-amqplib.txt"),
    include_str!("../golden/frames-rabbitmq.txt"),
];

#[test]
fn recorded_frames_are_read_as_pika_reads_them_and_written_byte_for_byte() {
    for line in SESSIONS.iter().flat_map(|session| session.lines()) {
        let mut columns = line.split('\t');
        let hex = columns.next().unwrap();
        let recorded: BytesMut =
            (0..hex.len()).step_by(2).map(|at| u8::from_str_radix(&hex[at..at + 2], 16).unwrap()).collect();
        let frame = Frame::decode(&mut recorded.clone(), 4096).unwrap().unwrap();
        let mut written = BytesMut::new();
        frame.encode(&mut written);
        assert_eq!(written, recorded, "{frame:?}");
        let mut read = format!("{frame:?}");
        if let Payload::Header { properties, .. } = frame.payload {
            let decoded = Properties::decode(properties.clone()).unwrap();
            assert_eq!(decoded.to_bytes(), properties);
            read += &format!("{decoded:?}");
        }
        columns.for_each(|field| assert!(read.contains(field), "{read} lacks {field}"));
    }
}

#[test]
fn deep_nesting_and_absurd_lengths_are_errors() {
    let nested = (0..100).fold(table([]), |inner, _| table([("", inner.into())]));
    assert_eq!(FieldTable::decode(nested.to_bytes()), Err(DecodeError::TooDeep));
    assert_eq!(FieldTable::decode(Bytes::from_static(&[255; 8])), Err(DecodeError::Truncated));
    let head = Frame::decode(&mut BytesMut::from(&[3, 0, 1, 255, 255, 255, 255][..]), 4096);
    assert!(matches!(head, Err(DecodeError::FrameTooLarge { .. })));
}

#[test]
fn a_long_error_text_is_cut_at_a_character() {
    let mut bytes = BytesMut::new();
    codec::write_method(
        &mut bytes,
        1,
        &ChannelClose { reply_text: "ü".repeat(200), ..Default::default() }.into(),
    );
    let Payload::Method(method) = Frame::decode(&mut bytes, 4096).unwrap().unwrap().payload else {
        panic!("no method")
    };
    assert_eq!(expect_method!(ChannelClose, method).reply_text, "ü".repeat(127));
}

fn bytes(length_max: usize) -> impl Strategy<Value = Bytes> {
    vec(any::<u8>(), 0..=length_max).prop_map(Bytes::from)
}

fn table_of(value: impl Strategy<Value = FieldValue>) -> impl Strategy<Value = FieldTable> {
    vec(("[a-cü]{0,3}|traceparent|amqp-exchange", value), 0..5).prop_map(FieldTable)
}

fn value() -> impl Strategy<Value = FieldValue> {
    let scalar = prop_oneof![
        any::<bool>().prop_map(FieldValue::Boolean),
        any::<i8>().prop_map(FieldValue::I8),
        any::<u8>().prop_map(FieldValue::U8),
        any::<i16>().prop_map(FieldValue::I16),
        any::<u16>().prop_map(FieldValue::U16),
        any::<i32>().prop_map(FieldValue::I32),
        any::<u32>().prop_map(FieldValue::U32),
        any::<i64>().prop_map(FieldValue::I64),
        any::<i64>().prop_map(FieldValue::LongLong),
        any::<f32>().prop_map(FieldValue::F32),
        any::<f64>().prop_map(FieldValue::F64),
        any::<(u8, i32)>().prop_map(|(scale, unscaled)| FieldValue::Decimal { scale, unscaled }),
        any::<u64>().prop_map(FieldValue::Timestamp),
        bytes(300).prop_map(FieldValue::LongString),
        bytes(9).prop_map(FieldValue::ByteArray),
        Just(FieldValue::Void),
    ];
    scalar.prop_recursive(3, 20, 4, |inner| {
        prop_oneof![
            vec(inner.clone(), 0..4).prop_map(FieldValue::Array),
            table_of(inner).prop_map(FieldValue::Table)
        ]
    })
}

fn properties() -> impl Strategy<Value = Properties> {
    (of(table_of(value())), of(bytes(1)), of(bytes(255)), of(1..=2_u8), of(any::<u8>())).prop_map(
        |(headers, content_type, correlation_id, delivery_mode, priority)| Properties {
            content_type,
            headers,
            delivery_mode,
            priority,
            correlation_id,
            ..Properties::default()
        },
    )
}

proptest! {
    #[test]
    fn a_message_survives_frames_and_storage_however_its_bytes_arrive(
        sent in properties(),
        body in bytes(9_000),
        read_bytes in 1..5_000_usize,
    ) {
        let mut written = BytesMut::new();
        codec::write_content(&mut written, 7, &sent, &body, 4096);
        #[cfg(debug_assertions)]
        prop_assert!(phalanx_gateway_amqp091::fuzzing::frames(&written));
        let (mut input, mut header, mut received) = (BytesMut::new(), None, Vec::new());
        for read in written.chunks(read_bytes) {
            input.extend_from_slice(read);
            while let Some(frame) = Frame::decode(&mut input, usize::MAX)? {
                match frame.payload {
                    Payload::Header { properties, .. } => header = Some(Properties::decode(properties)?),
                    Payload::Body(part) if part.len() <= 4096 - 8 => received.extend_from_slice(&part),
                    other => panic!("{other:?}"),
                }
            }
        }
        prop_assert_eq!((header, received), (Some(sent), body.to_vec()));
    }
}
