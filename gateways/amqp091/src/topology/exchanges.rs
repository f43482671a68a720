//! Declaring and deleting exchanges.

use phalanx_client::AccessAction;

use super::errors::{ObjectName, Result, access_refused, precondition_failed};
use super::records::{Entry, Exchange, exchange_key};
use super::routing::{ALTERNATE_EXCHANGE, DELAYED_KIND, DELAYED_TYPE, Matching};
use super::{Session, arguments};
use crate::codec::FieldTable;

const DECLARE: &str = "amqp/exchange.declare";

/// What `exchange.declare` asks for.
#[derive(Clone, Copy)]
pub(crate) struct ExchangeDeclaration<'a> {
    pub(crate) kind: &'a str,
    pub(crate) durable: bool,
    pub(crate) auto_delete: bool,
    pub(crate) internal: bool,
    pub(crate) arguments: &'a FieldTable,
}

impl Session {
    /// Creates an exchange, or checks that the one with this name is equivalent.
    pub(crate) async fn declare_exchange(
        &self,
        name: &str,
        declaration: ExchangeDeclaration<'_>,
    ) -> Result<()> {
        let (host, object) = (&self.host, self.named_exchange(name)?);
        let ExchangeDeclaration { kind, durable, auto_delete, internal, arguments } = declaration;
        let arguments = arguments::from_table(arguments);
        let wanted = Exchange {
            name: name.to_owned(),
            kind: kind.to_owned(),
            durable,
            auto_delete,
            internal,
            arguments,
        };
        check_valid(object, &wanted)?;
        host.mirror.sync().await?;
        if self.may_see(name)
            && let Some(current) = host.mirror.read().exchanges.get(name)
        {
            return check_equivalent(object, &wanted, current);
        }
        self.authorize(AccessAction::Manage, object, DECLARE)?;
        object.check_new()?;
        if let Some(alternate) = arguments::text(&wanted.arguments, ALTERNATE_EXCHANGE) {
            self.authorize(AccessAction::Receive, object, DECLARE)?;
            self.authorize(AccessAction::Send, host.exchange(alternate), DECLARE)?;
        }
        host.remove_bindings_of_deleted(name).await?;
        host.put(&Entry::Exchange(wanted.clone()), Some(0)).await?;
        // Another client may have been first.
        host.mirror
            .read()
            .exchanges
            .get(name)
            .map_or(Ok(()), |current| check_equivalent(object, &wanted, current))
    }

    /// Checks that an exchange exists.
    pub(crate) async fn check_exchange(&self, name: &str) -> Result<()> {
        self.named_exchange(name)?;
        self.exchange(name).await.map(drop)
    }

    pub(crate) async fn exchange(&self, name: &str) -> Result<Exchange> {
        let object = self.host.exchange(name);
        self.authorize(AccessAction::Observe, object, DECLARE)?;
        self.host.mirror.sync().await?;
        self.host.mirror.read().exchanges.get(name).cloned().ok_or_else(|| object.not_found())
    }

    /// The exchanges that the caller may see, by name.
    pub(crate) async fn exchanges(&self) -> Result<Vec<Exchange>> {
        self.host.mirror.sync().await?;
        let mut exchanges: Vec<_> = self.host.mirror.read().exchanges.values().cloned().collect();
        exchanges.retain(|exchange| self.may_see(&exchange.name));
        exchanges.sort_by(|left, right| left.name.cmp(&right.name));
        Ok(exchanges)
    }

    /// Deletes an exchange with its bindings, if it exists.
    pub(crate) async fn delete_exchange(&self, name: &str, if_unused: bool) -> Result<()> {
        let (host, object) = (&self.host, self.named_exchange(name)?);
        if name.starts_with("amq.") {
            return Err(access_refused(format!("deletion of system {object} not allowed")));
        }
        self.authorize(AccessAction::Manage, object, "amqp/exchange.delete")?;
        if if_unused && host.live_bindings().await?.iter().any(|binding| binding.source == name) {
            return Err(precondition_failed(format!("{object} in use")));
        }
        host.delete(&exchange_key(name), None).await?;
        host.remove_bindings_of_deleted(name).await?;
        host.mirror.wait_until_effective().await;
        Ok(())
    }

    /// An exchange other than the default one.
    pub(super) fn named_exchange<'a>(&'a self, name: &'a str) -> Result<ObjectName<'a>> {
        if name.is_empty() {
            return Err(access_refused("operation not permitted on the default exchange"));
        }
        Ok(self.host.exchange(name))
    }
}

fn check_valid(object: ObjectName<'_>, exchange: &Exchange) -> Result<()> {
    if Matching::of(exchange).is_none() {
        return Err(precondition_failed(match exchange.kind.as_str() {
            DELAYED_KIND => format!("Invalid argument, '{DELAYED_TYPE}' must be an existing exchange type"),
            kind => format!("unknown exchange type '{kind}'"),
        }));
    }
    match exchange
        .arguments
        .get(ALTERNATE_EXCHANGE)
        .filter(|value| !value.is_string())
        .map(arguments::type_name)
    {
        Some(kind) => Err(precondition_failed(format!(
            "invalid type '{kind}' for arg '{ALTERNATE_EXCHANGE}' in {object}"
        ))),
        None => Ok(()),
    }
}

fn check_equivalent(object: ObjectName<'_>, received: &Exchange, current: &Exchange) -> Result<()> {
    object.check_same("type", &received.kind, &current.kind)?;
    object.check_same("durable", received.durable, current.durable)?;
    object.check_same("auto_delete", received.auto_delete, current.auto_delete)?;
    object.check_same("internal", received.internal, current.internal)?;
    arguments::check_same(
        object,
        &[ALTERNATE_EXCHANGE, DELAYED_TYPE],
        &received.arguments,
        &current.arguments,
    )
}
