//! Messages on standard input and output: as lines, as JSON, or as bare bodies.

pub mod consume;
pub mod json_message;
pub mod message_input;
pub mod message_output;
pub mod numbered;
pub mod partitions;
pub mod print;
pub mod stream_send;
