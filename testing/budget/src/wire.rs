//! Operations that encode and decode, on the wire and in the log.

use std::collections::VecDeque;
use std::hint::black_box;

use bytes::{Bytes, BytesMut};
use phalanx_proto::v1;
use phalanx_state_machine::command::Batch;
use prost::Message as _;

use crate::machine::send_of;
use crate::{BODY_BYTES, ROUND_MESSAGES, ROUNDS_MAX, Round};

fn message() -> v1::Message {
    v1::Message { body: Bytes::from(vec![7; BODY_BYTES]), ..v1::Message::default() }
}

fn batch() -> Batch {
    let commands = (0..ROUND_MESSAGES as u64).map(|producer| send_of(1, producer, 0).into()).collect();
    Batch::new(1, commands)
}

/// Decodes like the server: first the frame, then each message, to check it.
pub(crate) fn decode_send() -> Round {
    let messages = vec![Bytes::from(message().encode_to_vec()); ROUND_MESSAGES];
    let batch = v1::ProducerBatch { number: 1, messages, ..v1::ProducerBatch::default() };
    let request = v1::SendStreamRequest { open: None, batches: vec![batch] };
    let frame = Bytes::from(request.encode_to_vec());
    Box::new(move || {
        let request = v1::SendStreamRequest::decode(frame.clone()).expect("it was just encoded");
        for encoded in request.batches.into_iter().flat_map(|batch| batch.messages) {
            black_box(v1::Message::decode(encoded).expect("it was just encoded"));
        }
    })
}

pub(crate) fn encode_entry() -> Round {
    let mut batches: VecDeque<Batch> = (0..ROUNDS_MAX).map(|_| batch()).collect();
    Box::new(move || {
        let batch = batches.pop_front().expect("no more rounds than were prepared");
        let mut bytes = BytesMut::with_capacity(batch.encoded_len());
        batch.encode(&mut bytes).expect("the buffer has room for the encoded length");
        black_box(bytes.freeze());
    })
}

pub(crate) fn decode_entry() -> Round {
    let body = Bytes::from(batch().encode_to_vec());
    Box::new(move || {
        black_box(Batch::decode(body.clone()).expect("it was just encoded"));
    })
}

pub(crate) fn encode_delivery() -> Round {
    let delivery = |token| v1::Delivery {
        token,
        sequence: token,
        attempt: 1,
        deadline_ms: 1_700_000_000_000,
        enqueued_ms: 1_700_000_000_000,
        lease_left_ms: 30_000,
        message: Some(message().encode_to_vec().into()),
        ..v1::Delivery::default()
    };
    let frame = v1::ConsumeResponse {
        deliveries: (1_000_000..).take(ROUND_MESSAGES).map(delivery).collect(),
        ..v1::ConsumeResponse::default()
    };
    Box::new(move || {
        let mut bytes = BytesMut::with_capacity(frame.encoded_len());
        frame.encode(&mut bytes).expect("the buffer has room for the encoded length");
        black_box(bytes.freeze());
    })
}
