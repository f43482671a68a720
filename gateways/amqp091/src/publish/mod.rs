//! Where published messages go: to queues, or to a channel that waits for a reply.

mod direct_reply;
mod target;

pub(crate) use direct_reply::{DirectReplies, REPLY_TO, ReplyAddress, ReplyInbox};
pub(crate) use target::{ENTRY_BYTES, Target};
