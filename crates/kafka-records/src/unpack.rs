//! Opens a message that is a whole batch, for readers that are no clients of Kafka.

use phalanx_client::Message;

use crate::batch::{CONTENT_TYPE, RecordBatch, claimed_count};
use crate::message::to_message;
use crate::record::Record;

/// How many records a message says that it holds. `None`: it is no batch. The beginning of the body is
/// enough.
#[must_use]
pub fn packed_count(message: &Message) -> Option<u32> {
    claimed_count(&message.body).filter(|_| message.content_type == CONTENT_TYPE)
}

/// The records of a message that is a whole batch, each as the message that a subscription would have got.
/// `None`: it is another message, or its body is cut off or damaged.
#[must_use]
pub fn unpack(message: &Message) -> Option<impl Iterator<Item = Message> + use<>> {
    let records = unpack_records(message)?;
    Some(records.map(|(_, record)| to_message(&Record { time_ms: 0, ..record }, false).message))
}

/// As [`unpack`], but the records as they were produced, each with its offset less that of the batch.
#[must_use]
pub fn unpack_records(message: &Message) -> Option<impl Iterator<Item = (u64, Record)> + Send + use<>> {
    packed_count(message)?;
    let batch = RecordBatch::accept(message.body.clone()).ok()?;
    Some(batch.iter_records().ok()?.map(|(delta, record)| (delta.max(0) as u64, record)))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::BatchBuilder;

    fn packed() -> Message {
        let (mut builder, mut body) = (BatchBuilder::new(0), Vec::new());
        for (offset, value) in [(0, "first"), (1, "second")] {
            let (key, value) = (Some("k".into()), Some(value.into()));
            builder.push(offset, &Record { key, value, time_ms: 70 + offset as i64, ..Record::default() });
        }
        builder.finish(None, &mut body);
        Message::new(body).content_type(CONTENT_TYPE)
    }

    #[test]
    fn a_batch_gives_its_records_in_order() {
        let records: Vec<Message> = unpack(&packed()).unwrap().collect();
        assert_eq!(records, [Message::new("first").group("k"), Message::new("second").group("k")]);
        let places = unpack_records(&packed()).unwrap().map(|(delta, record)| (delta, record.time_ms));
        assert_eq!(places.collect::<Vec<_>>(), [(0, 70), (1, 71)]);
    }

    #[test]
    fn a_body_that_is_cut_off_has_a_count_but_no_records() {
        let mut message = packed();
        message.body.truncate(message.body.len() - 1);
        assert_eq!(packed_count(&message), Some(2));
        assert!(unpack(&message).is_none());
    }

    #[test]
    fn other_messages_are_not_opened() {
        for other in [Message::new(packed().body), Message::new("text").content_type(CONTENT_TYPE)] {
            assert!(packed_count(&other).is_none() && unpack(&other).is_none());
        }
    }
}
