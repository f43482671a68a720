//! The methods of the `exchange` and `queue` classes. `topology/` implements them.

use super::Channel;
use crate::codec::Method;
use crate::codec::method::{
    ExchangeBindOk, ExchangeDeclare, ExchangeDeclareOk, ExchangeDeleteOk, ExchangeUnbindOk, QueueBindOk,
    QueueDeclare, QueueDeclareOk, QueueDeleteOk, QueuePurgeOk, QueueUnbindOk,
};
use crate::error::{ReplyCode, ReplyError};
use crate::publish::{REPLY_TO, ReplyAddress};
use crate::topology::{Destination, ExchangeDeclaration, QueueDeclaration, without_line_ends};

impl Channel {
    pub(super) async fn change_topology(&mut self, mut method: Method) -> Result<(), ReplyError> {
        remove_line_ends(&mut method);
        // Messages are routed when they are published, so only what counts or removes them must wait.
        if matches!(method, Method::QueueDeclare(_) | Method::QueuePurge(_) | Method::QueueDelete(_)) {
            self.flush().await?;
        }
        let session = &self.connection.session;
        match method {
            Method::ExchangeDeclare(declare) => self.declare_exchange(&declare).await?,
            Method::ExchangeDelete(delete) => {
                session.exchanges().delete(&delete.exchange, delete.if_unused).await?;
                self.answer(delete.no_wait, ExchangeDeleteOk {});
            }
            Method::ExchangeBind(bind) => {
                let destination = Destination::Exchange(bind.destination);
                session.bindings().add(&bind.source, destination, &bind.routing_key, &bind.arguments).await?;
                self.answer(bind.no_wait, ExchangeBindOk {});
            }
            Method::ExchangeUnbind(unbind) => {
                let destination = Destination::Exchange(unbind.destination);
                session
                    .bindings()
                    .remove(&unbind.source, destination, &unbind.routing_key, &unbind.arguments)
                    .await?;
                self.answer(unbind.no_wait, ExchangeUnbindOk {});
            }
            Method::QueueDeclare(declare) => {
                let declared = self.declare_queue(&declare).await?;
                self.last_declared = Some(declared.queue.clone());
                self.answer(declare.no_wait, declared);
            }
            Method::QueueBind(bind) => {
                let (destination, key) = self.binding(bind.queue, bind.routing_key)?;
                session.bindings().add(&bind.exchange, destination, &key, &bind.arguments).await?;
                self.answer(bind.no_wait, QueueBindOk {});
            }
            Method::QueueUnbind(unbind) => {
                let (destination, key) = self.binding(unbind.queue, unbind.routing_key)?;
                session.bindings().remove(&unbind.exchange, destination, &key, &unbind.arguments).await?;
                self.send(QueueUnbindOk {});
            }
            Method::QueuePurge(purge) => {
                let message_count = session.queues().purge(&self.queue_name(purge.queue)?).await?;
                self.answer(purge.no_wait, QueuePurgeOk { message_count });
            }
            Method::QueueDelete(delete) => {
                let queue = self.queue_name(delete.queue)?;
                let message_count =
                    session.queues().delete(&queue, delete.if_unused, delete.if_empty).await?;
                self.answer(delete.no_wait, QueueDeleteOk { message_count });
            }
            other => {
                let text = format!("unexpected '{}' on channel {}", other.name(), self.number);
                return Err(ReplyError::new(ReplyCode::CommandInvalid, text));
            }
        }
        Ok(())
    }

    /// An empty name stands for the queue that was declared last on this channel.
    pub(super) fn queue_name(&self, name: String) -> Result<String, ReplyError> {
        if !name.is_empty() {
            return Ok(name);
        }
        self.last_declared
            .clone()
            .ok_or_else(|| ReplyError::new(ReplyCode::NotFound, "no previously declared queue"))
    }

    /// If the name and the key are both empty, both stand for the queue that was declared last.
    fn binding(&self, queue: String, key: String) -> Result<(Destination, String), ReplyError> {
        let key = if queue.is_empty() { self.queue_name(key)? } else { key };
        Ok((Destination::Queue(self.queue_name(queue)?), key))
    }

    async fn declare_exchange(&self, method: &ExchangeDeclare) -> Result<(), ReplyError> {
        let ExchangeDeclare { ref kind, durable, auto_delete, internal, ref arguments, .. } = *method;
        let session = &self.connection.session;
        if method.passive {
            session.exchanges().check(&method.exchange).await?;
        } else {
            let declaration = ExchangeDeclaration { kind, durable, auto_delete, internal, arguments };
            session.exchanges().declare(&method.exchange, declaration).await?;
        }
        self.answer(method.no_wait, ExchangeDeclareOk {});
        Ok(())
    }

    async fn declare_queue(&self, method: &QueueDeclare) -> Result<QueueDeclareOk, ReplyError> {
        let QueueDeclare { ref queue, durable, exclusive, auto_delete, ref arguments, .. } = *method;
        let session = &self.connection.session;
        // Clients ask in this way whether there is direct reply-to, and whether a requester still waits.
        if queue.starts_with(REPLY_TO) {
            let exists = match ReplyAddress::parse(queue) {
                Some(address) => self.connection.gateway.replies.is_reachable(address).await,
                None => queue == REPLY_TO,
            };
            let declared = QueueDeclareOk { queue: queue.clone(), message_count: 0, consumer_count: 1 };
            return if exists { Ok(declared) } else { Err(session.queues().not_found(queue)) };
        }
        let status = if method.passive {
            session.queues().declare_passively(&self.queue_name(queue.clone())?).await?
        } else {
            session
                .queues()
                .declare(queue, QueueDeclaration { durable, exclusive, auto_delete, arguments })
                .await?
        };
        Ok(QueueDeclareOk {
            queue: status.name,
            message_count: status.messages,
            consumer_count: status.consumers,
        })
    }
}

fn remove_line_ends(method: &mut Method) {
    let names = match method {
        Method::ExchangeDeclare(declare) => vec![&mut declare.exchange],
        Method::ExchangeDelete(delete) => vec![&mut delete.exchange],
        Method::ExchangeBind(bind) => vec![&mut bind.source, &mut bind.destination],
        Method::ExchangeUnbind(unbind) => vec![&mut unbind.source, &mut unbind.destination],
        Method::QueueDeclare(declare) => vec![&mut declare.queue],
        Method::QueueDelete(delete) => vec![&mut delete.queue],
        Method::QueueBind(bind) => vec![&mut bind.exchange, &mut bind.queue],
        Method::QueueUnbind(unbind) => vec![&mut unbind.exchange, &mut unbind.queue],
        _ => return,
    };
    for name in names {
        let cleaned = without_line_ends(name);
        // An empty name would stand for the queue that was declared last.
        if !cleaned.is_empty() {
            *name = cleaned;
        }
    }
}
