//! The way of published messages into their queues, which all connections share.

mod batcher;
mod congestion;
mod direct_reply;
mod publication;
mod target;

pub(crate) use batcher::{Batcher, Publisher};
pub(crate) use direct_reply::{DirectReplies, REPLY_TO, ReplyAddress, ReplyInbox};
pub(crate) use publication::{ENTRY_BYTES, Outcome, Publication};
pub(crate) use target::Target;
