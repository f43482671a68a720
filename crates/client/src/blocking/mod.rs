//! A blocking client for synchronous programs, with the same handles as the async client.
//!
//! A [`Client`] owns a runtime with one background thread, which stops when the last handle is dropped. You
//! can use the client from any thread. Do not use it in async code, where its calls would block the
//! executor's thread.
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

// Blocking calls are `#[inline]`, so that only the programs that use them compile their futures.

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

/// A blocking client for a Phalanx cluster. It is cheap to clone, and all clones share their connections and
/// their background thread.
#[derive(Clone)]
pub struct Client {
    engine: Engine,
    client: crate::Client,
}

impl Client {
    /// Connects to a cluster with default settings. See [`crate::Client::connect`].
    ///
    /// # Errors
    /// Returns the same errors as [`crate::Client::connect`], and [`Error::Unavailable`] if the background
    /// thread cannot be started.
    pub fn connect<I>(addresses: I) -> Result<Self, Error>
    where
        I: IntoIterator,
        I::Item: Into<String>,
    {
        Self::connect_with(crate::Client::builder().addresses(addresses))
    }

    /// Connects to a cluster with the settings of `builder`.
    ///
    /// # Errors
    /// Returns the same errors as [`Client::connect`].
    #[inline]
    pub fn connect_with(builder: ClientBuilder) -> Result<Self, Error> {
        let engine = Engine::start()?;
        let client = engine.wait(builder.connect())?;
        Ok(Self { engine, client })
    }

    /// Returns the underlying async client. Use its builders to configure the arguments of
    /// [`open_producer`](Self::open_producer) and [`open_consumer`](Self::open_consumer).
    #[must_use]
    pub fn asynchronous(&self) -> &crate::Client {
        &self.client
    }

    /// Returns a client that authenticates as another user with a token. See [`crate::Client::with_token`].
    #[must_use]
    pub fn with_token(&self, source: impl Fn() -> String + Send + Sync + 'static) -> Self {
        Self { engine: self.engine.clone(), client: self.client.with_token(source) }
    }

    /// Returns a client that authenticates as another user with a password. See [`crate::Client::with_user`].
    #[must_use]
    pub fn with_user(&self, name: impl Into<String>, password: impl Into<String>) -> Self {
        Self { engine: self.engine.clone(), client: self.client.with_user(name, password) }
    }

    /// Sends a batch of messages in one call. See [`crate::Client::send`].
    ///
    /// # Errors
    /// Returns the same errors as [`crate::Client::send`].
    pub fn send<I>(&self, queue: impl AsRef<str>, messages: I) -> Result<Vec<Sent>, Error>
    where
        I: IntoIterator,
        I::Item: Into<Message>,
    {
        self.engine.wait(self.client.send(queue, messages))
    }

    /// Sends a batch with a request id that you choose. See [`crate::Client::send_with_id`].
    ///
    /// # Errors
    /// Returns the same errors as [`crate::Client::send`].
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

    /// Receives messages on behalf of `consumer` in one call. See [`crate::Client::receive_as`].
    ///
    /// # Errors
    /// Returns the same errors as [`crate::Client::receive_as`].
    pub fn receive_as(
        &self,
        queue: impl AsRef<str>,
        consumer: Id,
        options: ReceiveOptions,
    ) -> Result<Vec<ReceivedMessage>, Error> {
        self.engine.wait(self.client.receive_as(queue, consumer, options))
    }

    /// Settles deliveries by their tokens. See [`crate::Client::settle_as`].
    ///
    /// # Errors
    /// Returns the same errors as [`crate::Client::settle_as`].
    pub fn settle_as(
        &self,
        queue: impl AsRef<str>,
        consumer: Id,
        items: &[SettleItem],
    ) -> Result<Vec<SettleOutcome>, Error> {
        self.engine.wait(self.client.settle_as(queue, consumer, items))
    }

    /// Sends a request and blocks until its reply arrives. See [`crate::Client::request`].
    ///
    /// # Errors
    /// Returns the same errors as [`crate::Client::request`].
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
    /// Returns the same errors as [`ProducerBuilder::open`].
    pub fn producer(&self, queue: impl AsRef<str>) -> Result<Producer, Error> {
        self.open_producer(self.client.producer(queue))
    }

    /// Opens a producer that was configured with [`asynchronous`](Self::asynchronous)`().producer(queue)`.
    ///
    /// # Errors
    /// Returns the same errors as [`ProducerBuilder::open`].
    #[inline]
    pub fn open_producer(&self, builder: ProducerBuilder) -> Result<Producer, Error> {
        let producer = self.engine.wait(builder.open())?;
        Ok(Producer::new(self.engine.clone(), producer))
    }

    /// Attaches a consumer with default settings.
    ///
    /// # Errors
    /// Returns the same errors as [`ConsumerBuilder::open`].
    pub fn consumer(&self, queue: impl AsRef<str>) -> Result<Consumer, Error> {
        self.open_consumer(self.client.consumer(queue))
    }

    /// Attaches a consumer that was configured with [`asynchronous`](Self::asynchronous)`().consumer(queue)`.
    ///
    /// # Errors
    /// Returns the same errors as [`ConsumerBuilder::open`].
    #[inline]
    pub fn open_consumer(&self, builder: ConsumerBuilder) -> Result<Consumer, Error> {
        let consumer = self.engine.wait(builder.open())?;
        Ok(Consumer::new(self.engine.clone(), consumer))
    }

    /// Returns a receiver, which polls for messages with unary calls instead of a stream.
    #[must_use]
    pub fn receiver(&self, queue: impl AsRef<str>) -> Receiver {
        let receiver = self.engine.wait(async { self.client.receiver(queue) });
        Receiver::new(self.engine.clone(), receiver)
    }

    /// Returns a handle for managing queues and the cluster.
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
