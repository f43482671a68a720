//! Declares a queue that was created through another protocol: each argument takes effect or is refused.
//!
//! A native queue gets the settings that it lacks. It stays native, so that its operator's files still
//! describe it, the limits of RabbitMQ's policies pass it by, and later declarations need not repeat the
//! arguments.

use phalanx_client::{Error, Extended, Queue, QueueInfo, ResourceKind};
use phalanx_gateway::LogLimit;
use phalanx_levels::Feature;
use tokio::time::Instant;

use super::requirements::{DEAD_LETTER_EXCHANGE, Fulfilment, Requirements, Unmet};
use super::{DeclaredQueue, Queues, is_annotated, listing_added};
use crate::error::ReplyError;
use crate::topology::arguments::Arguments;
use crate::topology::dead_letters::store_grants;
use crate::topology::errors::{Result, precondition_failed};
use crate::topology::keys::changes_queues;
use crate::topology::policies::DEAD_LETTER_KEYS;

/// The arguments that would drop messages which were stored without them, or would not reach those.
const NEEDS_EMPTY_QUEUE: [&str; 4] = ["x-message-ttl", "x-max-length", "x-max-length-bytes", "x-overflow"];

impl Queues<'_> {
    /// `false`: somebody has changed the queue meanwhile, so it must be read again.
    pub(super) async fn declare_foreign(
        self,
        info: &Extended<QueueInfo>,
        wanted: &DeclaredQueue,
    ) -> Result<bool> {
        let host = &self.session.host;
        let queue = info.queue();
        host.records.sync_for(Instant::now()).await?;
        if self.may_route_by_policy(info, wanted).await?
            && !Box::pin(host.policy_applier.route_native(&queue, wanted.is_quorum)).await?
        {
            return Ok(false);
        }
        self.warn_of_policy(&queue, wanted);
        if wanted.arguments.is_empty() && !wanted.auto_delete {
            return Ok(true);
        }
        let (route, route_version) = host.dead_letter_routes.find_with_version(&queue);
        // The route of a policy that has ended is no obstacle.
        let route = route.filter(|one| one.policies_of.is_none() || queue.settings.dead_letter.is_some());
        let wanted =
            &DeclaredQueue { set_at_level: host.length_limits.mark_for(&wanted.arguments), ..wanted.clone() };
        let implied = self.settings_with_marks(&queue.name, wanted, &Arguments::new());
        let outcome = Requirements::new(wanted, implied, &queue).fulfil(route.as_ref());
        let first = match &outcome {
            Ok(Fulfilment { changed, .. }) if changed.is_empty() => return Ok(true),
            Ok(Fulfilment { changed, .. }) => changed[0],
            Err(unmet) => unmet.argument,
        };
        // Releases have ignored all arguments here, and programs may rely on that for a queue of that time.
        // But without its dead-letter exchange, a queue loses or strands messages.
        if queue.declaration().is_recognised && wanted.own_dead_letter_exchange().is_none() {
            warn_of_ignored(&queue.name, first);
            return Ok(true);
        }
        let Fulfilment { settings, changed } = outcome.map_err(|unmet| self.inequivalent(&queue, &unmet))?;
        self.check_may_change(info, wanted, &changed).map_err(|unmet| self.inequivalent(&queue, &unmet))?;
        if host.client.admin().kind_of(&queue.name).await? != ResourceKind::Queue {
            return Err(self.inequivalent(&queue, &Unmet::new(first, "it is a subscription or a topic")));
        }
        // The route comes first, because consumers may reject messages at once.
        if changed.contains(&DEAD_LETTER_EXCHANGE) {
            host.dead_letter_routes.create_transit_queue(&settings).await?;
            let declared_by = self.session.caller.current().name.clone();
            if route.is_none()
                && !host.dead_letter_routes.put(&queue, wanted, declared_by, Some(route_version)).await?
            {
                return Ok(false);
            }
            Box::pin(store_grants(host, vec![queue.name.clone()], None)).await?;
        }
        let annotations = host.features.has(Feature::AddedSettings).then(|| listing_added(&queue, &settings));
        let admin = host.client.admin().only_uid(queue.uid);
        match admin.extended().update_queue(&queue.name, settings, annotations, Some(queue.version)).await {
            Ok(_) => Ok(true),
            Err(Error::VersionMismatch { .. }) => Ok(false),
            Err(error) if error.is_queue_missing() => Ok(false),
            Err(Error::Invalid { message, .. }) => {
                Err(self.inequivalent(&queue, &Unmet::new(first, message)))
            }
            Err(error) => Err(error.into()),
        }
    }

    /// Whether a policy promises a dead-letter exchange to a queue that has not got it, and that would drop a
    /// rejected message. Only for such a queue does this read anything.
    pub(crate) async fn must_park_rejected(self, name: &str) -> bool {
        let host = &self.session.host;
        let is_unrouted = {
            let table = host.records.read();
            table.policies.has_dead_letter_exchange()
                && table.dead_letter_route(name).is_none()
                && table.policies.definition(name, false).contains_key("dead-letter-exchange")
        };
        is_unrouted
            && match host.queues.cached(name).await {
                Ok(queue) => queue.is_some_and(|queue| queue.declared.is_none() && queue.drops_rejected),
                Err(_) => true,
            }
    }

    /// Whether a policy has a dead-letter exchange that the queue would get, had the caller created it.
    async fn may_route_by_policy(self, info: &Extended<QueueInfo>, wanted: &DeclaredQueue) -> Result<bool> {
        let host = &self.session.host;
        let name = &info.queue.name;
        let definition = host.records.read().policies.definition(name, wanted.is_quorum);
        Ok(definition.contains_key("dead-letter-exchange")
            && wanted.own_dead_letter_exchange().is_none()
            && host.features.has(Feature::Declarations)
            && self.check_may_change(info, wanted, &[DEAD_LETTER_EXCHANGE]).is_ok()
            && host.client.admin().kind_of(name).await? == ResourceKind::Queue)
    }

    fn check_may_change(
        self,
        info: &Extended<QueueInfo>,
        wanted: &DeclaredQueue,
        changed: &[&'static str],
    ) -> Result<(), Unmet> {
        let queue = &info.queue;
        let refuse = |why: &str| Err(Unmet::new(changed[0], why));
        let declaration = info.declaration();
        if !declaration.gateway.is_empty() {
            return refuse(&format!("it belongs to the gateway {}", declaration.gateway));
        }
        // Gateways annotate the native queues that they take over. Older ones of SQS have only this setting.
        if is_annotated(queue) || (declaration.is_recognised && queue.settings.count_all_deliveries) {
            return refuse("its annotations or settings may be those of another gateway");
        }
        if !queue.owner.is_empty() {
            return refuse("it belongs to another queue");
        }
        if let Some(argument) = changed.iter().find(|argument| NEEDS_EMPTY_QUEUE.contains(argument)) {
            if info.ready + info.leased + info.parked > 0 {
                return Err(Unmet::new(argument, "it holds messages that were sent without that limit"));
            }
            if !self.session.host.length_limits.has_zero_limits() {
                return Err(Unmet::new(argument, "the cluster's feature level is too low to add it"));
            }
        }
        self.check_creation(&queue.name, wanted).or_else(|error| refuse(&error.text))
    }

    fn inequivalent(self, queue: &Queue, Unmet { argument, why }: &Unmet) -> ReplyError {
        let object = self.session.host.queue(&queue.name);
        precondition_failed(format!("inequivalent arg '{argument}' for {object} of another protocol: {why}"))
    }

    fn warn_of_policy(self, queue: &Queue, wanted: &DeclaredQueue) {
        static LOG_LIMIT: LogLimit = LogLimit::new();
        let definition = self.session.host.records.read().policies.definition(&queue.name, wanted.is_quorum);
        let is_routed = self.session.host.dead_letter_routes.follows_policies(queue);
        let has_effect = |key: &str| is_routed && DEAD_LETTER_KEYS.contains(&key);
        if definition.keys().any(|key| changes_queues(key) && !has_effect(key))
            && let Some(silent) = LOG_LIMIT.admit()
        {
            tracing::warn!(
                queue = queue.name,
                silent,
                "a policy has no effect on a queue of another protocol"
            );
        }
    }
}

fn warn_of_ignored(queue: &str, argument: &str) {
    static LOG_LIMIT: LogLimit = LogLimit::new();
    if let Some(silent) = LOG_LIMIT.admit() {
        tracing::warn!(
            queue,
            argument,
            silent,
            "a declared argument has no effect on an older queue of another protocol: give the queue the \
             setting with `phalanx queue update`"
        );
    }
}
