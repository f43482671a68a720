use std::collections::HashMap;

use super::*;

/// A message with every field set. It names them all, so that a new field is noticed here.
fn full_message() -> v1::Message {
    let headers = [("a", "1"), ("b", ""), ("größe", "3")];
    v1::Message {
        body: vec![7; 130].into(),
        headers: headers.map(|(name, value)| (name.into(), value.into())).into(),
        content_type: "text/plain".into(),
        group: "g".into(),
        deduplication_id: "d".into(),
        correlation_id: "c".into(),
        reply_to: "r".into(),
        traceparent: "t".into(),
        routing_key: "k".into(),
        delay_ms: Some(0),
        deliver_at_ms: u64::MAX,
        ttl_ms: 300,
        priority: u32::MAX,
        checksum: Some(0),
        sent_to: "n/q".into(),
    }
}

/// Returns whether there is a view.
fn compare_with_prost(encoded: &[u8]) -> bool {
    let Some(view) = MessageView::parse(encoded) else { return false };
    let message = v1::Message::decode(encoded).unwrap();
    assert_eq!(view.fields, MessageFields::from(&message));
    let owned =
        |(name, value): (&[u8], &[u8])| (String::from_utf8(name.into()).unwrap(), value.to_vec().into());
    assert_eq!(view.headers().map(owned).collect::<HashMap<_, _>>(), message.headers);
    assert_eq!(view.has_distinct_headers(usize::MAX), view.headers().count() == message.headers.len());
    true
}

#[test]
fn messages_are_written_and_read_as_by_prost() {
    for message in [v1::Message::default(), full_message()] {
        let headers = || message.headers.iter().map(|(name, value)| (name.as_str(), &value[..]));
        let fields = MessageFields::from(&message);
        let mut encoded = Vec::new();
        fields.encode(headers(), &mut encoded);
        assert_eq!(encoded, message.encode_to_vec());
        assert_eq!(fields.encoded_len(headers()), encoded.len());
        assert!(compare_with_prost(&encoded));
    }
}

#[test]
fn no_change_of_a_byte_makes_a_view_differ_from_prost() {
    let encoded = full_message().encode_to_vec();
    for position in 0..encoded.len() {
        let (before, after) = encoded.split_at(position);
        compare_with_prost(before);
        compare_with_prost(&[after, before].concat());
        for byte in 0..=u8::MAX {
            compare_with_prost(&[before, &[byte], after].concat());
            compare_with_prost(&[before, &[byte], &after[1..]].concat());
        }
    }
}

#[test]
fn both_forms_of_a_send_have_the_same_bytes() {
    let request = v1::SendRequest {
        namespace: "n".into(),
        queue: "q".into(),
        messages: vec![full_message(), v1::Message::default()],
        request_id: "id".into(),
        mandatory: true,
        queue_uid: Some(7),
    };
    let twin = EncodedSendRequest::from(request.clone());
    assert_eq!(twin.encode_to_vec(), request.encode_to_vec());
    assert_eq!(v1::SendRequest::try_from(twin).unwrap(), request);
}
