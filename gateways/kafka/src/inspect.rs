//! Unpacks the records of a stored batch, so that operators can inspect them.

use phalanx_client::Message;
use phalanx_gateway::inspect::{
    InspectedMessage, MessageInspector, MessageProperties, PackedRecord, Relation,
};
use phalanx_kafka_records::{
    RecordBatch, has_empty_value, packed_count, to_fitting_message, to_message, unpack_records,
};

pub(crate) struct Inspector;

/// Records have no Kafka-specific properties: every log of records has offsets, timestamps and keys.
impl MessageInspector for Inspector {
    fn names(&self) -> &'static [&'static str] {
        &[]
    }

    fn relation(&self, _: &InspectedMessage<'_>) -> Relation {
        Relation::Foreign
    }

    fn properties(&self, _: &InspectedMessage<'_>) -> MessageProperties {
        MessageProperties::default()
    }

    fn has_empty_value(&self, record: &Message) -> bool {
        has_empty_value(record)
    }

    fn records(&self, message: &Message) -> Option<Box<dyn Iterator<Item = PackedRecord> + Send>> {
        Some(Box::new(unpack_records(message)?.map(|(offset_delta, record)| PackedRecord {
            offset_delta,
            time_ms: record.time_ms.try_into().ok(),
            message: to_message(&record, false).message,
        })))
    }

    fn stored_records(
        &self,
        message: &Message,
        body_bytes_max: usize,
    ) -> Option<Box<dyn Iterator<Item = Message> + Send>> {
        packed_count(message)?;
        let batch = RecordBatch::accept(message.body.clone()).ok()?;
        let has_append_time = batch.has_append_time();
        Some(Box::new(batch.iter_records().ok()?.map(move |(_, record)| {
            to_fitting_message(&record, false, has_append_time, body_bytes_max).message
        })))
    }
}
