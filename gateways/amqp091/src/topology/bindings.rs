//! Binding and unbinding, and auto-delete exchanges, which go with their last binding.

use std::collections::BTreeSet;
use std::sync::Arc;

use phalanx_client::AccessAction;

use super::errors::{Result, precondition_failed};
use super::host::{VirtualHost, for_each};
use super::records::{Binding, Destination, Entry, created_ms, exchange_key};
use super::routing::{Matching, check_match_argument};
use super::table::StoredEntry;
use super::{Session, arguments};
use crate::codec::{FieldTable, SHORT_STRING_BYTES_MAX};

impl Session {
    /// Adds a binding, unless it exists. When this returns, all gateways route with it.
    pub(crate) async fn bind(
        &self,
        source: &str,
        destination: Destination,
        key: &str,
        arguments: &FieldTable,
    ) -> Result<()> {
        let host = &self.host;
        let mut binding = self.authorized_binding(source, destination, key, arguments, "amqp/bind")?;
        let exchange = self.exchange(source).await?;
        match &binding.destination {
            Destination::Queue(name) => {
                binding.queue_created_ms = created_ms(&self.usable_queue(name).await?.queue)
            }
            Destination::Exchange(name) => self.check_exchange(name).await?,
        }
        if Matching::of(&exchange) == Some(Matching::Headers) {
            check_match_argument(&binding.arguments)?;
        }
        let entry = Entry::Binding(binding);
        loop {
            let stored = host.mirror.read().entries.get(&entry.key()).cloned();
            if stored.as_ref().is_some_and(|stored| stored.entry == entry) {
                break;
            }
            if host.put(&entry, stored.map(|stored| stored.version)).await? {
                if exchange.auto_delete {
                    // A new version stops, or undoes, a deletion by a gateway that saw no binding.
                    host.put(&Entry::Exchange(exchange), None).await?;
                }
                break;
            }
        }
        host.mirror.wait_until_effective().await;
        Ok(())
    }

    /// Removes a binding, if it exists.
    pub(crate) async fn unbind(
        &self,
        source: &str,
        destination: Destination,
        key: &str,
        arguments: &FieldTable,
    ) -> Result<()> {
        let binding = self.authorized_binding(source, destination, key, arguments, "amqp/unbind")?;
        if let Destination::Queue(name) = &binding.destination {
            self.find_usable_queue(name).await?;
        }
        self.host.mirror.sync().await?;
        let stored = self.host.mirror.read().entries.get(&binding.key()).cloned();
        self.host.remove_entries(stored.into_iter().collect()).await?;
        self.host.mirror.wait_until_effective().await;
        Ok(())
    }

    /// The bindings of which the caller may see both ends.
    pub(crate) async fn bindings(&self) -> Result<Vec<Binding>> {
        let mut bindings = self.host.live_bindings().await?;
        bindings.retain(|binding| {
            let (Destination::Queue(name) | Destination::Exchange(name)) = &binding.destination;
            self.may_see(&binding.source) && self.may_see(name)
        });
        bindings.sort_by_cached_key(|binding| {
            (binding.source.clone(), binding.routing_key.clone(), binding.id())
        });
        Ok(bindings)
    }

    /// A binding reads from its source, and decides what its destination gets.
    fn authorized_binding(
        &self,
        source: &str,
        destination: Destination,
        key: &str,
        arguments: &FieldTable,
        operation: &'static str,
    ) -> Result<Binding> {
        let target = match &destination {
            Destination::Queue(name) => self.host.queue(name),
            Destination::Exchange(name) => self.named_exchange(name)?,
        };
        self.authorize(AccessAction::Receive, self.named_exchange(source)?, operation)?;
        self.authorize(AccessAction::Send, target, operation)?;
        self.authorize(AccessAction::Manage, target, operation)?;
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

impl VirtualHost {
    /// Deletes records unless they have changed, and the auto-delete exchanges that lose their last binding.
    pub(super) async fn remove_entries(&self, mut entries: Vec<Arc<StoredEntry>>) -> Result<()> {
        while !entries.is_empty() {
            let source_of = |stored: &Arc<StoredEntry>| match &stored.entry {
                Entry::Binding(binding) => Some(binding.source.clone()),
                _ => None,
            };
            let sources: BTreeSet<String> = entries.iter().filter_map(source_of).collect();
            for_each(std::mem::take(&mut entries), |stored| async move {
                self.delete(&stored.entry.key(), Some(stored.version)).await.map(drop)
            })
            .await?;
            for source in sources {
                if let Some(version) = self.abandoned_version(&source)
                    && self.delete(&exchange_key(&source), Some(version)).await?
                {
                    entries.extend(self.mirror.read().bindings_to(&Destination::Exchange(source)));
                }
            }
        }
        Ok(())
    }

    /// The version of an auto-delete exchange that has no bindings.
    fn abandoned_version(&self, exchange: &str) -> Option<u64> {
        let table = self.mirror.read();
        let is_abandoned =
            table.exchanges.get(exchange)?.auto_delete && !table.by_source.contains_key(exchange);
        is_abandoned.then_some(table.entries.get(&exchange_key(exchange))?.version)
    }

    /// Removes the bindings from and to an exchange, unless it exists.
    pub(super) async fn remove_bindings_of_deleted(&self, exchange: &str) -> Result<()> {
        let bindings = {
            let table = self.mirror.read();
            if table.exchanges.contains_key(exchange) {
                Vec::new()
            } else {
                table.bindings_of_exchange(exchange)
            }
        };
        self.remove_entries(bindings).await
    }
}
