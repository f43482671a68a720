//! Connections of AMQP 1.0 in RabbitMQ's management API.

use futures::future::BoxFuture;
use phalanx_amqp10_wire::Attach;
use phalanx_client::Id;

/// Keeps a connection listed until it is dropped.
pub trait Listing: Send + Sync {
    /// Resolves, with the reason for the client, when the API closes the connection.
    fn closed(&self) -> BoxFuture<'static, String>;

    /// Lists a link as a consumer until the result is dropped.
    fn add_receiver(&self, attach: &Attach, queue: &str, id: Id, is_exclusive: bool) -> Box<dyn Send + Sync>;

    /// Does the same for a link that reads the stream with this uid.
    fn add_stream_receiver(&self, attach: &Attach, stream: &str, uid: u64) -> Box<dyn Send + Sync>;
}
