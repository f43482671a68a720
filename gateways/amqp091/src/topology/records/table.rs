//! The records of one virtual host, with the indexes that routing needs. Pure.

use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};
use std::sync::Arc;

use phalanx_client::Record;
use phalanx_gateway::RecordTable;
use serde_json::Value;

use super::{Binding, DeadLetterRoute, Destination, Entry, Exchange, HostSettings, dead_letter_key};
use crate::statistics::Tally;
use crate::topology::arguments::Arguments;
use crate::topology::dead_letters::transit_index;
use crate::topology::policies::PolicySet;
use crate::topology::routing::BindingIndex;

/// Names and types of the exchanges that every virtual host has.
const PREDECLARED: [(&str, &str); 7] = [
    ("", "direct"),
    ("amq.direct", "direct"),
    ("amq.fanout", "fanout"),
    ("amq.topic", "topic"),
    ("amq.headers", "headers"),
    ("amq.match", "headers"),
    ("amq.rabbitmq.trace", "topic"),
];

/// A record as it was read.
pub(in crate::topology) struct StoredEntry {
    pub(in crate::topology) version: u64,
    pub(in crate::topology) entry: Entry,
}

#[derive(Default)]
pub(in crate::topology) struct Table {
    /// All records by their keys. The other fields follow from these.
    pub(in crate::topology) entries: HashMap<String, Arc<StoredEntry>>,
    pub(in crate::topology) hosts: BTreeMap<String, HostSettings>,
    pub(in crate::topology) global_parameters: BTreeMap<String, Value>,
    pub(in crate::topology) exchanges: HashMap<String, Exchange>,
    /// The counters of each exchange. They are kept here so that they are dropped with their exchange.
    pub(in crate::topology) tallies: HashMap<String, Arc<Tally>>,
    pub(in crate::topology) by_source: HashMap<String, BindingIndex>,
    /// Keys of the bindings that lead to each destination.
    by_destination: HashMap<Destination, HashSet<String>>,
    pub(in crate::topology) policies: PolicySet,
    /// The transit queues that dead letters may have gone to.
    pub(in crate::topology) transit_indexes: HashSet<u8>,
    /// Exchange and queue of each dead-letter route that names its declarer.
    declared_routes: BTreeSet<(String, String)>,
}

impl Table {
    /// The table of a virtual host without records.
    pub(super) fn predeclared() -> Self {
        let exchanges = PREDECLARED.map(|(name, kind)| {
            let exchange = Exchange {
                name: name.to_owned(),
                kind: kind.to_owned(),
                durable: true,
                auto_delete: false,
                internal: name.starts_with("amq.rabbitmq."),
                arguments: Arguments::new(),
                is_redeclared: false,
            };
            (name.to_owned(), exchange)
        });
        let tallies = PREDECLARED.map(|(name, _)| (name.to_owned(), Arc::default())).into();
        Self { exchanges: exchanges.into(), tallies, ..Self::default() }
    }

    /// A table with just these records.
    pub(in crate::topology) fn of(entries: &[Arc<StoredEntry>]) -> Self {
        let mut table = Self::predeclared();
        for stored in entries {
            table.insert(stored.entry.key(), stored.version, stored.entry.clone());
        }
        table
    }

    fn insert(&mut self, key: String, version: u64, entry: Entry) {
        // The record of an auto-delete exchange is written again with each binding.
        let tally =
            if let Entry::Exchange(exchange) = &entry { self.tallies.remove(&exchange.name) } else { None };
        self.remove(&key);
        match entry.clone() {
            Entry::Host { name, settings } => drop(self.hosts.insert(name, settings)),
            Entry::Exchange(exchange) => {
                self.tallies.insert(exchange.name.clone(), tally.unwrap_or_default());
                self.exchanges.insert(exchange.name.clone(), exchange);
            }
            Entry::Binding(binding) => {
                self.by_destination.entry(binding.destination.clone()).or_default().insert(key.clone());
                self.by_source.entry(binding.source.clone()).or_default().insert(&key, binding);
            }
            Entry::Policy(policy) => self.policies.insert(policy),
            Entry::GlobalParameter { name, value } => drop(self.global_parameters.insert(name, value)),
            Entry::DeletionProtection { .. } | Entry::ClientLimit { .. } => {}
            Entry::DeadLetterRoute(route) => {
                self.transit_indexes.insert(transit_index(&route.queue));
                if route.declared_by.is_some() {
                    self.declared_routes.insert((route.exchange, route.queue));
                }
            }
        }
        self.entries.insert(key, Arc::new(StoredEntry { version, entry }));
    }

    fn remove_binding(&mut self, key: &str, binding: &Binding) {
        if let Some(index) = self.by_source.get_mut(&binding.source) {
            index.remove(key, &binding.routing_key);
            if index.keys().next().is_none() {
                self.by_source.remove(&binding.source);
            }
        }
        if let Some(keys) = self.by_destination.get_mut(&binding.destination) {
            keys.remove(key);
            if keys.is_empty() {
                self.by_destination.remove(&binding.destination);
            }
        }
    }

    pub(in crate::topology) fn bindings_to(&self, destination: &Destination) -> Vec<Arc<StoredEntry>> {
        let keys = self.by_destination.get(destination).into_iter().flatten();
        keys.filter_map(|key| self.entries.get(key).cloned()).collect()
    }

    /// The bindings from and to an exchange.
    pub(in crate::topology) fn bindings_of_exchange(&self, name: &str) -> Vec<Arc<StoredEntry>> {
        let keys = self.by_source.get(name).into_iter().flat_map(BindingIndex::keys);
        let mut bindings = self.bindings_to(&Destination::Exchange(name.to_owned()));
        bindings.extend(keys.filter_map(|key| self.entries.get(key).cloned()));
        bindings
    }

    /// The queues whose dead-letter routes name their declarers, and lead to this exchange or to any.
    pub(in crate::topology) fn queues_with_declarer(&self, exchange: Option<&str>) -> Vec<String> {
        let routes = self.declared_routes.range((exchange.unwrap_or_default().to_owned(), String::new())..);
        let routes = routes.take_while(|(own, _)| exchange.is_none_or(|wanted| wanted == own));
        routes.map(|(_, queue)| queue.clone()).collect()
    }

    pub(in crate::topology) fn dead_letter_route(&self, queue: &str) -> Option<&DeadLetterRoute> {
        match &self.entries.get(&dead_letter_key(queue))?.entry {
            Entry::DeadLetterRoute(route) => Some(route),
            _ => None,
        }
    }
}

impl RecordTable for Table {
    fn empty(&self) -> Self {
        Self::predeclared()
    }

    fn put(&mut self, record: Record) {
        match serde_json::from_slice(&record.value) {
            Ok(entry) => self.insert(record.key, record.version, entry),
            Err(error) => tracing::warn!(%error, key = record.key, "a record is not understood"),
        }
    }

    fn remove(&mut self, key: &str) {
        let Some(stored) = self.entries.remove(key) else { return };
        match &stored.entry {
            Entry::Host { name, .. } => drop(self.hosts.remove(name)),
            Entry::Exchange(exchange) => {
                self.tallies.remove(&exchange.name);
                self.exchanges.remove(&exchange.name);
            }
            Entry::Binding(binding) => self.remove_binding(key, binding),
            Entry::Policy(policy) => self.policies.remove(policy),
            Entry::GlobalParameter { name, .. } => drop(self.global_parameters.remove(name)),
            Entry::DeadLetterRoute(route) => {
                self.declared_routes.remove(&(route.exchange.clone(), route.queue.clone()));
            }
            Entry::DeletionProtection { .. } | Entry::ClientLimit { .. } => {}
        }
    }
}
