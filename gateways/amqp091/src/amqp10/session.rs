//! An AMQP 1.0 connection in its virtual host.

use std::sync::Arc;

use futures::future::BoxFuture;
use phalanx_amqp10_wire::Message as Amqp10Message;
use phalanx_client::{Client, Message};
use phalanx_gateway::log_reader::LogReader;
use phalanx_gateway::publish::Sender;
use phalanx_gateway_amqp10_kit::Error;
use phalanx_gateway_amqp10_kit::delivery::RetryDelay;
use phalanx_gateway_amqp10_kit::rabbitmq::streams::StreamRequest;
use phalanx_gateway_amqp10_kit::rabbitmq::{self, Address, AttachedQueue, Replies, Response};
use phalanx_gateway_amqp10_kit::send::PendingTransfer;

use super::publish::exchange_and_key;
use crate::codec::FieldTable;
use crate::connection::Account;
use crate::gateway::GatewayState;
use crate::publish::ReplyAddress;
use crate::topology::{DelayedRetry, Destination, QueueDeclaration, Session};
use crate::{ReplyError, management, message};

const ATTACH: &str = "amqp10/attach";
static NO_ARGUMENTS: FieldTable = FieldTable(Vec::new());

pub(super) struct Amqp10Session {
    pub(super) gateway: Arc<GatewayState>,
    pub(super) session: Session,
    pub(super) sender: Arc<Sender>,
    /// Sends to the queues for which RabbitMQ's rules do not hold.
    pub(super) general_sender: Arc<Sender>,
}

impl Amqp10Session {
    pub(super) fn new(gateway: Arc<GatewayState>, session: Session) -> Self {
        Self { sender: session.sender(), general_sender: session.general_sender(), gateway, session }
    }

    async fn require_queue(&self, address: &Address, name: &str, durable: bool) -> Result<(), ReplyError> {
        let queues = self.session.queues();
        if queues.exists(name).await? {
            return Ok(());
        }
        if !matches!(address, Address::DeclaredQueue(_)) {
            return Err(queues.not_found(name));
        }
        let declaration =
            QueueDeclaration { durable, exclusive: false, auto_delete: false, arguments: &NO_ARGUMENTS };
        Box::pin(queues.declare(name, declaration)).await.map(drop)
    }

    fn retry_delay(&self, queue: &str, declared: DelayedRetry) -> RetryDelay {
        let session = self.session.clone();
        let queue = queue.to_owned();
        Arc::new(move |is_failure: bool, earlier_failures: u32| {
            session.queues().retry_delay(&queue, declared, is_failure, earlier_failures)
        })
    }

    /// Binds a new queue, and returns its name.
    async fn subscribe(&self, exchange: &str, key: &str) -> Result<String, ReplyError> {
        let queues = self.session.queues();
        let declaration =
            QueueDeclaration { durable: false, exclusive: true, auto_delete: true, arguments: &NO_ARGUMENTS };
        let name = queues.declare("", declaration).await?.name;
        let bound = async {
            self.session.check_read(&name, ATTACH)?;
            self.session.bindings().add(exchange, Destination::Queue(name.clone()), key, &NO_ARGUMENTS).await
        };
        if let Err(error) = bound.await {
            queues.delete(&name, false, false).await?;
            return Err(error);
        }
        Ok(name)
    }
}

impl rabbitmq::Session for Amqp10Session {
    fn client(&self) -> &Client {
        self.session.client()
    }

    fn attach_sender<'a>(&'a self, address: &'a Address, is_durable: bool) -> Response<'a, ()> {
        Box::pin(async move {
            let (exchange, key) = exchange_and_key(address, "")?;
            if exchange.is_empty() && ReplyAddress::parse(key).is_some() {
                return Ok(self.session.check_reply()?);
            }
            self.session.exchanges().check_publish(exchange, address.queue()).await?;
            if let Some(name) = address.queue() {
                self.require_queue(address, name, is_durable).await?;
            }
            Ok(())
        })
    }

    fn publish<'a>(
        &'a self,
        address: &'a Address,
        message: Message,
        transfer: PendingTransfer,
    ) -> BoxFuture<'a, ()> {
        Box::pin(self.send_to_queues(address, message, transfer))
    }

    fn route<'a>(&'a self, address: &'a Address, message: Message) -> Response<'a, Vec<(Arc<str>, Message)>> {
        Box::pin(self.copies(address, message))
    }

    fn attach_receiver<'a>(&'a self, address: &'a Address, is_durable: bool) -> Response<'a, AttachedQueue> {
        Box::pin(async move {
            match address {
                Address::Queue(name)
                | Address::ForeignQueue(name)
                | Address::OlderQueue(name)
                | Address::DeclaredQueue(name) => {
                    self.session.check_read(name, ATTACH)?;
                    self.require_queue(address, name, is_durable).await?;
                    let status = self.session.queues().check(name).await?;
                    let retry_delay = status.retry.map(|declared| self.retry_delay(name, declared));
                    let stream_uid = status.is_stream.then_some(status.uid);
                    Ok(AttachedQueue {
                        name: status.name,
                        is_quorum: status.is_quorum,
                        stream_uid,
                        retry_delay,
                    })
                }
                Address::ExchangeV1 { name, key: Some(key) } => {
                    let name = self.subscribe(name, key).await?;
                    Ok(AttachedQueue { name, is_quorum: false, stream_uid: None, retry_delay: None })
                }
                _ => Err(Error::argument("An exchange is no source. Bind a queue, and use /queues/QUEUE.")),
            }
        })
    }

    fn read_stream<'a>(&'a self, name: &'a str, uid: u64, request: StreamRequest) -> Response<'a, LogReader> {
        let memory = &self.gateway.delivery_memory;
        Box::pin(async move { Ok(self.session.queues().read_stream(name, uid, request, memory).await?) })
    }

    fn attach_requester(&self) -> Response<'_, Replies> {
        Box::pin(async move {
            let account = Account::new(&self.gateway.retained_memory);
            let mut inbox = self.gateway.replies.open_inbox(account).await?;
            let queue = inbox.address.to_string();
            let messages = futures::stream::poll_fn(move |context| inbox.poll_next(context));
            Ok(Replies { queue, messages: Box::pin(messages) })
        })
    }

    fn ranks_receivers<'a>(&'a self, queue: &'a str) -> Response<'a, bool> {
        Box::pin(async move { Ok(self.session.queues().check_cached(queue).await?.ranks_consumers()) })
    }

    fn detach_receiver<'a>(&'a self, address: &'a Address, queue: &'a str) -> BoxFuture<'a, bool> {
        Box::pin(async move {
            let queues = self.session.queues();
            if address.queue().is_none()
                && let Err(error) = queues.delete(queue, false, false).await
            {
                tracing::debug!(%error, queue, "the queue of a link ends with its connection");
            }
            queues.consumer_ended(queue).await;
            queues.exists(queue).await == Ok(false)
        })
    }

    fn convert(&self, queue: &str, stored: &Message, delivery: &mut Amqp10Message) {
        message::amqp10::convert_delivery(queue, stored, delivery);
    }

    fn manage(&self, request: Amqp10Message) -> BoxFuture<'_, Amqp10Message> {
        Box::pin(management::amqp10::respond(&self.session, &self.gateway.replies, request))
    }

    fn locked_out<'a>(&'a self, queue: Option<&'a str>) -> BoxFuture<'a, ()> {
        Box::pin(self.session.locked_out(move || Vec::from_iter(queue.map(str::to_owned))))
    }

    fn lost(&self) -> BoxFuture<'_, ()> {
        Box::pin(self.session.lost())
    }

    fn close(&self) -> BoxFuture<'_, ()> {
        Box::pin(self.session.close())
    }
}
