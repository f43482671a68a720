//! The RabbitMQ side of a connection, which opens its virtual host with the first link that needs it.

use std::sync::Arc;
use std::time::Duration;

use phalanx_amqp10_wire::{Error as AmqpError, condition};
use phalanx_gateway_amqp10_kit::port::forced;
use phalanx_gateway_amqp10_kit::rabbitmq::{Login, Session};
use tokio::sync::{Notify, OnceCell};

use super::management::ResponseLinks;
use crate::{Condition, Error, Scope};

/// Exclusive queues that are not deleted in this time are left to the sweep.
const CLOSE_WAIT: Duration = Duration::from_secs(10);

#[derive(Default)]
pub(crate) struct HostConnection {
    /// Whether the login used a password imported from RabbitMQ: see [`Login::is_imported`].
    is_imported: bool,
    pub(super) session: OnceCell<Arc<dyn Session>>,
    opened: Notify,
    pub(super) response_links: ResponseLinks,
}

impl HostConnection {
    pub(crate) fn new(is_imported: bool) -> Self {
        Self { is_imported, ..Self::default() }
    }

    /// Resolves when the connection must end. Only one task may wait for it.
    pub(crate) async fn ended(&self) -> AmqpError {
        let session = loop {
            match self.session.get() {
                Some(session) => break session,
                None => self.opened.notified().await,
            }
        };
        tokio::select! {
            () = session.lost() => forced("The virtual host has stopped, or the exclusive queues are gone."),
            () = session.locked_out(None) => {
                AmqpError::new(condition::UNAUTHORIZED_ACCESS, "Access to the virtual host was withdrawn.")
            }
        }
    }

    pub(crate) async fn close(&self) {
        if let Some(session) = self.session.get() {
            let _ = tokio::time::timeout(CLOSE_WAIT, session.close()).await;
        }
    }
}

pub(crate) async fn session(scope: &Scope) -> Result<Arc<dyn Session>, Error> {
    let Some(broker) = &scope.state.rabbitmq else {
        let reason =
            "RabbitMQ's addresses need its gateway: set gateway.amqp.listen. It can share this port.";
        return Err(Error::new(Condition::NotImplemented, reason));
    };
    let connection = &scope.connection.rabbitmq;
    let login = || Login { caller: scope.caller.clone(), is_imported: connection.is_imported };
    let session = connection.session.get_or_try_init(|| broker.open(login(), &scope.namespace)).await?;
    connection.opened.notify_one();
    Ok(Arc::clone(session))
}

/// Comes before each use of a node that is not RabbitMQ's.
pub(crate) fn require_own_password(scope: &Scope) -> Result<(), Error> {
    if scope.connection.rabbitmq.is_imported {
        return Err(Error::unauthorized(
            "A password from RabbitMQ opens only its own queues, and addresses like /queues/QUEUE.",
        ));
    }
    Ok(())
}
