//! Queues as SQS has them: names, URLs, ARNs and attributes.

pub mod arn;
pub mod attributes;
pub mod cache;
pub mod move_task;
pub mod name;
pub(crate) mod parts;
pub mod policy;
pub mod redrive_policy;
pub mod store;

pub use arn::Arn;
pub use store::StoredQueue;
