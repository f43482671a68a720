//! A link on which a client receives. Its messages stay leased until the client settles them or the link
//! ends.

mod browse;
mod groups;
mod outcomes;
mod rejects;
mod stream;
mod tag;

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::future::BoxFuture;
use phalanx_amqp10_wire::{Attach, DeliveryState};
use phalanx_client::limits::{CLOSE_DEADLINE, CONSUMER_WINDOW_MESSAGES_MAX};
use phalanx_client::{AccessAction, Error as ClientError, GroupMode, ReceivedMessage, ResourceKind};
use phalanx_gateway::deliver::{Feed, Flow, Tenure, process_consumer_id};
use phalanx_gateway::objects::Stored;
use phalanx_gateway_amqp10_kit::connection::Link;
use phalanx_gateway_amqp10_kit::delivery::{
    Action, Decline, Encoder, Leases, LinkFeed, consumer_name, deliver,
};
use phalanx_gateway_amqp10_kit::service_bus_jms::BusForm;
use tokio_util::sync::CancellationToken;

use crate::message::{DeliveryForm, History};
use crate::nodes::Source;
use crate::rabbitmq::direct_reply;
use crate::terminus::SourceQueue;
use crate::{Condition, Error, Scope, nodes, requeues};
use outcomes::LinkOutcomes;
use phalanx_levels::Feature;
use tag::DeliveryTag;

/// How long a message waits after it was assigned to a link that has called it undeliverable.
const UNDELIVERABLE_DELAY: Duration = Duration::from_secs(1);
/// The least time that a link has to reach its leader again. Its client cannot be told of a lost lease.
const RESUME_MIN: Duration = Duration::from_secs(10);
/// How often a link subscribes while an ended subscription has the name. A shard deletes those one by one.
const SUBSCRIBE_ATTEMPTS_MAX: usize = 100;
const SUBSCRIBE_PAUSE: Duration = Duration::from_millis(100);

struct LinkEncoder<'a> {
    scope: &'a Scope,
    queue: &'a SourceQueue,
    form: DeliveryForm,
    /// Replaces `form` for a client of Service Bus. It is read anew for each batch.
    bus_form: Option<Box<dyn BusForm>>,
    outcomes: &'a LinkOutcomes<'a>,
}

/// Waits through an outage: a client that restores its links after a reconnect attaches each only once.
pub(crate) async fn serve(scope: &Scope, link: &mut Link) -> Result<(), Error> {
    let mut outage = scope.state.intake.publisher.outage();
    loop {
        let result = if direct_reply::is_requested(scope, link.attach()) {
            Box::pin(direct_reply::serve(scope, link)).await
        } else {
            attach_and_serve(scope, link).await
        };
        let is_attaching = !link.is_accepted() && !link.has_ended();
        match result {
            Err(error) if error.is_transient() && is_attaching && outage.wait().await => {}
            result => return result,
        }
    }
}

async fn attach_and_serve(scope: &Scope, link: &mut Link) -> Result<(), Error> {
    let mut attempts_left = SUBSCRIBE_ATTEMPTS_MAX;
    loop {
        attempts_left -= 1;
        let mut reply = link.reply();
        let source = Box::pin(nodes::source(scope, link, &mut reply)).await?;
        let may_retry = source.has_subscribed() && attempts_left > 0;
        match Box::pin(serve_source(scope, link, reply, source)).await {
            // The subscription has ended, as with its last consumer, before this one could attach. The link
            // gets a new one once the cluster has deleted that.
            Err(Error { condition: Condition::NotFound, .. }) if may_retry && !link.is_accepted() => {
                tokio::time::sleep(SUBSCRIBE_PAUSE).await;
            }
            result => return result,
        }
    }
}

async fn serve_source(scope: &Scope, link: &mut Link, reply: Attach, source: Source) -> Result<(), Error> {
    let mut leases = None;
    let result = match &source.queue {
        Some(queue @ SourceQueue { stream_uid: Some(uid), rabbitmq: Some(node), .. }) => {
            Box::pin(stream::serve(scope, link, reply, queue, (&*node.session, *uid))).await
        }
        Some(queue) if queue.browses => Box::pin(browse::serve(scope, link, reply, queue)).await,
        Some(queue) => {
            let client = queue.client(scope, AccessAction::Receive);
            let consumer = process_consumer_id(scope.state.node.id);
            let of_link = Leases::new(&client, &queue.name, consumer, on_failure(link));
            let leases = leases.insert(Arc::new(of_link.with_retry_delay(queue.retry_delay.clone())));
            Box::pin(consume(scope, link, reply, queue, leases)).await
        }
        None => {
            link.accept(reply);
            while link.next_events(&mut Vec::new()).await {
                link.finish_drain();
            }
            Ok(())
        }
    };
    // By the time of a commit, another queue may have the name.
    let was_deleted = result.as_ref().is_err_and(|error| error.condition == Condition::ResourceDeleted);
    if (Box::pin(source.close(scope, link)).await || was_deleted)
        && let Some(leases) = leases
    {
        leases.note_queue_deleted();
    }
    result
}

async fn consume(
    scope: &Scope,
    link: &mut Link,
    reply: Attach,
    queue: &SourceQueue,
    leases: &Arc<Leases>,
) -> Result<(), Error> {
    let is_subscription = queue.name.starts_with('/')
        || queue.name.contains('/')
            && scope.state.names.kind(&scope.namespace, &queue.name).await?
                == Some(ResourceKind::Subscription);
    let stored = if is_subscription { Stored::Subscription } else { Stored::Queue }(queue.name.clone());
    let mode = Box::pin(groups::mode_for(scope, queue, is_subscription)).await?;
    let feed = Box::pin(open_feed(scope, link.attach(), queue, leases, mode)).await?;
    let _listed_in_api = scope.rabbitmq_listing().map(|listing| {
        listing.add_receiver(link.attach(), &queue.name, leases.consumer(), queue.is_exclusive)
    });
    let _listed = scope.listed().map(|listed| {
        scope.state.clients.receive(&listed.guard, stored, &link.attach().name, leases.consumer())
    });
    link.accept(reply);
    let outcomes = LinkOutcomes::new(scope, link, queue, leases, mode != GroupMode::Ordered);
    let encoder = LinkEncoder {
        scope,
        queue,
        form: DeliveryForm::new(scope, queue),
        bus_form: None,
        outcomes: &outcomes,
    };
    let source = LinkFeed {
        feed: &feed,
        client: leases.client(),
        features: &scope.state.features,
        queue: &queue.name,
        leases: Some(leases),
        encoder: Box::new(encoder),
        delivered: &scope.state.metrics.delivered,
    };
    let result = deliver(link, source, &outcomes).await;
    // RabbitMQ's client for Java does not notice that a link has ended for these reasons.
    if let Err(error) = &result
        && queue.rabbitmq.is_some()
        && !link.has_ended()
        && (error.is_transient()
            || matches!(error.condition, Condition::DetachForced | Condition::ResourceLimitExceeded))
    {
        link.end_connection(error.clone());
    }
    // A JMS client that closes has settled what the application saw. The rest was only prefetched.
    let action = if outcomes.requeues() {
        Action::Requeue
    } else if link.is_ended_by_peer() {
        Action::Release
    } else {
        leases.on_failure()
    };
    leases.end_link(action, !link.is_closed_by_peer(), &scope.state.features).await;
    if !leases.is_empty() && !scope.connection.ended.is_cancelled() {
        // A transaction keeps the rest, but for the client this consumer has gone.
        note_end(leases, Box::pin(feed.retire()).await);
    }
    let detached = Box::pin(detach(feed, Arc::clone(leases), scope.connection.ended.clone()));
    if leases.is_empty() || scope.connection.ended.is_cancelled() {
        detached.await;
    } else {
        // The client may commit only after its own detach is answered.
        tokio::spawn(detached);
    }
    result
}

/// The commit must not fail because the queue was deleted with its last consumer.
fn note_end(leases: &Leases, outcome: Result<(), ClientError>) {
    if outcome.is_err_and(|error| error.is_queue_missing()) {
        leases.note_queue_deleted();
    }
}

/// Ends the consumer. That would end the leases of an open transaction, so it waits.
async fn detach(feed: Feed, leases: Arc<Leases>, connection_ended: CancellationToken) {
    tokio::select! {
        biased;
        () = leases.wait_for_transactions() => {}
        () = connection_ended.cancelled() => {}
        ended = feed.until(|_| false) => return note_end(&leases, ended),
    }
    let detached = async {
        leases.wait_for_transactions().await;
        feed.detach().await;
    };
    if tokio::time::timeout(CLOSE_DEADLINE, detached).await.is_err() {
        tracing::debug!("the consumer ends with its reconnect grace");
    }
}

async fn open_feed(
    scope: &Scope,
    attach: &Attach,
    queue: &SourceQueue,
    leases: &Leases,
    mode: GroupMode,
) -> Result<Feed, Error> {
    let mut priority = consumer_priority(attach)?;
    if let Some(node) = &queue.rabbitmq
        && priority != 0
        && node.follows_rabbitmq()
        && !node.session.ranks_receivers(&queue.name).await?
    {
        priority = 0;
    }
    let consumer = leases
        .client()
        .consumer(&queue.name)
        .consumer_id(leases.consumer())
        .name(consumer_name(&attach.name))
        .client_address(scope.listed().and_then(|listed| listed.address))
        .window(CONSUMER_WINDOW_MESSAGES_MAX)
        // The gateway holds no unsettled message, so their size needs no limit.
        .window_bytes(u64::MAX)
        .signed_priority(priority)
        .exclusive(queue.is_exclusive)
        .resume_min(RESUME_MIN)
        .group_mode(mode)
        .selector(&queue.selector);
    let knows_resume_min = scope.state.features.has(Feature::GroupWindow);
    let tenure = if queue.has_expiring_locks() {
        Tenure::Deadline
    } else if knows_resume_min {
        Tenure::Connection
    } else {
        Tenure::Renewed
    };
    let feed = Feed::open(consumer, Flow::Credit, tenure, &scope.state.memory).await?;
    let own = scope.own_client().in_namespace(leases.client().namespace());
    Ok(feed.reporting_stalls(own, &queue.name, None))
}

/// The link property of Artemis, or that of RabbitMQ.
fn consumer_priority(attach: &Attach) -> Result<i64, Error> {
    let Some(value) = attach.properties.get("priority").or(attach.properties.get("rabbitmq:priority")) else {
        return Ok(0);
    };
    value.as_i64().ok_or_else(|| Error::argument("The priority of a receiver is an integer."))
}

fn default_outcome(link: &Link) -> Option<&DeliveryState> {
    link.attach().source.as_ref()?.default_outcome.as_ref()
}

/// A failure never removes a message, whatever the default outcome is: the client may not have got it.
fn on_failure(link: &Link) -> Action {
    match default_outcome(link) {
        Some(DeliveryState::Released | DeliveryState::Modified { delivery_failed: false, .. }) => {
            Action::Release
        }
        _ => Action::Abandon,
    }
}

/// Converts an error of a queue that existed when the link was attached.
fn source_error(error: ClientError) -> Error {
    if error.is_queue_missing() {
        return Error::new(Condition::ResourceDeleted, "The source of the link was deleted.");
    }
    error.into()
}

impl Encoder for LinkEncoder<'_> {
    fn encode(&self, received: &ReceivedMessage) -> (Bytes, Bytes) {
        if let Some(form) = &self.bus_form {
            return (DeliveryTag::of(received).to_bytes(), form.received(received));
        }
        let history = History {
            sequence: received.sequence,
            enqueued_ms: received.enqueued_ms,
            failed_attempts: received.attempt.saturating_sub(1),
            returned: received.redelivery,
        };
        (DeliveryTag::of(received).to_bytes(), self.form.encode(&received.message, &history))
    }

    fn prepare<'a>(&'a mut self, batch: &'a [ReceivedMessage]) -> BoxFuture<'a, Result<(), Error>> {
        Box::pin(async {
            if let Some(entity) = &self.queue.entity {
                self.bus_form = Some(entity.form().await?);
                return Ok(());
            }
            match batch.iter().find(|received| self.form.needs_ids_for(&received.message)) {
                Some(received) => self.form.load_ids(self.scope, received.queue_uid.unwrap_or(0)).await,
                None => Ok(()),
            }
        })
    }

    fn screen(&self, received: &mut ReceivedMessage) -> Option<Decline> {
        if self.queue.screen.as_ref().is_some_and(|passes| !passes(&mut received.message)) {
            return Some(Decline::Remove);
        }
        let decline = if self.outcomes.keeps_leases { Decline::SkipFor } else { Decline::ReturnAfter };
        self.outcomes.is_undeliverable(received.sequence).then(|| decline(UNDELIVERABLE_DELAY))
    }

    fn failures(&self, received: &ReceivedMessage) -> u32 {
        let requeues = requeues::count(&received.message, received.sequence, received.enqueued_ms);
        received.attempt.saturating_sub(1).saturating_sub(requeues)
    }

    fn stream_error(&self, error: ClientError) -> Error {
        source_error(error)
    }
}
