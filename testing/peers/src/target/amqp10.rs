//! Queues behind AMQP 1.0, through the client fe2o3-amqp. Only the addresses differ between servers.
//!
//! The client flushes after each frame. That would measure a system call for each message and each ack, on
//! the cores that the servers need. So it writes to memory, and a task passes on whatever has gathered there.

use std::fmt::Display;

use fe2o3_amqp::connection::ConnectionHandle;
use fe2o3_amqp::link::{CreditMode, ReceiverDisposer};
use fe2o3_amqp::sasl_profile::SaslProfile;
use fe2o3_amqp::session::SessionHandle;
use fe2o3_amqp::types::definitions::SenderSettleMode;
use fe2o3_amqp::types::messaging::{Data, Header, Message, Outcome};
use fe2o3_amqp::types::primitives::Binary;
use fe2o3_amqp::{Connection, Receiver, Sender, Session};
use futures::FutureExt as _;
use futures::future::BoxFuture;
use phalanx_bench::Error;
use tokio::net::TcpStream;

use super::{Consumer, Delivery, Producer, SendError, Target};

/// Size of the buffers between the client and its socket, in each direction.
const BUFFER_BYTES: usize = 64 * 1024;

/// One node of a cluster. AMQP 1.0 cannot create queues, so the server's other client `A` does.
#[derive(Clone, Debug)]
pub struct Amqp10<A> {
    admin: A,
    address: String,
    queue_prefix: &'static str,
}

impl<A> Amqp10<A> {
    /// The node at `host:port`, where the address of a queue is its name after `queue_prefix`.
    pub fn new(admin: A, address: String, queue_prefix: &'static str) -> Self {
        Self { admin, address, queue_prefix }
    }
}

impl<A: Target> Target for Amqp10<A> {
    type Producer = Amqp10Producer;
    type Consumer = Amqp10Consumer;

    async fn create_queue(&self, queue: &str) -> Result<(), Error> {
        self.admin.create_queue(queue).await
    }

    async fn delete_queue(&self, queue: &str) -> Result<(), Error> {
        self.admin.delete_queue(queue).await
    }

    async fn producer(&self, queue: &str, _window: usize) -> Result<Self::Producer, Error> {
        let mut connected = ConnectedSession::open(&self.address).boxed().await?;
        let link = Sender::builder()
            .name("producer")
            .target(format!("{}{queue}", self.queue_prefix))
            .sender_settle_mode(SenderSettleMode::Unsettled);
        let sender = link.attach(&mut connected.session).boxed().await.map_err(failed)?;
        Ok(Amqp10Producer { sender, connected })
    }

    async fn consumer(&self, queue: &str, window: usize) -> Result<Self::Consumer, Error> {
        let mut connected = ConnectedSession::open(&self.address).boxed().await?;
        let link = Receiver::builder()
            .name("consumer")
            .source(format!("{}{queue}", self.queue_prefix))
            .sender_settle_mode(SenderSettleMode::Unsettled)
            .auto_accept(false)
            .credit_mode(CreditMode::Auto(window as u32));
        let receiver = link.attach(&mut connected.session).boxed().await.map_err(failed)?;
        Ok(Amqp10Consumer { receiver, connected })
    }
}

/// A connection with its only session.
#[derive(Debug)]
struct ConnectedSession {
    session: SessionHandle<()>,
    connection: ConnectionHandle<()>,
}

impl ConnectedSession {
    async fn open(address: &str) -> Result<Self, Error> {
        let mut socket = TcpStream::connect(address).await.map_err(failed)?;
        socket.set_nodelay(true).map_err(failed)?;
        let (client_end, mut socket_end) = tokio::io::duplex(BUFFER_BYTES);
        // The client sees an error of the socket as the end of its stream.
        tokio::spawn(async move {
            tokio::io::copy_bidirectional_with_sizes(&mut socket_end, &mut socket, BUFFER_BYTES, BUFFER_BYTES)
                .await
        });
        let guest = SaslProfile::Plain { username: "guest".into(), password: "guest".into() };
        let builder = Connection::builder().container_id("phalanx-bench").sasl_profile(guest);
        let mut connection = builder.open_with_stream(client_end).await.map_err(failed)?;
        let session = Session::begin(&mut connection).await.map_err(failed)?;
        Ok(Self { session, connection })
    }

    async fn close(mut self) -> Result<(), Error> {
        self.session.end().await.map_err(failed)?;
        self.connection.close().await.map_err(failed)
    }
}

/// A link that sends durable messages, unsettled.
#[derive(Debug)]
pub struct Amqp10Producer {
    sender: Sender,
    connected: ConnectedSession,
}

impl Producer for Amqp10Producer {
    type Confirmation = BoxFuture<'static, Result<(), SendError>>;

    async fn send(&mut self, body: Vec<u8>) -> Result<Self::Confirmation, SendError> {
        let header = Header { durable: true, ..Header::default() };
        let message = Message::builder().header(header).data(Binary::from(body)).build();
        let outcome = self.sender.send_batchable(message).await.map_err(broken)?;
        let confirmed = outcome.map(|outcome| match outcome.map_err(broken)? {
            Outcome::Accepted(_) => Ok(()),
            other => Err(SendError::Refused { retry_after: None, message: format!("{other:?}") }),
        });
        Ok(confirmed.boxed())
    }

    async fn close(self) -> Result<(), Error> {
        self.sender.close().await.map_err(failed)?;
        self.connected.close().await
    }
}

/// A link whose credit is renewed when half of it is accepted.
#[derive(Debug)]
pub struct Amqp10Consumer {
    receiver: Receiver,
    connected: ConnectedSession,
}

impl Consumer for Amqp10Consumer {
    type Delivery = Amqp10Delivery;

    async fn next(&mut self) -> Result<Option<Self::Delivery>, Error> {
        let delivery = self.receiver.recv().await.map_err(failed)?;
        Ok(Some(Amqp10Delivery { delivery, disposer: self.receiver.disposer() }))
    }

    async fn close(self) -> Result<(), Error> {
        self.receiver.close().await.map_err(failed)?;
        self.connected.close().await
    }
}

/// A delivery, and the means to accept it.
#[derive(Debug)]
pub struct Amqp10Delivery {
    delivery: fe2o3_amqp::Delivery<Data>,
    disposer: ReceiverDisposer,
}

impl Delivery for Amqp10Delivery {
    fn body(&self) -> &[u8] {
        &self.delivery.body().0
    }

    fn is_repeated(&self) -> bool {
        self.delivery.message().header.as_ref().is_some_and(|header| header.delivery_count > 0)
    }

    async fn ack(self) -> Result<(), Error> {
        self.disposer.accept(&self.delivery).await.map_err(failed)
    }
}

fn failed(error: impl Display) -> Error {
    Error::failed("AMQP 1.0", error.to_string())
}

fn broken(error: impl Display) -> SendError {
    SendError::Broken { message: error.to_string() }
}
