//! The AMQP 0-9-1 codec for frames, methods, properties and field tables. Pure: it neither reads sockets nor
//! knows the cluster.
//!
//! The values of a frame share one allocation. No length in the input is trusted for an allocation.

pub(crate) mod delivery;
mod field;
mod frame;
pub mod method;
mod properties;
pub(crate) mod properties_view;
pub(crate) mod routing_key;
pub(crate) mod run;
mod table;

pub use field::{DecodeError, SHORT_STRING_BYTES_MAX};
pub use frame::{FRAME_BYTES_MIN, Frame, PROTOCOL_HEADER, Payload, write_content, write_method};
pub use method::{Method, MethodId};
pub use properties::Properties;
pub use table::{FieldTable, FieldValue};
