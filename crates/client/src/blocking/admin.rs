//! The blocking version of [`crate::Admin`].

use super::Engine;
use crate::admin::{
    Annotations, ClusterStatus, DeletedMessages, Extended, OrderingGroup, Peek, PeekPage, Peeked, Policy,
    PurgeOptions, Queue, QueueInfo, QueueSettings, Schedule, ScheduleInfo, Topology,
};
use crate::admin::{History, QueueStats, QueueStatsPage, QueueStatsQuery};
use crate::error::Error;
use crate::message::Message;

/// Manages queues and the cluster with blocking calls. See [`crate::Admin`].
#[derive(Clone)]
pub struct Admin {
    engine: Engine,
    admin: crate::Admin,
}

/// Reads and writes extended settings with blocking calls. See [`crate::ExtendedAdmin`].
#[derive(Clone, Copy)]
#[non_exhaustive]
pub struct ExtendedAdmin<'a> {
    engine: &'a Engine,
    admin: crate::ExtendedAdmin<'a>,
}

/// Defines blocking versions of the methods of the type `$of`.
macro_rules! waiting {
    ($of:ident: $($name:ident($($argument:ident: $type:ty),*) -> $answer:ty;)*) => {$(
        #[doc = concat!("Calls [`crate::", stringify!($of), "::", stringify!($name), "`] and blocks.")]
        ///
        /// # Errors
        /// Returns the same errors as the async method.
        #[inline]
        pub fn $name(&self, $($argument: $type),*) -> Result<$answer, Error> {
            self.engine.wait(self.admin.$name($($argument),*))
        }
    )*};
}

impl Admin {
    pub(super) fn new(engine: Engine, admin: crate::Admin) -> Self {
        Self { engine, admin }
    }

    /// Returns the calls that also read and write the extra settings. See [`crate::Admin::extended`].
    #[must_use]
    pub fn extended(&self) -> ExtendedAdmin<'_> {
        ExtendedAdmin { engine: &self.engine, admin: self.admin.extended() }
    }

    waiting! {
        Admin:
        create_queue(name: &str, settings: QueueSettings) -> Queue;
        update_queue(name: &str, settings: QueueSettings, if_version: Option<u64>) -> Queue;
        create_queue_with(name: &str, settings: QueueSettings, annotations: Annotations) -> Queue;
        create_owned_queue(
            name: &str, owner: &str, settings: QueueSettings, annotations: Annotations
        ) -> Queue;
        update_queue_with(
            name: &str, settings: QueueSettings, annotations: Option<Annotations>, if_version: Option<u64>
        ) -> Queue;
        delete_queue(name: &str) -> ();
        purge_queue(name: &str) -> u64;
        purge_queue_with(name: &str, options: PurgeOptions) -> u64;
        redrive(queue: &str, sequences: &[u64]) -> u64;
        delete_messages(queue: &str, sequences: &[u64]) -> DeletedMessages;
        put_schedule(queue: &str, schedule: Schedule) -> ();
        pause_schedule(queue: &str, name: &str, paused: bool) -> ();
        delete_schedule(queue: &str, name: &str) -> ();
        schedules(queue: &str) -> Vec<ScheduleInfo>;
        put_policy(policy: Policy) -> ();
        delete_policy(name: &str) -> ();
        policies() -> Vec<Policy>;
        queue_info(name: &str) -> QueueInfo;
        queue_stats(query: &QueueStatsQuery) -> QueueStatsPage;
        queue_stats_of(name: &str) -> QueueStats;
        queue_history(name: &str) -> History;
        cluster_history() -> History;
        list_namespaces() -> Vec<String>;
        list_queues() -> Vec<Queue>;
        peek(queue: &str, peek: Peek) -> PeekPage;
        delayed_page(queue: &str, page_size: u32, page_token: Option<String>) -> (Vec<Peeked>, Option<String>);
        groups(queue: &str, most: usize) -> Vec<OrderingGroup>;
        oldest_groups(queue: &str, most: u32) -> Vec<OrderingGroup>;
        replace_message(queue: &str, sequence: u64, target: &str, message: Message) -> ();
        status() -> ClusterStatus;
        status_of(node: u64) -> ClusterStatus;
        topology(queue: &str) -> Topology;
    }
}

impl ExtendedAdmin<'_> {
    waiting! {
        ExtendedAdmin:
        create_queue(
            name: &str, beside: &str, settings: Extended<QueueSettings>, annotations: Annotations
        ) -> Extended<Queue>;
        create_owned_queue(
            name: &str, owner: &str, settings: Extended<QueueSettings>, annotations: Annotations
        ) -> Extended<Queue>;
        update_queue(
            name: &str,
            settings: Extended<QueueSettings>,
            annotations: Option<Annotations>,
            if_version: Option<u64>
        ) -> Extended<Queue>;
        queue_info(name: &str) -> Extended<QueueInfo>;
        list_queues() -> Vec<Extended<Queue>>;
        put_policy(policy: Extended<Policy>) -> ();
        policies() -> Vec<Extended<Policy>>;
    }
}

impl std::fmt::Debug for ExtendedAdmin<'_> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_tuple("blocking::ExtendedAdmin").field(&self.admin).finish()
    }
}

impl std::fmt::Debug for Admin {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_tuple("blocking::Admin").field(&self.admin).finish()
    }
}
