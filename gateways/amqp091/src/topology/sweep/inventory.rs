//! The records of a virtual host, compared with its queues.

use std::collections::HashMap;
use std::sync::Arc;

use phalanx_client::{Extended, Queue, Topic};

use crate::topology::errors::Result;
use crate::topology::host::VirtualHost;
use crate::topology::list_streams;
use crate::topology::records::{Binding, Destination, Entry, StoredEntry, Table, created_ms};

pub(in crate::topology) struct Inventory {
    pub(super) queues: Vec<Extended<Queue>>,
    pub(super) streams: Vec<Extended<Topic>>,
    live: Vec<Arc<StoredEntry>>,
    /// Records whose queue or exchange is gone.
    pub(super) orphans: Vec<Arc<StoredEntry>>,
}

impl Inventory {
    /// Lists all queues.
    pub(in crate::topology) async fn read(host: &VirtualHost) -> Result<Self> {
        // Records are read first: their queues were created before, so they are listed unless gone.
        host.records.sync().await?;
        let entries: Vec<_> = host.records.read().entries.values().cloned().collect();
        let queues = host.client.admin().extended().list_queues().await?;
        let streams = list_streams(&host.client, &host.features).await?;
        let mut created: HashMap<&String, u64> =
            queues.iter().map(|queue| (&queue.name, created_ms(queue))).collect();
        created.extend(streams.iter().map(|stream| (&stream.name, phalanx_client::unix_ms(stream.created))));
        let table = host.records.read();
        let (live, orphans) = entries.into_iter().partition(|stored| match &stored.entry {
            Entry::Binding(binding) => {
                table.exchanges.contains_key(&binding.source)
                    && match &binding.destination {
                        Destination::Queue(name) => created.get(name) == Some(&binding.queue_created_ms),
                        Destination::Exchange(name) => table.exchanges.contains_key(name),
                    }
            }
            Entry::DeadLetterRoute(route) => created.get(&route.queue) == Some(&route.queue_created_ms),
            Entry::Host { .. }
            | Entry::Exchange(_)
            | Entry::Policy(_)
            | Entry::GlobalParameter { .. }
            | Entry::DeletionProtection { .. }
            | Entry::ClientLimit { .. } => true,
        });
        Ok(Self { queues, streams, live, orphans })
    }

    pub(in crate::topology) fn queue_names(&self) -> impl Iterator<Item = &str> {
        let streams = self.streams.iter().map(|stream| stream.name.as_str());
        self.queues.iter().map(|queue| queue.name.as_str()).chain(streams)
    }

    /// The table as it will be once the orphans are swept.
    pub(in crate::topology) fn live_table(&self) -> Table {
        Table::of(&self.live)
    }

    /// The bindings of which both ends exist.
    pub(in crate::topology) fn live_bindings(&self) -> impl Iterator<Item = &Binding> {
        self.live.iter().filter_map(|stored| match &stored.entry {
            Entry::Binding(binding) => Some(binding),
            _ => None,
        })
    }
}
