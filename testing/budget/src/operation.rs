//! The operations that have a budget.

use crate::{machine, storage, wire};

/// Does one round. It is prepared for [`crate::ROUNDS_MAX`] of them.
pub type Round = Box<dyn FnMut()>;

/// A step that every message, or nearly every one, goes through.
#[derive(Clone, Copy, Debug)]
pub struct Operation {
    /// Its name in the baseline.
    pub name: &'static str,
    /// What a round does for each of its messages.
    pub description: &'static str,
    /// Prepares the rounds.
    pub prepare: fn() -> Round,
}

/// All operations, in the order in which a message goes through them.
pub const OPERATIONS: &[Operation] = &[
    Operation {
        name: "wire-decode",
        description: "a send is decoded from its frame",
        prepare: wire::decode_send,
    },
    Operation {
        name: "entry-encode",
        description: "a send becomes part of a log entry",
        prepare: wire::encode_entry,
    },
    Operation {
        name: "wal-append",
        description: "an entry is appended to the log, and committed",
        prepare: storage::append,
    },
    Operation {
        name: "entry-decode",
        description: "an entry is decoded to be applied",
        prepare: wire::decode_entry,
    },
    Operation { name: "send", description: "applied: 64 messages in one send", prepare: machine::send },
    Operation {
        name: "send-singly",
        description: "applied: a send of its own",
        prepare: machine::send_singly,
    },
    Operation { name: "assign", description: "applied: leased to a receive", prepare: machine::assign },
    Operation {
        name: "pass",
        description: "applied: sent to a queue whose consumer waits",
        prepare: machine::send_to_waiting_consumer,
    },
    Operation { name: "ack", description: "applied: acknowledged, one token each", prepare: machine::ack },
    Operation {
        name: "cycle",
        description: "applied: sent, leased to one of four consumers, acknowledged",
        prepare: machine::cycle,
    },
    Operation {
        name: "wire-encode",
        description: "a delivery is encoded into its frame",
        prepare: wire::encode_delivery,
    },
    Operation {
        name: "checkpoint",
        description: "a waiting message becomes part of a checkpoint",
        prepare: storage::checkpoint,
    },
];
