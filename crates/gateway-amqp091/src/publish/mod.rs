//! The way of published messages into their queues, which all connections share.

mod batcher;
mod direct_reply;
mod publication;

pub(crate) use batcher::{Batcher, Publisher};
pub(crate) use direct_reply::{DirectReplies, REPLY_TO, ReplyAddress, ReplyInbox};
pub(crate) use publication::{Outcome, Publication, Target};
