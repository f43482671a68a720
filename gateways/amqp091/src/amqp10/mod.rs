//! Exposes this gateway's users, exchanges and queues to the AMQP 1.0 gateway.

mod listing;
mod publish;
mod session;

use std::sync::Arc;

use futures::future::BoxFuture;
use phalanx_amqp10_wire::{Map, Value};
use phalanx_client::{Admin, Error as ClientError, ResourceKind};
use phalanx_gateway::{Credentials, Gateway as _, LoginError, LoginOrigin, Scope};
use phalanx_gateway_amqp10_kit::port::OpenClient;
use phalanx_gateway_amqp10_kit::rabbitmq::{Broker, Listing, Login, QueueRules, Response, Session};
use phalanx_gateway_amqp10_kit::{Condition, Error};

use crate::topology::DeclaredQueue;
use crate::{AmqpGateway, ReplyCode, ReplyError};
use listing::ListedConnection;
use session::Amqp10Session;

/// RabbitMQ's clients refuse one below 4.0, and the one for Java renews no token below 4.1.
const VERSION: &str = "4.1.0";
/// RabbitMQ's clients use direct reply-to from this one on. With 4.3 they would wait to be told which
/// single active consumer is the active one.
const DIRECT_REPLY_TO_VERSION: &str = "4.2.0";

impl Broker for AmqpGateway {
    fn properties(&self) -> Map {
        let settings = self.settings();
        let version = if self.offers_direct_reply_to() { DIRECT_REPLY_TO_VERSION } else { VERSION };
        Map::new()
            .with(Value::symbol("product"), settings.product.as_str())
            .with(Value::symbol("version"), version)
            .with(Value::symbol("platform"), concat!("Phalanx ", env!("CARGO_PKG_VERSION")))
            .with(Value::symbol("node"), settings.node_name.as_str())
            .with(Value::symbol("cluster_name"), self.state().cluster_name().as_str())
    }

    fn offers_direct_reply_to(&self) -> bool {
        self.settings().amqp10_direct_reply_to
    }

    fn log_in<'a>(
        &'a self,
        credentials: Credentials<'a>,
        origin: LoginOrigin,
    ) -> BoxFuture<'a, Result<Login, LoginError>> {
        Box::pin(async move {
            let login = self.logins().log_in(credentials, origin).await?;
            Ok(Login { caller: login.caller, is_imported: login.imported_tags.is_some() })
        })
    }

    fn rules_of<'a>(&'a self, namespace: &'a str, queue: &'a str) -> Response<'a, QueueRules> {
        Box::pin(async move {
            match read_rules(&self.callers().own().in_namespace(namespace).admin(), queue).await {
                Err(error) if error.is_queue_missing() || matches!(error, ClientError::Invalid { .. }) => {
                    Ok(QueueRules::OfAddress)
                }
                rules => Ok(rules?),
            }
        })
    }

    fn note_listener(&self) {
        self.registry().note_amqp10();
    }

    fn list<'a>(
        &'a self,
        client: &OpenClient,
        scope: &Scope,
        idle_timeout_ms: u32,
    ) -> Response<'a, Arc<dyn Listing>> {
        ListedConnection::admit(self, client, scope, idle_timeout_ms)
    }

    fn open<'a>(&'a self, login: Login, namespace: &'a str) -> Response<'a, Arc<dyn Session>> {
        Box::pin(async move {
            let session = self.topology().open_as(&login.caller, login.is_imported, namespace).await?;
            session.check_connect()?;
            Ok(Arc::new(Amqp10Session::new(self.state(), session)) as Arc<dyn Session>)
        })
    }
}

async fn read_rules(admin: &Admin, queue: &str) -> Result<QueueRules, ClientError> {
    let (kind, declaration) = admin.declaration_of(queue).await?;
    let is_stream =
        kind == ResourceKind::Topic && !declaration.is_recognised && declaration.gateway == AmqpGateway::NAME;
    if kind != ResourceKind::Queue && !is_stream {
        return Ok(QueueRules::OfAddress);
    }
    if !declaration.is_recognised {
        return Ok(if declaration.gateway == AmqpGateway::NAME {
            QueueRules::RabbitMq
        } else {
            QueueRules::Own
        });
    }
    let is_annotated = DeclaredQueue::of(&admin.queue_info(queue).await?.queue).is_some();
    Ok(if is_annotated { QueueRules::OlderRabbitMq } else { QueueRules::OfAddress })
}

impl From<ReplyError> for Error {
    fn from(error: ReplyError) -> Self {
        let condition = match error.code {
            ReplyCode::AccessRefused => Condition::UnauthorizedAccess,
            ReplyCode::NotFound => Condition::NotFound,
            ReplyCode::ResourceLocked => Condition::ResourceLocked,
            ReplyCode::PreconditionFailed => Condition::PreconditionFailed,
            _ if error.is_transient() => Condition::ServerBusy,
            ReplyCode::NotAllowed => Condition::NotAllowed,
            ReplyCode::NotImplemented => Condition::NotImplemented,
            ReplyCode::ConnectionForced => Condition::DetachForced,
            _ => Condition::InternalError,
        };
        Self::new(condition, error.text)
    }
}
