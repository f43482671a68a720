//! Binding and unbinding.

use phalanx_client::AccessAction;

use super::Matching;
use super::consistent_hash::check_weight;
use super::headers::check_match_argument;
use crate::codec::{FieldTable, SHORT_STRING_BYTES_MAX};
use crate::topology::dead_letters::store_grants;
use crate::topology::errors::{Result, precondition_failed};
use crate::topology::records::{Binding, Destination, Entry, Exchange, created_ms};
use crate::topology::sweep::Inventory;
use crate::topology::{DeclaredQueue, Session, arguments};

/// The bindings of a virtual host, for the caller of a session.
#[derive(Clone, Copy)]
pub(crate) struct Bindings<'a> {
    session: &'a Session,
}

impl<'a> Bindings<'a> {
    pub(in crate::topology) fn new(session: &'a Session) -> Self {
        Self { session }
    }

    /// Adds a binding, unless it exists. When this returns, all gateways route with it.
    pub(crate) async fn add(
        self,
        source: &str,
        destination: Destination,
        key: &str,
        arguments: &FieldTable,
    ) -> Result<()> {
        let records = &self.session.host.records;
        let mut binding = self.authorized_binding(source, destination, key, arguments, "amqp/bind").await?;
        self.session.check_subscribe(source, "amqp/bind")?;
        let exchange = self.session.exchanges().get(source).await?;
        match &binding.destination {
            Destination::Queue(name) => {
                binding.queue_created_ms = created_ms(&self.session.queues().usable(name).await?.queue)
            }
            Destination::Exchange(name) => self.session.exchanges().check(name).await?,
        }
        check_fits(&binding, &exchange)?;
        let bound = match &binding.destination {
            Destination::Queue(name) => Some(name.clone()),
            Destination::Exchange(_) => None,
        };
        let entry = Entry::Binding(binding);
        let is_new = loop {
            let stored = records.read().entries.get(&entry.key()).cloned();
            if stored.as_ref().is_some_and(|stored| stored.entry == entry) {
                break false;
            }
            if records.put(&entry, stored.map(|stored| stored.version)).await? {
                break true;
            }
        };
        if exchange.auto_delete && (is_new || exchange.is_redeclared) {
            // A new version stops, or undoes, a deletion by a gateway that saw no binding.
            records.put(&Entry::Exchange(Exchange { is_redeclared: false, ..exchange }), None).await?;
        }
        let dead_lettering = records.read().queues_with_declarer(Some(source));
        Box::pin(store_grants(&self.session.host, dead_lettering, bound.as_deref())).await?;
        records.wait_until_effective().await;
        Ok(())
    }

    /// Makes the checks of [`Self::add`], except that both ends exist. Returns whether the binding is new.
    pub(crate) async fn plan(self, wanted: &Binding) -> Result<bool> {
        let host = &self.session.host;
        let Binding { source, destination, routing_key, arguments, .. } = wanted;
        let table = arguments::to_table(arguments);
        let mut binding =
            self.authorized_binding(source, destination.clone(), routing_key, &table, "amqp/bind").await?;
        self.session.check_subscribe(source, "amqp/bind")?;
        if let Destination::Queue(name) = destination
            && let Some(info) = host.queues.info(name).await?
        {
            self.session.owner.check_may_use(host.queue(name), DeclaredQueue::of(&info.queue).as_ref())?;
            binding.queue_created_ms = created_ms(&info.queue);
        }
        host.records.sync().await?;
        let records = host.records.read();
        let Some(exchange) = records.exchanges.get(source) else { return Ok(true) };
        check_fits(&binding, exchange)?;
        Ok(records.entries.get(&binding.key()).is_none_or(|stored| stored.entry != Entry::Binding(binding)))
    }

    /// A binding that the caller may see. Its queue may be gone.
    pub(crate) async fn find(self, is_wanted: impl Fn(&Binding) -> bool) -> Result<Option<Binding>> {
        self.session.host.records.sync().await?;
        let table = self.session.host.records.read();
        let found = table.entries.values().find_map(|stored| match &stored.entry {
            Entry::Binding(binding) if is_wanted(binding) => Some(binding.clone()),
            _ => None,
        });
        Ok(found.filter(|binding| self.is_visible(binding)))
    }

    /// Removes a binding, if it exists.
    pub(crate) async fn remove(
        self,
        source: &str,
        destination: Destination,
        key: &str,
        arguments: &FieldTable,
    ) -> Result<()> {
        let binding = self.authorized_binding(source, destination, key, arguments, "amqp/unbind").await?;
        let records = &self.session.host.records;
        records.sync().await?;
        let stored = records.read().entries.get(&binding.key()).cloned();
        // RabbitMQ asks who owns an exclusive queue only if there is a binding to remove.
        if stored.is_some()
            && let Destination::Queue(name) = &binding.destination
        {
            self.session.queues().find_usable(name).await?;
        }
        records.remove_entries(stored.into_iter().collect()).await?;
        records.wait_until_effective().await;
        Ok(())
    }

    /// The bindings of which the caller may see both ends.
    pub(crate) async fn list(self) -> Result<Vec<Binding>> {
        let mut bindings: Vec<_> =
            Inventory::read(&self.session.host).await?.live_bindings().cloned().collect();
        bindings.retain(|binding| self.is_visible(binding));
        bindings.sort_by_cached_key(|binding| {
            (binding.source.clone(), binding.routing_key.clone(), binding.id())
        });
        Ok(bindings)
    }

    fn is_visible(self, binding: &Binding) -> bool {
        self.session.may_see(&binding.source) && self.session.may_see(binding.destination.name())
    }

    /// A binding reads from its source, and decides what its destination gets.
    async fn authorized_binding(
        self,
        source: &str,
        destination: Destination,
        key: &str,
        arguments: &FieldTable,
        operation: &'static str,
    ) -> Result<Binding> {
        let target = match &destination {
            Destination::Queue(name) => self.session.host.queue(name),
            Destination::Exchange(name) => self.session.exchanges().named(name)?,
        };
        self.session.authorize(AccessAction::Receive, self.session.exchanges().named(source)?, operation)?;
        let grant = self.session.authorize(AccessAction::Send, target, operation)?;
        let is_temporary = matches!(destination, Destination::Queue(_))
            && self.session.queues().is_audited_as_temporary(destination.name()).await;
        self.session.authorize_configure_by(grant, target, operation, is_temporary)?;
        if key.len() > SHORT_STRING_BYTES_MAX {
            return Err(precondition_failed(format!(
                "a routing key has at most {SHORT_STRING_BYTES_MAX} bytes"
            )));
        }
        let arguments = arguments::from_table(arguments);
        Ok(Binding {
            source: source.to_owned(),
            destination,
            routing_key: key.to_owned(),
            arguments,
            queue_created_ms: 0,
        })
    }
}

fn check_fits(binding: &Binding, source: &Exchange) -> Result<()> {
    match Matching::of(source) {
        Some(Matching::Headers) => check_match_argument(&binding.arguments),
        Some(Matching::ConsistentHash) => check_weight(&binding.routing_key),
        _ => Ok(()),
    }
}
