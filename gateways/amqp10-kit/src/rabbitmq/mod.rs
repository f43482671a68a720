//! What the gateway for AMQP 0-9-1 offers to clients of AMQP 1.0: its users, exchanges and queues.
//!
//! It implements these traits, so both protocols share one router, one check of permissions and one publish
//! path. Messages are passed as [`jms::to_native`](crate::message::jms::to_native) makes them.

mod address;
mod listing;
pub mod retries;
pub mod streams;

use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;
use futures::stream::BoxStream;
use phalanx_amqp10_wire::{Map, Message as AmqpMessage};
use phalanx_client::{Client, Message};
use phalanx_gateway::log_reader::LogReader;
use phalanx_gateway::{Caller, Credentials, LogLimit, LoginError, LoginOrigin, Scope};

use crate::Error;
use crate::delivery::RetryDelay;
use crate::port::OpenClient;
use crate::send::PendingTransfer;
pub use address::{Address, decode_segment, encode_segment};
pub use listing::Listing;
use streams::StreamRequest;

/// The queue in which the messages of a virtual host's delayed exchanges wait. [`Session::route`] may name
/// it, and only the gateway's own client may send to it.
pub const DELAY_QUEUE: &str = "~gateway.amqp.delayed";
/// The longest delay of a nack.
const RETRY_DELAY_MAX: Duration = Duration::from_secs(12 * 3_600);

pub type Response<'a, T> = BoxFuture<'a, Result<T, Error>>;

pub struct Login {
    pub caller: Caller,
    /// The password is from RabbitMQ. It opens nothing but a [`Session`] (docs/adr/0056).
    pub is_imported: bool,
}

/// Whose rules hold for a queue.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum QueueRules {
    RabbitMq,
    /// See [`Address::OlderQueue`].
    OlderRabbitMq,
    /// It is declared to be of another kind.
    Own,
    /// The form of the address decides, because the queue is missing, or is an older one of another kind.
    OfAddress,
}

/// The queue that a receiver reads.
pub struct AttachedQueue {
    pub name: String,
    pub is_quorum: bool,
    /// The uid of a stream, which only [`Session::read_stream`] can read.
    pub stream_uid: Option<u64>,
    pub retry_delay: Option<RetryDelay>,
}

/// The direct replies to one requester. Its address ends when they are dropped.
pub struct Replies {
    /// The name that responders send to. No queue has it.
    pub queue: String,
    pub messages: BoxStream<'static, Message>,
}

pub trait Broker: Send + Sync {
    /// What RabbitMQ's clients look for in the open frame.
    fn properties(&self) -> Map;

    /// Whether direct reply-to is available. If not, a receiver that asks for it gets a temporary queue.
    fn offers_direct_reply_to(&self) -> bool;

    fn log_in<'a>(
        &'a self,
        credentials: Credentials<'a>,
        origin: LoginOrigin,
    ) -> BoxFuture<'a, Result<Login, LoginError>>;

    /// Looks a queue up in the gateway's own name.
    fn rules_of<'a>(&'a self, namespace: &'a str, queue: &'a str) -> Response<'a, QueueRules>;

    /// Tells the health checks that this node serves AMQP 1.0.
    fn note_listener(&self);

    /// Shows a connection in the management API, unless its virtual host or its user has too many.
    fn list<'a>(
        &'a self,
        client: &OpenClient,
        scope: &Scope,
        idle_timeout_ms: u32,
    ) -> Response<'a, Arc<dyn Listing>>;

    fn open<'a>(&'a self, login: Login, namespace: &'a str) -> Response<'a, Arc<dyn Session>>;
}

/// One connection in a virtual host. Each call checks the caller's permissions.
pub trait Session: Send + Sync {
    /// The session's client. Use it only for operations that the gateway has authorized: for a caller with a
    /// RabbitMQ permission, the cluster relies on that check.
    fn client(&self) -> &Client;

    /// `is_durable` is for a queue that the address declares.
    fn attach_sender<'a>(&'a self, address: &'a Address, is_durable: bool) -> Response<'a, ()>;

    /// Routes a message, and returns when it has its place in the order. The transfer gets its outcome in any
    /// case.
    fn publish<'a>(
        &'a self,
        address: &'a Address,
        message: Message,
        transfer: PendingTransfer,
    ) -> BoxFuture<'a, ()>;

    /// The queues of a message, each with its copy, for a transaction.
    fn route<'a>(&'a self, address: &'a Address, message: Message) -> Response<'a, Vec<(Arc<str>, Message)>>;

    /// Returns the queue to read.
    fn attach_receiver<'a>(&'a self, address: &'a Address, is_durable: bool) -> Response<'a, AttachedQueue>;

    /// Begins to read a stream that [`Self::attach_receiver`] has returned.
    fn read_stream<'a>(&'a self, name: &'a str, uid: u64, request: StreamRequest) -> Response<'a, LogReader>;

    /// Gives a receiver a new address for direct reply-to.
    fn attach_requester(&self) -> Response<'_, Replies>;

    /// Whether the priorities of receivers count in this queue.
    fn ranks_receivers<'a>(&'a self, queue: &'a str) -> Response<'a, bool>;

    /// Call it after the consumer has left. `true`: the queue is deleted.
    fn detach_receiver<'a>(&'a self, address: &'a Address, queue: &'a str) -> BoxFuture<'a, bool>;

    /// Changes a delivery into what RabbitMQ would deliver.
    fn convert(&self, queue: &str, stored: &Message, delivery: &mut AmqpMessage);

    /// Responds to a request to `/management`.
    fn manage(&self, request: AmqpMessage) -> BoxFuture<'_, AmqpMessage>;

    /// Resolves when the caller may no longer use the virtual host, or read `queue`.
    fn locked_out<'a>(&'a self, queue: Option<&'a str>) -> BoxFuture<'a, ()>;

    /// Resolves when the virtual host or the exclusive queues are gone.
    fn lost(&self) -> BoxFuture<'_, ()>;

    /// Deletes the exclusive queues.
    fn close(&self) -> BoxFuture<'_, ()>;
}

/// Shortens a delay to what a nack can have. The client cannot be told, so the log says it.
pub fn limit_retry_delay(queue: &str, delay: Duration) -> Duration {
    static SHORTENED: LogLimit = LogLimit::new();
    if delay > RETRY_DELAY_MAX
        && let Some(silent) = SHORTENED.admit()
    {
        tracing::warn!(queue, ?delay, limit = ?RETRY_DELAY_MAX, silent, "a delayed retry comes early");
    }
    delay.min(RETRY_DELAY_MAX)
}
