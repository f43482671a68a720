//! The subscriptions of receivers whose source is a topic.
//!
//! Each is a standalone subscription, since a client names it without its topic. The cluster keeps its
//! consumers apart and ends it when it expires, so no gateway needs to know about another.

mod access;
mod catalog;
mod deleted_topic;
pub(crate) mod feed;
mod lookup;
pub(crate) mod object;
mod request;
mod stored;

use std::time::Duration;

use phalanx_amqp10_wire::{Attach, Source, Symbol};
use phalanx_client::{
    AccessAction, Annotations, Error as ClientError, Extended, Peek, ResourceKind, StandaloneSubscription,
    SubscriptionSettings, SubscriptionStart, TopicName,
};
use phalanx_gateway::edit_subscription;
use phalanx_gateway_amqp10_kit::connection::Link;
use phalanx_gateway_amqp10_kit::mq_address::MqAddress;
use phalanx_gateway_amqp10_kit::names::{Node, TEMPORARY_TOPIC_PREFIX, TEMPORARY_TREE};
use phalanx_gateway_amqp10_kit::topics::TREE;
use tokio_util::sync::DropGuard;

use crate::address::has_capability;
use crate::declarations;
use crate::nodes::require;
use crate::terminus::SourceQueue;
use crate::{Condition, Error, Scope, spellings};
pub(crate) use deleted_topic::DeletedTopics;
pub(crate) use request::Request;
use request::{Lifetime, shared_name};
pub(crate) use stored::publisher_mark;
use stored::{Annotation, Family, SubscriptionKey};

/// What should end with a link outlives a dead gateway by this much. Shorter outages lose nothing.
pub(crate) const ORPHAN_LIFETIME: Duration = Duration::from_mins(1);
/// How often an attach starts over because others create or delete its subscription.
const ATTEMPTS_MAX: usize = 30;

/// A link's use of a subscription.
pub(crate) struct Subscriber {
    name: String,
    uid: u64,
    lifetime: Lifetime,
    may_delete: bool,
    /// Watches on the topic of the subscription, and on the topic of its feed.
    topic_watches: Vec<DropGuard>,
}

/// Creates the subscription, joins it, or replaces one of that name with another topic or selector.
pub(crate) async fn subscribe(
    scope: &Scope,
    link: &Link,
    request: Request,
) -> Result<(Subscriber, SourceQueue), Error> {
    let mut attempts_left = ATTEMPTS_MAX;
    let found = loop {
        attempts_left -= 1;
        match Box::pin(establish(scope, &request)).await {
            Err(Error { condition: Condition::EntityAlreadyExists | Condition::NotFound, .. })
                if attempts_left > 0 =>
            {
                tokio::time::sleep(catalog::RETRY_PAUSE).await;
            }
            found => break found?,
        }
    };
    let queue =
        access::admit(scope, link, &found, &request.annotation.definition.topic, request.is_mq_light)?;
    let feed = Box::pin(feed::ensure(scope, link, &request, &found)).await?;
    let mut subscriber = Subscriber::new(scope, link, &found, request.lifetime);
    subscriber.topic_watches.extend(feed.map(|feed| deleted_topic::watch(scope, link, &feed, true)));
    Ok((subscriber, queue))
}

/// The subscription of Service Bus that a durable subscriber names. One that this gateway has made under
/// that name comes first, because it may have a backlog.
pub(crate) async fn of_service_bus(
    scope: &Scope,
    link_name: &str,
    request: &Request,
) -> Result<Option<String>, Error> {
    if !request.lifetime.is_durable() || request.is_mq_light {
        return Ok(None);
    }
    let path = format!("{}/{}", request.annotation.definition.topic, shared_name(link_name));
    let names = &scope.state.names;
    let Some(Node::Queue(name)) = names.service_bus_entity(&scope.namespace, &path).await? else {
        return Ok(None);
    };
    let is_subscription = names.kind(&scope.namespace, &name).await? == Some(ResourceKind::Subscription);
    let own = lookup::find(scope, &request.key).await?;
    Ok((is_subscription && own.is_none()).then_some(name))
}

/// The name that a durable subscriber asks for, unless this gateway has made that subscription for its topic.
pub(crate) async fn new_durable_name<'a>(
    scope: &Scope,
    link_name: &'a str,
    request: &Request,
) -> Result<Option<&'a str>, Error> {
    if !request.lifetime.is_durable() {
        return Ok(None);
    }
    let own = lookup::find(scope, &request.key).await?;
    let stored = own.and_then(|own| Annotation::read(&own.subscription.annotations));
    let topic = &request.annotation.definition.topic;
    let exists = stored.is_some_and(|stored| stored.definition.topic.eq_ignore_ascii_case(topic));
    Ok((!exists).then(|| shared_name(link_name)))
}

/// Handles an attach without a source by resuming the durable subscription that the link's name stands for.
/// JMS unsubscribes by closing such a link, so it must be the only one.
pub(crate) async fn resume(
    scope: &Scope,
    link: &Link,
    reply: &mut Attach,
) -> Result<(Subscriber, Option<SourceQueue>), Error> {
    let Attach { name: link_name, desired_capabilities, .. } = link.attach();
    let is_global = has_capability(desired_capabilities, "global") || link_name.ends_with("|global");
    let given_name = if is_global { shared_name(link_name) } else { link_name };
    let key = SubscriptionKey { family: Family::Durable, is_global, name: given_name.to_owned() };
    let client = scope.own_client();
    let missing = || Error::not_found(given_name);
    let found = lookup::find(scope, &key).await?.ok_or_else(missing)?;
    access::require_creator_or(scope, AccessAction::Manage, &found)?;
    catalog::outwait_dead_consumer(&client, &found.subscription.name).await.map_err(explain)?;
    let definition = Annotation::read(&found.subscription.annotations).ok_or_else(missing)?.definition;
    let capabilities = [Some("topic"), definition.shared.then_some("shared"), is_global.then_some("global")];
    reply.source = Some(Source {
        durable: 2,
        expiry_policy: "never".into(),
        distribution_mode: Some("copy".into()),
        filter: definition.filters().to_map(),
        capabilities: capabilities.into_iter().flatten().map(Symbol::from).collect(),
        ..Source::new(&*definition.topic)
    });
    // Who has lost the right to the topic can still unsubscribe.
    let queue = access::admit(scope, link, &found, &definition.topic, false).ok();
    let queue = queue.map(|queue| SourceQueue { is_exclusive: true, ..queue });
    Ok((Subscriber::new(scope, link, &found, Lifetime::UntilClosed), queue))
}

async fn establish(scope: &Scope, request: &Request) -> Result<StandaloneSubscription, Error> {
    let client = scope.own_client();
    let Request { name, annotation, .. } = request;
    let mut replaced = None;
    if request.lifetime != Lifetime::Link
        && let Some(found) = lookup::find(scope, &request.key).await?
    {
        if Box::pin(can_join(scope, request, &found)).await? {
            return Box::pin(join(scope, request, found)).await;
        }
        access::require_creator_or(scope, AccessAction::Manage, &found)?;
        replaced = Some((found.subscription.name.clone(), found.subscription.uid));
    }
    // A request that is refused must not cost the backlog.
    let carrier = carrier_of(scope, &annotation.definition.topic).await?;
    let settings = request.settings(scope, &carrier).await?;
    if let Some((former, uid)) = replaced {
        // Only the cluster knows all limits of a filter.
        let probe = Peek { filter: settings.filter.clone(), max_messages: 1, ..Peek::default() };
        Box::pin(client.admin().peek(&format!("/{former}"), probe)).await?;
        catalog::delete_unused(&client, &former, uid).await.map_err(explain)?;
    }
    let topic = TopicName::new("", carrier.as_str());
    let start = SubscriptionStart::Latest;
    let mut annotations = annotation.write();
    request.given_name.write(&mut annotations);
    Ok(client
        .admin()
        .declaring(declarations::subscription())
        .create_standalone_subscription(name, &topic, settings.into(), start, annotations)
        .await?)
}

/// The topic of Phalanx for a new subscription. Checks the caller's right.
async fn carrier_of(scope: &Scope, topic: &str) -> Result<String, Error> {
    let names = &scope.state.names;
    let carrier = if topic.starts_with(TEMPORARY_TOPIC_PREFIX) {
        TEMPORARY_TREE.to_owned()
    } else {
        names.native_topic(&scope.namespace, topic).await?.unwrap_or_else(|| TREE.to_owned())
    };
    if let Some(name) = access::rule_name(&carrier, topic) {
        require(scope, AccessAction::Subscribe, &name)?;
    }
    if carrier == TREE {
        names.ensure_topic(&scope.namespace, TREE).await?;
    }
    Ok(carrier)
}

async fn can_join(scope: &Scope, request: &Request, found: &StandaloneSubscription) -> Result<bool, Error> {
    let wanted = &request.annotation.definition;
    let stored = Annotation::read(&found.subscription.annotations).map(|stored| stored.definition);
    let Some(mut stored) = stored.filter(|stored| stored.shared == wanted.shared) else {
        return Err(Error::not_allowed("A subscription of another kind, shared or unshared, has this name."));
    };
    if is_other_spelling(request, &stored.topic) {
        stored.topic.clone_from(&wanted.topic);
    }
    if stored != *wanted || found.topic.is_some() {
        return Ok(stored == *wanted);
    }
    // Its topic was deleted. It is of use until its backlog is read, and then its link ends with an error.
    let info = scope.own_client().admin().queue_info(&found.subscription.queue).await?;
    Ok(info.ready + info.leased + info.delayed + info.parked + info.unseen > 0)
}

/// The topic string that a subscription was made for.
pub(crate) fn stored_topic(found: &StandaloneSubscription) -> Option<String> {
    Some(Annotation::read(&found.subscription.annotations)?.definition.topic)
}

/// Whether a stored topic string is the other [spelling](spellings) of the request's. Replacing its
/// subscription would drop the backlog.
fn is_other_spelling(request: &Request, stored: &str) -> bool {
    let wanted = request.annotation.definition.topic.as_str();
    // This gateway may not have heard of the level at which another has stored the plain spelling.
    let is_uri = request.mq_address.as_ref().is_some_and(|address| address.starts_with("topic://"));
    has_properties_in_topic(stored, wanted) || (is_uri && spellings::plain(wanted) == Some(stored))
}

fn has_properties_in_topic(stored: &str, wanted: &str) -> bool {
    stored != wanted && MqAddress::local(stored).name == wanted
}

async fn join(
    scope: &Scope,
    request: &Request,
    found: StandaloneSubscription,
) -> Result<StandaloneSubscription, Error> {
    let client = scope.own_client();
    access::require_creator_or(scope, AccessAction::Receive, &found)?;
    if let Some(name) = access::rule_name_of(&found, &request.annotation.definition.topic) {
        require(scope, AccessAction::Subscribe, &name)?;
    }
    if !request.annotation.definition.shared {
        catalog::outwait_dead_consumer(&client, &found.subscription.name).await.map_err(explain)?;
    }
    let wanted = request.annotation.definition.topic.as_str();
    let is_in_tree = found.topic.as_ref().is_some_and(|carrier| carrier.name == TREE);
    let in_tree = stored_topic(&found).filter(|_| is_in_tree);
    let may_manage = access::may_manage(scope, &found);
    // The publisher's mark depends on its user too, so a further user adds its own to the filter.
    let no_local = stored::no_local_filter(scope, true);
    let needs_mark = request.annotation.definition.no_local && !access::is_creator(scope, &found);
    let change = |settings: &mut Extended<SubscriptionSettings>, annotations: &mut Annotations| {
        if let Some(topic) = in_tree.as_deref() {
            if request.mq_address.is_some() {
                request.take_spellings(scope, settings, topic);
            }
            if may_manage
                && has_properties_in_topic(topic, wanted)
                && spellings::take_plain_spelling(settings, topic, wanted)
            {
                annotations.extend(request.annotation.write());
                spellings::take_other_spelling(settings, wanted);
            }
        }
        if needs_mark && !settings.filter.contains(&no_local) {
            settings.filter = format!("{} and ({no_local})", settings.filter);
        }
        // No subscriber shortens the time that another one relies on.
        if request.lifetime.outlasts(settings) {
            request.lifetime.apply(settings);
        }
    };
    // Most subscribers change nothing, and need no further read.
    let mut settings = found.subscription.settings();
    change(&mut settings, &mut Annotations::new());
    if settings != found.subscription.settings() {
        let admin = client.admin().only_uid(found.subscription.uid);
        edit_subscription(&admin, "", &found.subscription.name, change).await?;
    }
    Ok(found)
}

fn explain(error: ClientError) -> Error {
    match error {
        ClientError::Exclusive { .. } => {
            Error::new(Condition::ResourceLocked, "The subscription has another consumer.")
        }
        other => other.into(),
    }
}

impl Subscriber {
    fn new(scope: &Scope, link: &Link, found: &StandaloneSubscription, lifetime: Lifetime) -> Self {
        let subscription = &found.subscription;
        Self {
            name: subscription.name.clone(),
            uid: subscription.uid,
            lifetime,
            may_delete: access::may_manage(scope, found),
            topic_watches: vec![deleted_topic::watch(scope, link, found, lifetime.is_durable())],
        }
    }

    /// `true`: the subscription is gone. One that others still use stays.
    pub(crate) async fn leave(self, scope: &Scope, link: &Link) -> bool {
        let client = scope.own_client();
        let deleted = match self.lifetime {
            Lifetime::Link => catalog::delete(&client, &self.name, self.uid).await,
            // The cluster knows which consumer is the last.
            Lifetime::LastConsumer => {
                let found = catalog::find(&client, &self.name).await;
                return found.map_or_else(|error| error.is_queue_missing(), |found| found.is_none());
            }
            _ if link.is_closed_by_peer() && self.may_delete => {
                catalog::delete_unused(&client, &self.name, self.uid).await
            }
            _ => return false,
        };
        match deleted {
            Ok(()) => true,
            Err(error) if error.is_queue_missing() => true,
            Err(ClientError::Exclusive { .. }) => false,
            Err(error) => {
                link.fail_detach(error.into());
                false
            }
        }
    }
}
