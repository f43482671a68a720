//! Delivery states (sections 3.4, 4.5.5 and 4.5.6).

use bytes::{Bytes, BytesMut};

use crate::types::composite::{Fields, put_composite};
use crate::types::descriptor;
use crate::types::field::Field;
use crate::{DecodeError, Error, Map, Value};

#[derive(Clone, Debug, PartialEq)]
pub enum DeliveryState {
    /// How much has arrived. It is not an outcome.
    Received {
        section_number: u32,
        section_offset: u64,
    },
    Accepted,
    Rejected(Option<Error>),
    /// The message was not processed, and the delivery does not count as an attempt.
    Released,
    Modified {
        delivery_failed: bool,
        undeliverable_here: bool,
        message_annotations: Map,
    },
    /// The outcome of a declare.
    Declared {
        txn_id: Bytes,
    },
    /// Work in a transaction. The outcome takes effect at the commit.
    Transactional {
        txn_id: Bytes,
        outcome: Option<Box<DeliveryState>>,
    },
}

impl Field for DeliveryState {
    fn from_value(value: Value) -> Result<Self, DecodeError> {
        let (code, mut fields) = Fields::of_described(value)?;
        Ok(match code {
            descriptor::RECEIVED => Self::Received {
                section_number: fields.read("section-number")?,
                section_offset: fields.read("section-offset")?,
            },
            descriptor::ACCEPTED => Self::Accepted,
            descriptor::REJECTED => Self::Rejected(fields.read("error")?),
            descriptor::RELEASED => Self::Released,
            descriptor::MODIFIED => Self::Modified {
                delivery_failed: fields.read("delivery-failed")?,
                undeliverable_here: fields.read("undeliverable-here")?,
                message_annotations: fields.read("message-annotations")?,
            },
            descriptor::DECLARED => Self::Declared { txn_id: fields.read("txn-id")? },
            descriptor::TRANSACTIONAL_STATE => {
                Self::Transactional { txn_id: fields.read("txn-id")?, outcome: fields.read("outcome")? }
            }
            _ => return Err(descriptor::unexpected("a delivery state", code)),
        })
    }

    fn put(&self, out: &mut BytesMut) {
        let (code, fields): (u8, &[&dyn Field]) = match self {
            Self::Received { section_number, section_offset } => {
                (descriptor::RECEIVED, &[section_number, section_offset])
            }
            Self::Accepted => (descriptor::ACCEPTED, &[]),
            Self::Rejected(error) => (descriptor::REJECTED, &[error]),
            Self::Released => (descriptor::RELEASED, &[]),
            Self::Modified { delivery_failed, undeliverable_here, message_annotations } => {
                (descriptor::MODIFIED, &[delivery_failed, undeliverable_here, message_annotations])
            }
            Self::Declared { txn_id } => (descriptor::DECLARED, &[txn_id]),
            Self::Transactional { txn_id, outcome } => (descriptor::TRANSACTIONAL_STATE, &[txn_id, outcome]),
        };
        put_composite(code, fields, out);
    }
}
