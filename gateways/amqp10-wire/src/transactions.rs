//! Part 4 of the specification: the coordinator and its requests. Their outcomes are delivery states.

use bytes::Bytes;

use crate::types::composite::{Fields, composite};
use crate::types::descriptor;
use crate::{Body, DecodeError, Message, Symbol, Value};

composite! {
    /// The target of a link that begins and ends transactions.
    Coordinator = COORDINATOR {
        capabilities: Vec<Symbol>,
    }
}

/// The body of a message to a coordinator.
#[derive(Clone, Debug, PartialEq)]
pub enum TransactionRequest {
    /// Begins a transaction. A global id makes it a distributed one.
    Declare { global_id: Option<Value> },
    /// Commits, or with `fail` rolls back.
    Discharge { txn_id: Bytes, fail: bool },
}

impl TransactionRequest {
    pub fn from_message(message: &Message) -> Result<Self, DecodeError> {
        let Body::Value(value) = &message.body else {
            return Err(DecodeError::Invalid("a message to a coordinator needs an amqp-value section"));
        };
        let (code, mut fields) = Fields::of_described(value.clone())?;
        match code {
            descriptor::DECLARE => Ok(Self::Declare { global_id: fields.read("global-id")? }),
            descriptor::DISCHARGE => {
                Ok(Self::Discharge { txn_id: fields.read("txn-id")?, fail: fields.read("fail")? })
            }
            _ => Err(descriptor::unexpected("declare or discharge", code)),
        }
    }

    pub fn to_message(&self) -> Message {
        let (code, fields): (u8, Vec<Value>) = match self.clone() {
            Self::Declare { global_id } => (descriptor::DECLARE, vec![global_id.into()]),
            Self::Discharge { txn_id, fail } => (descriptor::DISCHARGE, vec![txn_id.into(), fail.into()]),
        };
        Message { body: Body::Value(Value::described(code.into(), fields)), ..Message::default() }
    }
}
