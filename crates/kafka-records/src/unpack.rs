//! Extracts the records of a message that holds a whole batch, for readers other than Kafka clients.

use phalanx_client::Message;

use crate::batch::{CONTENT_TYPE, RecordBatch, claimed_count};
use crate::message::to_message;
use crate::record::Record;

/// Returns the number of records in a message according to its batch header, or `None` if the message is not
/// a batch. A truncated body is enough, as long as it has the header.
#[must_use]
pub fn packed_count(message: &Message) -> Option<u32> {
    claimed_count(&message.body).filter(|_| message.content_type == CONTENT_TYPE)
}

/// Extracts the records of a message that holds a whole batch, each as the message that a subscription would
/// have received. Returns `None` if the message is not a batch, or if its body is truncated or corrupt.
#[must_use]
pub fn unpack(message: &Message) -> Option<impl Iterator<Item = Message> + use<>> {
    let records = unpack_records(message)?;
    Some(records.map(|(_, record)| to_message(&Record { time_ms: 0, ..record }, false).message))
}

/// Extracts the records like [`unpack`], but returns them as they were produced, each with its offset
/// relative to the batch.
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
        let mut builder = BatchBuilder::new(0);
        let mut body = Vec::new();
        for (offset, value) in [(0, "first"), (1, "second")] {
            let key = Some("k".into());
            let value = Some(value.into());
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
