//! Brings the messages of a Service Bus topic to a durable subscription on the topic tree.
//!
//! Earlier releases put a subscriber of `Events` there, even if the entity `events` existed. A subscription
//! cannot change its topic, so it gets a feed: a subscription of the entity that forwards to it. The catalog
//! deletes the feed with it.

use std::sync::Arc;
use std::time::Duration;

use phalanx_client::headers::amqp10::TREE_KEY;
use phalanx_client::limits::PAGE_SIZE;
use phalanx_client::{
    AccessAction, Annotations, Client, Extended, StandaloneSubscription, SubscriptionSettings,
    SubscriptionStart, TopicName,
};
use phalanx_gateway::quote::filter_string;
use phalanx_gateway::{Caller, LogLimit, edit_subscription};
use phalanx_gateway_amqp10_kit::connection::Link;
use phalanx_gateway_amqp10_kit::sql::split_options;
use phalanx_gateway_amqp10_kit::topics::{self, TREE};
use phalanx_levels::Feature;

use super::stored::{Annotation, digest};
use super::{Request, catalog};
use crate::declarations;
use crate::nodes::{allows, end_on_withdrawal, require_while_attached};
use crate::{Error, Scope, State, spellings};

/// Stored. The catalog knows a feed by it.
const FEED_SUFFIX: &str = ".feed";
/// Delay before the search for missing feeds restarts after an error.
const SEARCH_PAUSE: Duration = Duration::from_secs(10);
/// Stored. The record has a line with the [`claim_of`] each subscription that the first search left waiting.
const CLAIMS_KIND: &str = "~gateway.amqp10.feeds";
const CLAIMS_KEY: &str = "waiting";
/// The number of claims that fit into the record. Further subscriptions get their feeds when their
/// subscribers attach.
const CLAIMS_MAX: usize = 2_500;

/// Creates or updates the feed, if the subscription needs one, and returns it.
pub(super) async fn ensure(
    scope: &Scope,
    link: &Link,
    request: &Request,
    found: &StandaloneSubscription,
) -> Result<Option<StandaloneSubscription>, Error> {
    if !request.lifetime.is_durable() {
        return Ok(None);
    }
    let topic = &request.annotation.definition.topic;
    let Some(entity) = entity_of(&scope.state, &scope.namespace, found, topic).await? else {
        return Ok(None);
    };
    let client = scope.own_client();
    let is_granted = allows(scope, AccessAction::Subscribe, &entity);
    let may_begin = is_granted && scope.state.features.has(Feature::Feeds);
    if !may_begin && catalog::find(&client, &feed_name(found)).await?.is_none() {
        warn_of_missing_feed(found, &entity);
        // The feed may begin while this link is attached.
        end_on_withdrawal(scope, link, AccessAction::Subscribe, &entity, is_granted);
        return Ok(None);
    }
    require_while_attached(scope, link, AccessAction::Subscribe, &entity)?;
    Box::pin(create_or_update(&client, found, topic, &entity)).await?;
    Ok(catalog::find(&client, &feed_name(found)).await?)
}

/// Gives each subscription its feed as soon as the feature level and its creator's permissions allow, because
/// its subscriber may stay attached, or away, for weeks. Ends when none is missing.
pub(crate) async fn create_missing(state: Arc<State>) {
    static FAILURES: LogLimit = LogLimit::new();
    state.features.wait_for(Feature::Feeds).await;
    let mut rule_changes = state.callers.directory().rule_changes();
    loop {
        // A node that has just started may still know a right that was withdrawn.
        while state.callers.directory().is_proof_required() && !state.callers.directory().is_current() {
            tokio::time::sleep(catalog::RETRY_PAUSE).await;
        }
        match Box::pin(search(&state)).await {
            Ok(true) => return,
            Ok(false) => {
                let Some(changes) = &mut rule_changes else { return };
                if changes.changed().await.is_err() {
                    return;
                }
            }
            Err(error) => {
                if let Some(silent) = FAILURES.admit() {
                    tracing::warn!(%error, silent, "cannot check that JMS subscriptions have their feeds");
                }
                tokio::time::sleep(SEARCH_PAUSE).await;
            }
        }
    }
}

/// `false`: a creator lacks the permission. A subscription that fails does not hold up the others.
///
/// Whoever manages a subscription can write any creator into its annotation. So under access rules, only the
/// annotations count that the cluster's first search has found.
async fn search(state: &State) -> Result<bool, Error> {
    let own = state.callers.own();
    let namespaces = own.admin().list_namespaces().await?;
    let has_rules = state.callers.directory().is_proof_required();
    let record = if has_rules { own.records().get(CLAIMS_KIND, CLAIMS_KEY).await? } else { None };
    let trusted = record.map(|record| String::from_utf8_lossy(&record.value).into_owned());
    let mut waiting: Vec<String> = Vec::new();
    let mut failure = None;
    for namespace in namespaces {
        let admin = own.in_namespace(namespace.as_str()).admin();
        let mut token = String::new();
        loop {
            let page = admin.standalone_subscriptions_page(None, PAGE_SIZE, &token).await?;
            for found in page.items {
                let Some(claim) = claim_of(&namespace, &found) else { continue };
                if trusted.as_ref().is_some_and(|claims| !claims.contains(claim.as_str())) {
                    continue;
                }
                match Box::pin(create_for_creator(state, &namespace, &found)).await {
                    Ok(true) => continue,
                    Ok(false) => {}
                    Err(error) => failure = Some(error),
                }
                waiting.push(claim);
            }
            token = page.next_page_token;
            if token.is_empty() {
                break;
            }
        }
    }
    if has_rules && trusted.is_none() {
        waiting.truncate(CLAIMS_MAX);
        let claims = waiting.join("\n") + "\n";
        match own.records().put(CLAIMS_KIND, CLAIMS_KEY, claims, Some(0)).await {
            Ok(_) | Err(phalanx_client::Error::VersionMismatch { .. }) => {}
            Err(error) => return Err(error.into()),
        }
    }
    failure.map_or(Ok(waiting.is_empty()), Err)
}

/// Stands for who has subscribed to what, according to the annotation.
fn claim_of(namespace: &str, found: &StandaloneSubscription) -> Option<String> {
    let row = &found.subscription.base;
    let stored = Annotation::read(&row.annotations)?;
    Some(digest(&[namespace, row.name.as_str(), stored.creator.as_str(), stored.definition.topic.as_str()]))
}

/// `false`: the subscription needs a feed, but its creator lacks the permission to the entity.
async fn create_for_creator(
    state: &State,
    namespace: &str,
    found: &StandaloneSubscription,
) -> Result<bool, Error> {
    let row = &found.subscription.base;
    let is_durable = !row.settings.auto_delete && !row.name.starts_with('~');
    let Some(stored) = Annotation::read(&row.annotations).filter(|_| is_durable) else { return Ok(true) };
    let topic = &stored.definition.topic;
    let Some(entity) = entity_of(state, namespace, found, topic).await? else { return Ok(true) };
    let creator =
        if stored.creator.is_empty() { Caller::default() } else { Caller::proven(&stored.creator, None) };
    let scope = phalanx_gateway::Scope::new(&state.callers, namespace, creator);
    let client = scope.own_client();
    if catalog::find(&client, &feed_name(found)).await?.is_some() {
        return Ok(true);
    }
    if !allows(&scope, AccessAction::Subscribe, &entity) {
        warn_of_missing_feed(found, &entity);
        return Ok(false);
    }
    Box::pin(create_or_update(&client, found, topic, &entity)).await?;
    Ok(true)
}

/// The topic of Service Bus whose messages the subscription would miss without a feed.
async fn entity_of(
    state: &State,
    namespace: &str,
    found: &StandaloneSubscription,
    topic: &str,
) -> Result<Option<String>, Error> {
    if found.topic.as_ref().is_none_or(|carrier| carrier.name != TREE) {
        return Ok(None);
    }
    let Some(name) = state.names.native_topic(namespace, topic).await? else { return Ok(None) };
    let is_entity = state.names.entity(namespace, &name).await?.is_some();
    Ok(is_entity.then_some(name))
}

fn feed_name(found: &StandaloneSubscription) -> String {
    format!("{}{FEED_SUFFIX}", found.subscription.name)
}

fn warn_of_missing_feed(found: &StandaloneSubscription, entity: &str) {
    static WARNINGS: LogLimit = LogLimit::new();
    if let Some(silent) = WARNINGS.admit() {
        tracing::warn!(
            subscription = found.subscription.queue,
            topic = entity,
            silent,
            "a subscriber needs feature level 10 and the right to the topic to get what the SDKs send"
        );
    }
}

async fn create_or_update(
    client: &Client,
    found: &StandaloneSubscription,
    topic: &str,
    entity: &str,
) -> Result<(), Error> {
    let name = feed_name(found);
    let mut feed = catalog::find(client, &name).await?;
    // The entity was made anew. As in Azure, what still waited in the former one goes with it.
    if let Some(former) = feed.take_if(|feed| feed.topic.is_none()) {
        catalog::delete(client, &name, former.subscription.uid).await?;
    }
    let admin = client.admin();
    // Joining may have changed its filter.
    let settings = settings_for(&admin.standalone_subscription(&found.subscription.name).await?, topic)?;
    if let Some(feed) = feed {
        if feed.subscription.settings().filter != settings.filter {
            edit_subscription(&admin, "", &name, |stored, _| stored.filter.clone_from(&settings.filter))
                .await?;
        }
        return Ok(());
    }
    let source = TopicName::new("", entity);
    let start = SubscriptionStart::Latest;
    let admin = admin.declaring(declarations::feed());
    let feed =
        admin.create_standalone_subscription(&name, &source, settings, start, Annotations::new()).await?;
    // A subscription that was deleted meanwhile could not take its feed along.
    let current = catalog::find(client, &found.subscription.name).await?;
    if current.is_none_or(|current| current.subscription.uid != found.subscription.uid) {
        catalog::delete(client, &name, feed.subscription.uid).await?;
    }
    Ok(())
}

/// Forwarded messages bypass their target's filter, so the feed applies it.
fn settings_for(
    target: &StandaloneSubscription,
    topic: &str,
) -> Result<Extended<SubscriptionSettings>, Error> {
    let stored = target.subscription.settings();
    let is_missed = format!("not {TREE_KEY} = {}", filter_string(&topics::routing_key(topic)?));
    let mut settings = Extended::<SubscriptionSettings>::default();
    settings.base.filter = match split_options(&stored.filter) {
        (_, "") => is_missed,
        (options, condition) => format!("{options}({}) and {is_missed}", spellings::for_any_topic(condition)),
    };
    settings.extra.forward_to = Some(target.subscription.queue.clone());
    Ok(settings)
}
