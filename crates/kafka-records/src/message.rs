//! Converts between Kafka records and Phalanx messages: the value is the body, the key is the ordering key,
//! and headers stay headers.
//!
//! Anything that a message cannot represent goes into the header `~kafka`, which most messages do not need.
//! Its value is a storage format: a byte of flags, followed by the parts that the flags announce, encoded as
//! in a record. Readers ignore any trailing bytes.

use std::collections::BTreeMap;
use std::mem::{replace, take};

use bytes::Bytes;
use phalanx_client::headers::kafka::EXTRAS;
use phalanx_client::headers::{add_unescaped, is_of_dead_letter, is_private, sqs, stored_name, user_headers};
use phalanx_client::limits::{self, GROUP_BYTES_MAX as KEY_BYTES_MAX, HEADER_NAME_BYTES_MAX};
use phalanx_client::{AppendMessage, FetchPage, FetchedMessage, LogMarker, Message, unix_ms};
use ring::digest::{SHA256, digest};

use crate::batch::{BatchBuilder, CONTENT_TYPE, ProducerStamp, RecordBatch};
use crate::record::{Record, RecordView, read_bytes, read_headers, read_varint, write_bytes, write_varint};

const VALUE_IS_NULL: u8 = 1;
/// The value is empty. A compacted topic treats an empty body as a tombstone, so there the body is
/// [`PLACEHOLDER`].
const VALUE_IS_EMPTY: u8 = 2;
/// The timestamp follows, because it is negative.
const HAS_TIME: u8 = 4;
/// The key follows, because it is empty or too long for an ordering key. The ordering key is its SHA-256.
const HAS_KEY: u8 = 8;
/// All headers follow, because their order, duplicates, nulls or names would otherwise be lost.
const HAS_HEADERS: u8 = 16;
/// The timestamp type is `LogAppendTime`.
const IS_APPEND_TIME: u8 = 32;

const PLACEHOLDER: &[u8] = b"\0";

/// Private headers that only describe a message. Bridges from SNS and SQS use these names for their own.
const BRIDGED_HEADERS: [&str; 6] =
    [sqs::TOPIC_MESSAGE_ID, sqs::SUBJECT, sqs::TOPIC, sqs::DEDUPLICATION_ID, sqs::TENANT, sqs::TRACE];

// The limits of a message, minus room for `~kafka`.
const HEADERS_MAX: usize = limits::HEADERS_MAX - 1;
const HEADERS_BYTES_MAX: usize = limits::HEADERS_BYTES_MAX - 32;

pub(crate) fn fits_message(view: &RecordView<'_>) -> bool {
    let key_bytes = view.key.map_or(0, <[u8]>::len);
    view.headers.len() + if key_bytes > KEY_BYTES_MAX { key_bytes } else { 0 } <= HEADERS_BYTES_MAX
}

/// Converts a record to the message that stores it in a topic. `is_compacted` says whether the topic is
/// compacted.
#[must_use]
pub fn to_message(record: &Record, is_compacted: bool) -> AppendMessage {
    let mut message = Message::new(record.value.clone().unwrap_or_default());
    let mut extras = vec![0];
    let mut keeps_key = false;
    if record.value.is_none() {
        extras[0] |= VALUE_IS_NULL;
    } else if is_compacted && message.body.is_empty() {
        extras[0] |= VALUE_IS_EMPTY;
        message.body = Bytes::from_static(PLACEHOLDER);
    } else if message.body.is_empty() && record.key.is_some() {
        // Compaction may begin before the message arrives, or later.
        extras[0] |= VALUE_IS_EMPTY;
        keeps_key = true;
    }
    if record.time_ms < 0 {
        extras[0] |= HAS_TIME;
        write_varint(record.time_ms, &mut extras);
    }
    match &record.key {
        Some(key) if key.is_empty() || key.len() > KEY_BYTES_MAX => {
            extras[0] |= HAS_KEY;
            write_bytes(Some(key), &mut extras);
            message.group = Bytes::copy_from_slice(digest(&SHA256, key).as_ref());
        }
        key => message.group = key.clone().unwrap_or_default(),
    }
    message.headers = readable_headers(record);
    let kept = message.headers.iter().map(|(name, value)| (name.as_bytes(), Some(value)));
    if !kept.eq(record.headers.iter().map(|(name, value)| (&name[..], value.as_ref()))) {
        extras[0] |= HAS_HEADERS;
        record.write_headers(&mut extras);
        let mut room = HEADERS_BYTES_MAX.saturating_sub(extras.len());
        message.headers.retain(|name, value| {
            let left = room.checked_sub(name.len() + value.len());
            room = left.unwrap_or(room);
            left.is_some()
        });
        add_unescaped(&mut message, HEADERS_MAX, HEADERS_BYTES_MAX.saturating_sub(extras.len()));
    }
    if extras[0] != 0 {
        message.headers.insert(EXTRAS.to_owned(), extras.into());
    }
    let mut appended = AppendMessage::new(message, 1, u64::try_from(record.time_ms).ok());
    appended.keeps_key = keeps_key;
    appended
}

/// Converts a record of any size to a message, like [`to_message`].
///
/// A record whose headers, key or value are too large for a message is stored as a whole batch of one record,
/// with the same ordering key.
#[must_use]
pub fn to_fitting_message(
    record: &Record,
    is_compacted: bool,
    has_append_time: bool,
    body_bytes_max: usize,
) -> AppendMessage {
    let mut appended = to_message(record, is_compacted);
    let message = &mut appended.message;
    if has_append_time {
        mark_append_time(message);
    }
    let headers_bytes: usize = message.headers.iter().map(|(name, value)| name.len() + value.len()).sum();
    if headers_bytes <= limits::HEADERS_BYTES_MAX && message.body.len() <= body_bytes_max {
        return appended;
    }
    let mut builder = BatchBuilder::new(0);
    builder.append_time_ms = has_append_time.then_some(record.time_ms);
    builder.push(0, record);
    builder.compress_beyond(body_bytes_max);
    let mut body = Vec::new();
    builder.finish(None, &mut body);
    *message = Message::new(body).content_type(CONTENT_TYPE).group(take(&mut message.group));
    appended.deletes_key = record.value.is_none();
    appended
}

/// Marks a message from [`to_message`] as having a broker's timestamp. See [`RecordBatch::has_append_time`].
pub fn mark_append_time(message: &mut Message) {
    add_flag(message, IS_APPEND_TIME);
}

/// Flags an empty value that version 0.1 stored without a flag, so that it is not read as a tombstone once
/// its topic is compacted.
pub fn mark_empty_value(fetched: &mut FetchedMessage) {
    let flags = flags_of(&fetched.message);
    let was_produced = fetched.time_ms.is_some() || flags & HAS_TIME != 0;
    if was_produced && fetched.message.body.is_empty() && flags & VALUE_IS_NULL == 0 {
        add_flag(&mut fetched.message, VALUE_IS_EMPTY);
    }
}

/// Returns `true` if a message from [`to_message`] has an empty body although its record is not a tombstone.
#[must_use]
pub fn has_empty_value(message: &Message) -> bool {
    message.body.is_empty() && flags_of(message) & VALUE_IS_EMPTY != 0
}

fn add_flag(message: &mut Message, flag: u8) {
    let flags = flags_of(message) | flag;
    let extras = message.headers.entry(EXTRAS.to_owned()).or_default();
    *extras = [&[flags], extras.get(1..).unwrap_or_default()].concat().into();
}

fn flags_of(message: &Message) -> u8 {
    message.headers.get(EXTRAS).and_then(|extras| extras.first().copied()).unwrap_or(0)
}

fn readable_headers(record: &Record) -> BTreeMap<String, Bytes> {
    let readable = record.headers.iter().filter_map(|(name, value)| {
        let name = stored_name(str::from_utf8(name).ok()?);
        (1..=HEADER_NAME_BYTES_MAX).contains(&name.len()).then_some((name.into_owned(), value.clone()?))
    });
    readable.take(HEADERS_MAX).collect()
}

/// Converts a message to a record. `time_ms` is the timestamp with which the message was appended, or `None`
/// if it came from an ordinary send.
fn to_record(mut message: Message, time_ms: Option<u64>, published_ms: u64, is_compacted: bool) -> Record {
    let flags = flags_of(&message);
    let extras = message.headers.remove(EXTRAS);
    let was_produced = time_ms.is_some() || flags & HAS_TIME != 0;
    let mut record = Record {
        time_ms: time_ms.unwrap_or(published_ms) as i64,
        key: Some(take(&mut message.group)).filter(|key| !key.is_empty()),
        value: Some(take(&mut message.body)).filter(|body| !(is_compacted && body.is_empty())),
        headers: Vec::new(),
    };
    if was_produced {
        // All headers are the producer's, including reserved names that an older version did not escape.
        let headers = take(&mut message.headers).into_iter();
        record.headers = headers.map(|(name, value)| (name.into(), Some(value))).collect();
    }
    // The API stores any value in this header, so malformed parts are ignored.
    extras.and_then(|extras| apply_extras(&extras, &mut record));
    add_sent_headers(&message, &mut record);
    add_bridged_headers(&message, is_compacted, &mut record);
    record
}

/// Restores the headers that a bridge from SNS or SQS has set. An append without a timestamp looks like a
/// send, so the headers themselves must show who wrote them: SNS names its topic in each message, and neither
/// SNS nor SQS sends to a compacted topic.
fn add_bridged_headers(message: &Message, is_compacted: bool, record: &mut Record) {
    let is_of_sns = message.headers.contains_key(sqs::TOPIC);
    for name in BRIDGED_HEADERS {
        if let Some(value) = message.headers.get(name)
            && (is_compacted || (name.starts_with("sns-") && !is_of_sns))
            && record.headers.iter().all(|(known, _)| known[..] != *name.as_bytes())
        {
            let index = record.headers.iter().take_while(|(known, _)| known[..] < *name.as_bytes()).count();
            record.headers.insert(index, (Bytes::from(name), Some(value.clone())));
        }
    }
}

/// Adds the headers of a message that another protocol sent, or that a record got on its way through queues.
fn add_sent_headers(message: &Message, record: &mut Record) {
    // Kafka has no other place to say why a message is a dead letter. So only nodes may use these names.
    let of_users = user_headers(message)
        .map(|(name, value)| (if is_of_dead_letter(name) { stored_name(name) } else { name.into() }, value));
    let of_nodes = message.headers.iter().filter(|(name, _)| is_private(name) && is_of_dead_letter(name));
    for (name, value) in of_users.chain(of_nodes.map(|(name, value)| (name.into(), value))) {
        let is_same = |header: &(Bytes, Option<Bytes>)| {
            header.1.as_ref() == Some(value)
                && str::from_utf8(&header.0).is_ok_and(|known| known == name || stored_name(known) == name)
        };
        if !record.headers.iter().any(is_same) {
            record.headers.push((name.into_owned().into(), Some(value.clone())));
        }
    }
}

fn apply_extras(extras: &Bytes, record: &mut Record) -> Option<()> {
    let (flags, mut rest) = extras.split_first()?;
    let share = |bytes| extras.slice_ref(bytes);
    // A program may have copied the headers to a message with a body of its own.
    if flags & (VALUE_IS_NULL | VALUE_IS_EMPTY) != 0
        && matches!(record.value.as_deref(), None | Some(b"" | PLACEHOLDER))
    {
        record.value = (flags & VALUE_IS_EMPTY != 0).then(Bytes::new);
    }
    if flags & HAS_TIME != 0 {
        record.time_ms = read_varint(&mut rest)?;
    }
    if flags & HAS_KEY != 0 {
        record.key = read_bytes(&mut rest)?.map(share);
    }
    if flags & HAS_HEADERS != 0 {
        let mut headers = Vec::new();
        read_headers(&mut rest, |name, value| headers.push((share(name), value.map(share))))?;
        record.headers = headers;
    }
    Some(())
}

/// Returns the record batch in a message's body, or `None` if the body is not a whole batch.
#[must_use]
pub fn whole_batch(fetched: &FetchedMessage) -> Option<RecordBatch> {
    let mut body = (fetched.message.content_type == CONTENT_TYPE).then(|| fetched.message.body.clone())?;
    // Any send can name this content type, but only an append can count for more than one record.
    let batch =
        if fetched.records > 1 { RecordBatch::split_from(&mut body) } else { RecordBatch::accept(body) };
    batch.ok().filter(|batch| batch.count() == fetched.records)
}

/// Encodes a page that was fetched from `offset` as record batches, and appends them to `output`.
pub fn append_page(page: FetchPage, offset: u64, is_compacted: bool, output: &mut Vec<u8>) {
    append_page_shared(page, offset, is_compacted, usize::MAX, output);
}

/// Encodes a page like [`append_page`], but does not copy stored batches of about `shared_bytes_min` bytes or
/// more.
///
/// Returns the omitted bytes of those batches, each with the position in `output` at which they belong.
pub fn append_page_shared(
    page: FetchPage,
    offset: u64,
    is_compacted: bool,
    shared_bytes_min: usize,
    output: &mut Vec<u8>,
) -> Vec<(usize, Bytes)> {
    let mut shared = Vec::new();
    if page.messages.is_empty() && page.next_offset > offset {
        // Compaction has removed all records here, or a restore has skipped the offsets. An empty batch moves
        // the consumer past the gap. It may begin later than asked, since it cannot span more than an `i32`.
        let mut empty = BatchBuilder::new(offset.max(page.next_offset.saturating_sub(i32::MAX as u64)));
        empty.skip_to(page.next_offset - 1);
        empty.finish(None, output);
        return shared;
    }
    let mut open: Option<(BatchBuilder, Option<ProducerStamp>)> = None;
    let mut last_transaction = None;
    for fetched in page.messages {
        let whole = whole_batch(&fetched);
        // A batch has one append time for all its records.
        let is_append_time = flags_of(&fetched.message) & IS_APPEND_TIME != 0;
        let append_time_ms = fetched.time_ms.filter(|_| is_append_time).map(|time_ms| time_ms as i64);
        // Consumers filter out aborted records by the producer id of their batch.
        let stamp = fetched.transaction.map(|transaction| ProducerStamp {
            id: transaction.producer_id as i64 & i64::MAX,
            epoch: transaction.producer_epoch as i16,
            sequence: -1,
            is_transactional: true,
        });
        let marker = fetched.transaction.and_then(|transaction| transaction.marker);
        // Compaction may have removed the marker between a committed and an aborted transaction.
        let is_same_transaction = replace(&mut last_transaction, fetched.transaction) == fetched.transaction;
        let ends = |(builder, _): &mut (BatchBuilder, _)| {
            whole.is_some()
                || !is_same_transaction
                || !builder.reaches(fetched.offset)
                || builder.append_time_ms != append_time_ms
        };
        if let Some((builder, stamp)) = open.take_if(ends) {
            builder.finish(stamp, output);
        }
        let published_ms = unix_ms(fetched.published);
        if let Some(marker) = marker {
            let time_ms = fetched.time_ms.unwrap_or(published_ms) as i64;
            BatchBuilder::marker(fetched.offset, time_ms, marker == LogMarker::Commit).finish(stamp, output);
        } else if let Some(batch) = whole {
            let batch = if let Some(stamp) = stamp { batch.in_transaction(stamp) } else { batch };
            let rest = batch.write_start(fetched.offset, output);
            if rest.len() < shared_bytes_min {
                output.extend_from_slice(&rest);
            } else {
                shared.push((output.len(), rest));
            }
        } else {
            let record = to_record(fetched.message, fetched.time_ms, published_ms, is_compacted);
            let (builder, _) = open.get_or_insert_with(|| (BatchBuilder::new(fetched.offset), stamp));
            builder.append_time_ms = append_time_ms;
            builder.push(fetched.offset, &record);
        }
    }
    if let Some((builder, stamp)) = open {
        builder.finish(stamp, output);
    }
    shared
}

#[cfg(test)]
mod tests {
    use proptest::collection::vec;
    use proptest::option;
    use proptest::prelude::*;

    use super::*;

    fn bytes() -> impl Strategy<Value = Bytes> {
        let long = Just(vec![7; KEY_BYTES_MAX + 1]);
        let short = vec(b'a'..b'c', 0..2);
        let binary = vec(any::<u8>(), 0..9);
        let reserved =
            proptest::sample::select(&[EXTRAS, "sqs-sender", "sqs-attribute-sns-a"][..]).prop_map(Vec::from);
        prop_oneof![4 => short, 1 => binary, 1 => long, 2 => reserved].prop_map(Bytes::from)
    }

    proptest! {
        #[test]
        fn a_record_is_the_same_after_it_was_a_message(
            (time_ms, is_compacted) in any::<(i64, bool)>(),
            (key, value) in (option::of(bytes()), option::of(bytes())),
            headers in vec((bytes(), option::of(bytes())), 0..4),
        ) {
            let record = Record { time_ms, key, value, headers };
            let stored = to_message(&record, is_compacted);
            prop_assert_eq!(to_record(stored.message, stored.time_ms, 1, is_compacted), record);
        }
    }

    #[test]
    fn a_record_that_was_stored_before_names_were_escaped_keeps_its_headers() {
        let message = Message::new("v").header("sqs-attribute-sns-a", "1").header("sqs-sender", "2");
        let record = to_record(message, Some(5), 9, false);
        let names: Vec<Bytes> = record.headers.into_iter().map(|(name, _)| name).collect();
        assert_eq!(names, ["sqs-attribute-sns-a", "sqs-sender"]);
    }

    #[test]
    fn the_headers_of_a_bridge_come_back_also_without_a_time_but_those_of_sns_stay_hidden() {
        let bridged = ["origin", "sns-message-id", "zone"];
        let with_topic = ["origin", "sns-message-id", "sns-topic", "sqs-trace"];
        for (stored, is_compacted, shown_count) in [
            (&bridged[..], false, 3),
            (&bridged[..], true, 3),
            (&with_topic[..], true, 4),
            (&with_topic[..], false, 1),
        ] {
            let message = stored.iter().fold(Message::new("v"), |all, name| all.header(*name, "1"));
            for (time_ms, count) in [(None, shown_count), (Some(5), stored.len())] {
                let record = to_record(message.clone(), time_ms, 9, is_compacted);
                let names: Vec<Bytes> = record.headers.into_iter().map(|(name, _)| name).collect();
                assert_eq!(names, &stored[..count]);
            }
        }
    }

    #[test]
    fn a_reserved_name_is_stored_in_the_forms_of_both_releases_and_fetched_once() {
        let record =
            Record { headers: vec![("sns-origin".into(), Some("shop".into()))], ..Record::default() };
        let message = to_message(&record, false).message;
        let names: Vec<&String> = message.headers.keys().collect();
        assert_eq!(names, ["sns-origin", "sqs-attribute-sns-origin", EXTRAS]);
        for time_ms in [Some(5), None] {
            assert_eq!(to_record(message.clone(), time_ms, 9, false).headers, record.headers);
        }
    }

    #[test]
    fn copied_headers_of_an_empty_or_null_value_do_not_hide_another_body() {
        for value in [None, Some(Bytes::new())] {
            let record = Record { key: Some("k".into()), value, ..Record::default() };
            let copy = Message { body: "new".into(), ..to_message(&record, false).message };
            assert_eq!(to_record(copy, None, 1, false).value, Some("new".into()));
        }
    }

    #[test]
    fn a_large_header_does_not_keep_small_ones_from_other_programs() {
        let headers = vec![("z".into(), Some("1".into())), ("a".into(), Some(vec![0; 40_000].into()))];
        let message = to_message(&Record { headers, ..Record::default() }, false).message;
        assert_eq!(message.headers.keys().collect::<Vec<_>>(), ["z", EXTRAS]);
    }

    #[test]
    fn the_stored_form_of_a_record_stays_the_same() {
        let header = |name: &'static str, value: Option<&'static str>| (name.into(), value.map(Bytes::from));
        let plain = Record {
            time_ms: 5,
            key: Some("k".into()),
            value: Some("v".into()),
            headers: vec![header("a", Some("1"))],
        };
        assert_eq!(to_message(&plain, false).message, Message::new("v").group("k").header("a", "1"));
        let odd = Record { time_ms: -1, key: Some("".into()), value: None, headers: vec![header("a", None)] };
        assert_eq!(to_message(&odd, false).message.headers[EXTRAS], b"\x1d\x01\x00\x02\x02a\x01"[..]);
        let mut marked = to_message(&odd, false).message;
        mark_append_time(&mut marked);
        assert_eq!(marked.headers[EXTRAS], b"\x3d\x01\x00\x02\x02a\x01"[..]);
    }
}
