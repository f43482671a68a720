//! The load target for Phalanx, which uses its Rust client.

use phalanx_client::{Client, Confirmation, Message, QueueSettings};

use super::{Consumer, Delivery, Producer, SendError, Target};
use crate::Error;

/// A Phalanx cluster.
#[derive(Clone, Debug)]
pub struct Phalanx {
    client: Client,
    /// Addresses to which producers and consumers connect; empty: they share the connection of `client`.
    addresses: Vec<String>,
}

impl Phalanx {
    /// Creates a target whose producers and consumers share the connections of a client.
    pub fn sharing(client: Client) -> Self {
        Self { client, addresses: Vec::new() }
    }

    /// Creates a target whose producers and consumers have their own connections.
    ///
    /// # Errors
    /// When no node answers in time.
    pub async fn connect(addresses: Vec<String>) -> Result<Self, Error> {
        Ok(Self { client: Client::connect(addresses.clone()).await?, addresses })
    }

    /// The client for administration.
    pub fn client(&self) -> &Client {
        &self.client
    }

    async fn own_client(&self) -> Result<Client, Error> {
        if self.addresses.is_empty() {
            return Ok(self.client.clone());
        }
        Ok(Client::connect(self.addresses.clone()).await?)
    }
}

impl Target for Phalanx {
    type Producer = PhalanxProducer;
    type Consumer = phalanx_client::Consumer;

    async fn create_queue(&self, queue: &str) -> Result<(), Error> {
        self.client.admin().create_queue(queue, QueueSettings::default()).await?;
        Ok(())
    }

    async fn delete_queue(&self, queue: &str) -> Result<(), Error> {
        self.client.admin().delete_queue(queue).await?;
        Ok(())
    }

    async fn producer(&self, queue: &str, window: usize) -> Result<Self::Producer, Error> {
        let client = self.own_client().await?;
        let producer = client.producer(queue).window(window).open().await?;
        Ok(PhalanxProducer(producer))
    }

    async fn consumer(&self, queue: &str, window: usize) -> Result<Self::Consumer, Error> {
        let client = self.own_client().await?;
        let window = u32::try_from(window).unwrap_or(u32::MAX);
        Ok(client.consumer(queue).window(window).open().await?)
    }
}

/// Adapts a [`phalanx_client::Producer`] to the load generator.
#[derive(Debug)]
pub struct PhalanxProducer(phalanx_client::Producer);

impl Producer for PhalanxProducer {
    type Confirmation = PhalanxConfirmation;

    async fn send(&mut self, body: Vec<u8>) -> Result<Self::Confirmation, SendError> {
        self.0.enqueue(Message::new(body)).await.map(PhalanxConfirmation).map_err(send_error)
    }

    async fn close(self) -> Result<(), Error> {
        // The confirmations have reported the result of each message.
        drop(self.0.close().await);
        Ok(())
    }
}

/// Adapts a [`phalanx_client::Confirmation`] to the load generator.
#[derive(Debug)]
pub struct PhalanxConfirmation(Confirmation);

impl Future for PhalanxConfirmation {
    type Output = Result<(), SendError>;

    fn poll(
        mut self: std::pin::Pin<&mut Self>,
        cx: &mut std::task::Context<'_>,
    ) -> std::task::Poll<Self::Output> {
        std::pin::Pin::new(&mut self.0).poll(cx).map(|sent| sent.map(drop).map_err(send_error))
    }
}

fn send_error(error: phalanx_client::Error) -> SendError {
    use phalanx_client::Error;
    let message = error.to_string();
    match error {
        Error::OutcomeUnknown { .. } | Error::ProducerForgotten { .. } => SendError::Unknown { message },
        Error::Closed | Error::QueueGone { .. } | Error::QueueNotFound { .. } | Error::Denied { .. } => {
            SendError::Broken { message }
        }
        other => SendError::Refused { retry_after: other.retry_after(), message },
    }
}

impl Consumer for phalanx_client::Consumer {
    type Delivery = phalanx_client::Delivery;

    async fn next(&mut self) -> Result<Option<Self::Delivery>, Error> {
        Ok(phalanx_client::Consumer::next(self).await.transpose()?)
    }

    async fn close(self) -> Result<(), Error> {
        Ok(phalanx_client::Consumer::close(self).await?)
    }
}

impl Delivery for phalanx_client::Delivery {
    fn body(&self) -> &[u8] {
        phalanx_client::Delivery::body(self)
    }

    fn is_repeated(&self) -> bool {
        self.attempt() > 1
    }

    async fn ack(self) -> Result<(), Error> {
        // Do not wait for the response: the consumer's window already limits what is in flight.
        drop(phalanx_client::Delivery::ack(self));
        Ok(())
    }
}
