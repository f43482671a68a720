//! AMQP 1.0 (OASIS, 2012) without I/O: the codec in both directions, and the server's end of a connection.
//!
//! The modules follow the parts of the specification, and keep its names. [`Connection`] takes bytes, and
//! gives events and bytes. The crate knows no socket, runtime or clock, and nothing of Phalanx: a gateway
//! decides what an address means. ADR 0061 has the reasons.

mod types;

mod transport;

mod messaging;

mod transactions;

mod security;

mod connection;

pub mod limits;

pub use connection::{Connection, Delivery, Event, LinkId, SendError, Settings};
pub use messaging::delivery_state::DeliveryState;
pub use messaging::message::{Body, Header, Message, Properties};
pub use messaging::terminus::{AttachTarget, Source, Target};
pub use security::{SaslChallenge, SaslCode, SaslInit, SaslMechanisms, SaslOutcome, SaslResponse};
pub use transactions::{Coordinator, TransactionRequest};
pub use transport::attach::{Attach, ReceiverSettleMode, Role, SenderSettleMode};
pub use transport::error::{Error, condition};
pub use transport::frame::{AMQP_HEADER, Frame, Performative, SASL_HEADER};
pub use transport::performatives::{Begin, Close, Detach, Disposition, End, Flow, Open, Transfer};
pub use types::decode::DecodeError;
pub use types::format_code::Type;
pub use types::map::Map;
pub use types::symbol::Symbol;
pub use types::value::{Array, Described, Value};
