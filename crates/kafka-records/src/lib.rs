//! Record batches of Apache Kafka in version 2, and their records as messages of Phalanx. Pure.
//!
//! The gateway for Kafka stores most batches as they came, each as one message. Whoever shows such a message
//! to people, or reads it from before its subscription was created, opens it with [`unpack`].
#![deny(missing_docs)]

mod batch;
mod compression;
mod error;
mod message;
mod message_set;
mod record;
mod unpack;

pub use batch::{BatchBuilder, BatchSummary, CONTENT_TYPE, ProducerStamp, RecordBatch};
pub use compression::OPENED_BYTES_MAX;
pub use error::BatchError;
pub use message::{
    append_page, append_page_shared, has_empty_value, mark_append_time, mark_empty_value, to_fitting_message,
    to_message, whole_batch,
};
pub use message_set::{MessageFormat, MessageSetWriter, from_message_set, is_message_set};
pub use record::Record;
pub use unpack::{packed_count, unpack, unpack_records};
