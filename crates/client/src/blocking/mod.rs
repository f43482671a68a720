//! The client for programs without async: the same handles, with blocking calls.
//!
//! A [`Client`] has its own runtime with one thread, which ends with the last handle. You can use the client
//! from any thread. In async code its calls block the executor's thread: use the async client there.
//!
//! ```no_run
//! # fn main() -> Result<(), phalanx_client::Error> {
//! use phalanx_client::blocking::Client;
//!
//! let client = Client::connect(["http://127.0.0.1:7420"])?;
//! client.send("orders", ["three anvils"])?;
//! for delivery in client.consumer("orders")? {
//!     let delivery = delivery?;
//!     println!("{:?}", delivery.body());
//!     delivery.ack()?;
//! }
//! # Ok(())
//! # }
//! ```

// Calls that wait are `#[inline]`, so that only the programs that use them compile their futures.

mod admin;
mod consumer;
mod producer;

use std::sync::Arc;
use std::time::Duration;

use tokio::runtime::{Builder, Runtime};

pub use admin::{Admin, ExtendedAdmin};
pub use consumer::{Consumer, Delivery, Receiver};
pub use producer::{Confirmation, Producer};

use crate::consumer::ConsumerBuilder;
use crate::error::Error;
use crate::message::{Message, Sent};
use crate::producer::ProducerBuilder;
use crate::receive::{ReceiveOptions, ReceivedMessage};
use crate::settle::{SettleItem, SettleOutcome};
use crate::{ClientBuilder, Id};

/// The runtime that all handles of a client share.
#[derive(Clone)]
pub(crate) struct Engine(Arc<OwnedRuntime>);

struct OwnedRuntime(Option<Runtime>);

impl Engine {
    fn start() -> Result<Self, Error> {
        let built =
            Builder::new_multi_thread().worker_threads(1).thread_name("phalanx-client").enable_all().build();
        let runtime = built.map_err(|error| Error::Unavailable {
            message: format!("the client's thread cannot be started: {error}"),
        })?;
        Ok(Self(Arc::new(OwnedRuntime(Some(runtime)))))
    }

    /// Blocks this thread until the future is ready. Its timers and tasks run on the runtime.
    fn wait<F: Future>(&self, future: F) -> F::Output {
        let _context = self.0.0.as_ref().map(Runtime::enter);
        futures::executor::block_on(future)
    }
}

impl Drop for OwnedRuntime {
    fn drop(&mut self) {
        // Dropping a runtime blocks until it has shut down, which is not allowed in async code.
        if let Some(runtime) = self.0.take() {
            runtime.shutdown_background();
        }
    }
}

/// A connection to a cluster. Cheap to clone; all clones share their connections and their thread.
#[derive(Clone)]
pub struct Client {
    engine: Engine,
    client: crate::Client,
}

impl Client {
    /// Like [`crate::Client::connect`].
    ///
    /// # Errors
    /// As there; [`Error::Unavailable`] also when the thread cannot be started.
    pub fn connect<I>(addresses: I) -> Result<Self, Error>
    where
        I: IntoIterator,
        I::Item: Into<String>,
    {
        Self::connect_with(crate::Client::builder().addresses(addresses))
    }

    /// Connects with custom settings.
    ///
    /// # Errors
    /// As [`Client::connect`].
    #[inline]
    pub fn connect_with(builder: ClientBuilder) -> Result<Self, Error> {
        let engine = Engine::start()?;
        let client = engine.wait(builder.connect())?;
        Ok(Self { engine, client })
    }

    /// The async client. Its builders configure what [`open_producer`](Self::open_producer) and
    /// [`open_consumer`](Self::open_consumer) open.
    #[must_use]
    pub fn asynchronous(&self) -> &crate::Client {
        &self.client
    }

    /// Like [`crate::Client::with_token`].
    #[must_use]
    pub fn with_token(&self, source: impl Fn() -> String + Send + Sync + 'static) -> Self {
        Self { engine: self.engine.clone(), client: self.client.with_token(source) }
    }

    /// Like [`crate::Client::with_user`].
    #[must_use]
    pub fn with_user(&self, name: impl Into<String>, password: impl Into<String>) -> Self {
        Self { engine: self.engine.clone(), client: self.client.with_user(name, password) }
    }

    /// Like [`crate::Client::send`].
    ///
    /// # Errors
    /// As there.
    pub fn send<I>(&self, queue: impl AsRef<str>, messages: I) -> Result<Vec<Sent>, Error>
    where
        I: IntoIterator,
        I::Item: Into<Message>,
    {
        self.engine.wait(self.client.send(queue, messages))
    }

    /// Like [`crate::Client::send_with_id`].
    ///
    /// # Errors
    /// As there.
    pub fn send_with_id<I>(
        &self,
        queue: impl AsRef<str>,
        messages: I,
        request_id: Id,
    ) -> Result<Vec<Sent>, Error>
    where
        I: IntoIterator,
        I::Item: Into<Message>,
    {
        self.engine.wait(self.client.send_with_id(queue, messages, request_id))
    }

    /// Like [`crate::Client::receive_as`].
    ///
    /// # Errors
    /// As there.
    pub fn receive_as(
        &self,
        queue: impl AsRef<str>,
        consumer: Id,
        options: ReceiveOptions,
    ) -> Result<Vec<ReceivedMessage>, Error> {
        self.engine.wait(self.client.receive_as(queue, consumer, options))
    }

    /// Like [`crate::Client::settle_as`].
    ///
    /// # Errors
    /// As there.
    pub fn settle_as(
        &self,
        queue: impl AsRef<str>,
        consumer: Id,
        items: &[SettleItem],
    ) -> Result<Vec<SettleOutcome>, Error> {
        self.engine.wait(self.client.settle_as(queue, consumer, items))
    }

    /// Like [`crate::Client::request`].
    ///
    /// # Errors
    /// As there.
    pub fn request(
        &self,
        queue: impl AsRef<str>,
        message: impl Into<Message>,
        deadline: Duration,
    ) -> Result<Message, Error> {
        self.engine.wait(self.client.request(queue, message, deadline))
    }

    /// Opens a producer with default settings.
    ///
    /// # Errors
    /// As [`ProducerBuilder::open`].
    pub fn producer(&self, queue: impl AsRef<str>) -> Result<Producer, Error> {
        self.open_producer(self.client.producer(queue))
    }

    /// Opens a producer that was configured with [`asynchronous`](Self::asynchronous)`().producer(queue)`.
    ///
    /// # Errors
    /// As [`ProducerBuilder::open`].
    #[inline]
    pub fn open_producer(&self, builder: ProducerBuilder) -> Result<Producer, Error> {
        let producer = self.engine.wait(builder.open())?;
        Ok(Producer::new(self.engine.clone(), producer))
    }

    /// Attaches a consumer with default settings.
    ///
    /// # Errors
    /// As [`ConsumerBuilder::open`].
    pub fn consumer(&self, queue: impl AsRef<str>) -> Result<Consumer, Error> {
        self.open_consumer(self.client.consumer(queue))
    }

    /// Attaches a consumer that was configured with [`asynchronous`](Self::asynchronous)`().consumer(queue)`.
    ///
    /// # Errors
    /// As [`ConsumerBuilder::open`].
    #[inline]
    pub fn open_consumer(&self, builder: ConsumerBuilder) -> Result<Consumer, Error> {
        let consumer = self.engine.wait(builder.open())?;
        Ok(Consumer::new(self.engine.clone(), consumer))
    }

    /// A receiver, which uses unary calls instead of a stream.
    #[must_use]
    pub fn receiver(&self, queue: impl AsRef<str>) -> Receiver {
        // A receiver starts a task, which needs the runtime.
        let receiver = self.engine.wait(async { self.client.receiver(queue) });
        Receiver::new(self.engine.clone(), receiver)
    }

    /// Administration of queues and of the cluster.
    #[must_use]
    pub fn admin(&self) -> Admin {
        Admin::new(self.engine.clone(), self.client.admin())
    }
}

impl std::fmt::Debug for Client {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_tuple("blocking::Client").field(&self.client).finish()
    }
}
