use phalanx_levels::LEVEL;
use phalanx_proto::checksum;
use phalanx_state_machine::reply::Payload;

use super::*;

#[test]
fn deduplication_hash_is_the_first_half_of_sha_256() {
    // SHA-256("abc") as in FIPS 180-2.
    let expected = phalanx_state_machine::ids::Id128 { hi: 0xba78_16bf_8f01_cfea, lo: 0x4141_40de_5dae_2223 };
    assert_eq!(dedup_hash("abc"), Some(expected));
    assert_eq!(dedup_hash(""), None);
}

#[test]
fn refusals_name_the_field_the_limit_and_what_was_given() {
    let message = v1::Message { group: vec![0; 2000].into(), ..v1::Message::default() };
    let refusal = check_messages(&[v1::Message::default(), message]).unwrap_err();
    assert_eq!(refusal.message(), "messages[1].group: bytes: 2000, at most 1024");
    assert!(check_messages(&[]).is_err());
    assert!(check_messages(&vec![v1::Message::default(); SEND_MESSAGES_MAX + 1]).is_err());
    assert!(check_messages(&vec![v1::Message::default(); SEND_MESSAGES_MAX]).is_ok());
}

#[test]
fn batch_over_its_bytes_is_refused_unless_it_is_one_message() {
    let half = v1::Message { body: vec![0; BATCH_BYTES_MAX / 2].into(), ..v1::Message::default() };
    assert!(check_messages(&[half.clone(), half]).is_err());
    let big = v1::Message { body: vec![0; BATCH_BYTES_MAX].into(), ..v1::Message::default() };
    assert!(check_messages(std::slice::from_ref(&big)).is_ok());
    assert!(new_messages(&[big], 1024, LEVEL).is_err());
}

#[test]
fn every_limit_of_a_message_is_enforced() {
    let check = |message: v1::Message| check_messages(&[message]).is_err();
    let headers = |count: usize, bytes: usize| v1::Message {
        headers: (0..count).map(|n| (format!("h{n}"), Bytes::from(vec![0; bytes]))).collect(),
        ..v1::Message::default()
    };
    for (count, bytes, fits) in [(128, 8, true), (129, 0, false), (1, 65_534, true), (1, 65_535, false)] {
        assert_eq!(check_older_limits(0, &headers(count, bytes).encode_to_vec().into()).is_ok(), fits);
    }
    assert!(!check(headers(HEADERS_MAX, 8)));
    assert!(check(headers(HEADERS_MAX + 1, 8)));
    assert!(check(headers(2, HEADERS_BYTES_MAX / 2)));
    let text = |bytes: usize| "x".repeat(bytes);
    assert!(check(v1::Message { deduplication_id: text(257), ..v1::Message::default() }));
    assert!(check(v1::Message { content_type: text(1025), ..v1::Message::default() }));
    assert!(check(v1::Message { correlation_id: text(1025), ..v1::Message::default() }));
    assert!(check(v1::Message { reply_to: text(1025), ..v1::Message::default() }));
    assert!(check(v1::Message { traceparent: text(1025), ..v1::Message::default() }));
    let unnamed = [(String::new(), Bytes::new())];
    assert!(check(v1::Message { headers: unnamed.into(), ..v1::Message::default() }));
    let named = [(text(256), Bytes::new())];
    assert!(check(v1::Message { headers: named.into(), ..v1::Message::default() }));
}

#[test]
fn message_comes_out_as_it_went_in() {
    let message = v1::Message {
        body: Bytes::from_static(b"body"),
        headers: [("a".to_owned(), Bytes::from_static(b"1"))].into(),
        group: Bytes::from_static(b"g"),
        deduplication_id: "d".to_owned(),
        ..v1::Message::default()
    };
    let kept = new_messages(&[message.clone(), message.clone()], 4, LEVEL).unwrap();
    assert_eq!(kept[1].group, message.group);
    assert_eq!(v1::Message::decode(kept[1].payload.clone()).unwrap(), message);
}

#[test]
fn what_a_message_says_of_its_time_and_priority_reaches_the_machine() {
    let terms = |message: v1::Message| new_messages(&[message], 0, LEVEL).unwrap()[0].options.clone();
    assert_eq!(terms(v1::Message::default()), None);
    let timed = v1::Message { delay_ms: Some(0), deliver_at_ms: 7, ttl_ms: 8, ..v1::Message::default() };
    let expected =
        DeliveryOptions { delay_ms: Some(0), deliver_at_ms: 7, ttl_ms: 8, ..DeliveryOptions::default() };
    assert_eq!(terms(timed), Some(Box::new(expected)));
    let ranked = terms(v1::Message { priority: 31, ..v1::Message::default() });
    assert_eq!(ranked, Some(Box::new(DeliveryOptions { priority: 31, ..DeliveryOptions::default() })));
}

#[test]
fn encoded_message_is_kept_byte_for_byte_unless_there_is_more_in_it_than_was_checked() {
    let message = v1::Message { body: Bytes::from_static(b"body"), ..v1::Message::default() };
    let encoded = Bytes::from(message.encode_to_vec());
    let take = |encoded: &Bytes| {
        accept_encoded(vec![encoded.clone()], "default/q", 4, LEVEL).map(|kept| kept[0].payload.clone())
    };
    assert_eq!(take(&encoded).unwrap(), encoded);
    // Field 100, of varint type, is unknown to the schema.
    let more = Bytes::from([&encoded[..], &[0xa0, 0x06, 1]].concat());
    assert_eq!(take(&more).unwrap(), encoded);
    let with = |value: &'static str| {
        v1::Message { headers: [("a".into(), value.into())].into(), ..Default::default() }.encode_to_vec()
    };
    assert_eq!(take(&[with("1"), with("2")].concat().into()).unwrap(), with("2"));
    let mut unary = [more];
    check_encoded(&mut unary, "default/q").unwrap();
    assert_eq!(store_checked(&unary, 4, LEVEL).unwrap()[0].payload, encoded);
    assert!(take(&encoded.slice(..3)).unwrap_err().message().starts_with("messages[0]: "));
    let long = v1::Message { body: vec![0; 5].into(), ..v1::Message::default() };
    let refusal = take(&long.encode_to_vec().into()).unwrap_err();
    assert_eq!(refusal.message(), "messages[0].body: bytes: 5, at most 4");
}

#[test]
fn a_payload_shares_its_frame_only_when_asked_to() {
    let encoded = Bytes::from(v1::Message { body: "body".into(), ..Default::default() }.encode_to_vec());
    for shares_frame in [false, true] {
        let kept =
            accept_each(vec![encoded.clone()], "default/t", shares_frame, LEVEL, |_, _| Ok(())).unwrap();
        assert_eq!(kept[0].payload, encoded);
        assert_eq!(std::ptr::eq(kept[0].payload.as_ptr(), encoded.as_ptr()), shares_frame);
    }
}

#[test]
fn s13_a_message_that_was_changed_or_meant_for_another_queue_is_refused() {
    let body = Bytes::from_static(b"three anvils");
    let sum = Some(checksum::of("shop/orders", &body));
    let whole = v1::Message { body, checksum: sum, sent_to: "shop/orders".into(), ..v1::Message::default() };
    let send = |message: &v1::Message, to: &str| {
        let said = verify_checksums(std::slice::from_ref(message), || to.to_owned());
        let streamed = accept_encoded(vec![message.encode_to_vec().into()], to, 100, LEVEL).map(drop);
        assert_eq!(said.as_ref().map_err(Status::message), streamed.as_ref().map_err(Status::message));
        said.map_err(|error| error.message().to_owned())
    };
    assert_eq!(send(&whole, "shop/orders"), Ok(()));
    assert!(send(&whole, "shop/bills").unwrap_err().contains("came to \"shop/bills\""));
    let changed = v1::Message { body: Bytes::from_static(b"three anvilz"), ..whole };
    assert!(send(&changed, "shop/orders").unwrap_err().contains("changed on its way"));
    assert_eq!(send(&v1::Message { checksum: None, ..changed }, "shop/bills"), Ok(()));
}

#[test]
fn empty_message_is_there_for_clients_that_read_it_as_a_field() {
    let delivery = Delivery {
        token: 1,
        sequence: 1,
        attempt: 1,
        deadline_ms: 1,
        enqueued_ms: 1,
        expires_ms: 0,
        redelivery: None,
        group: Bytes::new(),
        group_state: None,
        header_changes: None,
        payload: Payload::Resident(Bytes::new()),
    };
    let encoded = delivery_to_proto(delivery, Bytes::new(), 1, WallClock::default()).encode_to_vec();
    // Field 7, with 0 bytes.
    assert!(encoded.windows(2).any(|pair| pair == [7 << 3 | 2, 0]), "{encoded:?}");
}

#[test]
fn the_header_lowers_a_priority_only_from_its_feature_level() {
    let headers = [(priority::HEADER.to_owned(), Bytes::from("3 -1"))].into_iter().collect();
    let messages = [v1::Message { priority: 3, headers, ..v1::Message::default() }];
    let encoded = vec![Bytes::from(messages[0].encode_to_vec())];
    let first = Feature::EffectivePriorities.level();
    for (level, expected) in [(first - 1, 3), (first, -1)] {
        for accepted in [
            new_messages(&messages, 0, level),
            store_checked(&encoded, 0, level),
            accept_encoded(encoded.clone(), "default/q", 0, level),
        ] {
            assert_eq!(accepted.unwrap()[0].options.as_ref().unwrap().priority.cast_signed(), expected);
        }
    }
}
