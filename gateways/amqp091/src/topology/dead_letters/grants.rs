//! Stores where the declarer of a queue may publish, so that dead-lettering continues after the declarer is
//! gone (ADR 0089).

use phalanx_client::AccessAction;
use phalanx_gateway::Resource;
use phalanx_levels::Feature;

use crate::topology::delays::name_hash;
use crate::topology::errors::Result;
use crate::topology::for_each;
use crate::topology::host::VirtualHost;
use crate::topology::records::{DeadLetterRoute, Entry, dead_letter_key};
use crate::topology::rights::publisher_to;
use crate::topology::routing::reachable_queues;

/// Targets that a route remembers. Its record has room for this many in each of its earlier routes too.
const ALLOWED_MAX: usize = 256;

/// Updates the routes of `queues`. `bound` is a queue that a caller has just bound to their exchange.
pub(in crate::topology) async fn store_grants(
    host: &VirtualHost,
    queues: Vec<String>,
    bound: Option<&str>,
) -> Result<()> {
    let directory = host.callers.directory();
    let has_rules = directory.is_proof_required() && directory.is_current();
    if queues.is_empty() || !has_rules || !host.features.has(Feature::DeadLetterGrants) {
        return Ok(());
    }
    for_each(queues, |queue| async move {
        while let Some((route, version)) = with_new_grants(host, &queue, bound) {
            if host.records.put(&Entry::DeadLetterRoute(route), Some(version)).await? {
                break;
            }
        }
        Ok(())
    })
    .await
}

/// The route of a queue and the version of its record, if it has gained a target.
fn with_new_grants(host: &VirtualHost, queue: &str, bound: Option<&str>) -> Option<(DeadLetterRoute, u64)> {
    let table = host.records.read();
    let version = table.entries.get(&dead_letter_key(queue))?.version;
    let route = table.dead_letter_route(queue)?;
    let declarer = publisher_to(host, route.declared_by.as_deref()?, &route.exchange);
    let namespace = host.client.namespace();
    let may =
        |action: AccessAction, resource: Resource<'_>| host.callers.allows(&declarer, action, resource, None);
    if may(AccessAction::Send, Resource::Namespace(namespace)) {
        return Some((DeadLetterRoute { declared_by: None, allowed: Vec::new(), ..route.clone() }, version));
    }
    // Whoever binds a queue may send to it. That counts only when the declarer has left, so that no binding
    // opens a queue to somebody whom the rules keep out.
    let bound = bound.filter(|_| !may(AccessAction::Observe, Resource::Namespace(namespace)));
    let mut targets = reachable_queues(&table, &route.exchange, route.routing_key.as_deref());
    targets.retain(|&name| {
        route.allows(name)
            || bound == Some(name)
            || may(AccessAction::Send, Resource::Name { namespace, name })
    });
    let allowed: Vec<u64> = targets.into_iter().take(ALLOWED_MAX).map(name_hash).collect();
    let has_gained = allowed.iter().any(|hash| !route.allowed.contains(hash));
    has_gained.then(|| (DeadLetterRoute { allowed, ..route.clone() }, version))
}

impl DeadLetterRoute {
    /// Whether the permission to send to `target` has been checked.
    pub(super) fn allows(&self, target: &str) -> bool {
        self.declared_by.is_none() || self.allowed.contains(&name_hash(target))
    }
}
