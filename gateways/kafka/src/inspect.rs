//! Unpacks the records of a stored batch, so that operators can inspect them.

use phalanx_client::Message;
use phalanx_gateway::inspect::{
    InspectedMessage, MessageInspector, MessageProperties, PackedRecord, Relation,
};
use phalanx_kafka_records::{has_empty_value, to_message, unpack_records};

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
}
