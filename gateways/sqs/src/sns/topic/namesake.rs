//! Topics that a program may have found in the wrong account (ADR 0089).
//!
//! Programs look up an ARN with `CreateTopic`, and the SDK for Java 2.x drops the account of its endpoint.
//! The request is then that of a program which means the default account. So the topic is created with a
//! mark, which stays until somebody shows that this account is meant.

use std::time::Duration;

use phalanx_client::{AccessAction, Annotations, Error, Topic};
use phalanx_gateway::objects::{Problem, Severity};
use phalanx_gateway::{LookupCache, Retention};

use super::cache::KnownTopic;
use super::edit;
use super::naming::stored_name;
use crate::call::Call;
use crate::gateway::State;
use crate::region::creator;
use crate::region::naming::{plain, qualified};
use crate::sns::TopicAddress;
use crate::sns::errors::{invalid, topic_error};
use crate::wire::ApiError;

/// Stored. The mark.
pub(super) const ASSUMED_ANNOTATION: &str = "sns.account-assumed";
const NAMES_MAX: usize = 1_000;
const AGE_MAX: Duration = Duration::from_secs(1);
/// How long a publish that will not be refused waits for the shards of other accounts.
const SEARCH_WAIT: Duration = Duration::from_millis(500);
const ADVICE: &str = "The SNS client for Java 2.x drops the account of its endpoint: list its caller or key \
                      in gateway.sqs.caller_accounts, and restart it";

type Found = Result<Vec<Namesake>, Error>;

/// The topics outside the default account, by plain name and region.
pub(in crate::sns) struct NamesakeCache(LookupCache<(String, Option<String>), Found>);

#[derive(Clone)]
struct Namesake {
    namespace: String,
    /// The name in Phalanx.
    name: String,
    keeps_messages: bool,
}

impl Default for NamesakeCache {
    fn default() -> Self {
        let retention = |found: &Found| if found.is_ok() { Retention::Keep } else { Retention::Discard };
        Self(LookupCache::new(NAMES_MAX, AGE_MAX, retention))
    }
}

/// Marks a new topic if its creator may mean another account.
pub(super) fn mark(call: &Call, topic: &TopicAddress, annotations: &mut Annotations) {
    if call.is_account_uncertain && is_default_of_several(call, topic.client.namespace()) {
        annotations.insert(ASSUMED_ANNOTATION.to_owned(), "true".into());
    }
}

/// Removes the mark, because the caller has shown that it means this account.
pub(in crate::sns) async fn confirm(call: &Call, topic: &TopicAddress) {
    let namespace = topic.client.namespace();
    if !is_default_of_several(call, namespace) {
        return;
    }
    let topics = &call.state.sns.topics;
    let known = topics.find_current(&call.state, namespace, &topic.name).await;
    if known.is_ok_and(|known| known.is_account_assumed) {
        // A subscriber need not have the right to manage the topic.
        let client = call.state.callers.own().in_namespace(namespace);
        let own = TopicAddress { client, arn: topic.arn.clone(), name: topic.name.clone() };
        let unmarked = edit(&own, |annotations| {
            annotations.remove(ASSUMED_ANNOTATION);
            Ok(())
        });
        // The call has taken effect, and must not fail here.
        if let Err(error) = unmarked.await {
            tracing::debug!(%error, "the account of a topic was not confirmed");
        }
    }
    topics.forget(topic);
}

/// Refuses a message that would reach nobody here, but somebody in an account that its program may mean.
/// A topic without the mark takes it, as in all releases, and reports that.
pub(in crate::sns) async fn check_publish(
    call: &Call,
    topic: &TopicAddress,
    known: &KnownTopic,
) -> Result<(), ApiError> {
    let state = &call.state;
    let namespace = topic.client.namespace();
    // A program keeps the wrong ARN after the operator has listed its key.
    let has_old_arn = known.is_account_assumed && state.settings.namespace(&call.account) != Some(namespace);
    let is_doubtful = call.is_account_uncertain || has_old_arn;
    if !is_doubtful || !is_default_of_several(call, namespace) {
        return Ok(());
    }
    let search = visible(call, &topic.arn.resource, call.signed_region.as_deref());
    let namesakes = if known.is_account_assumed {
        search.await.map_err(topic_error)?
    } else {
        tokio::time::timeout(SEARCH_WAIT, search).await.ok().and_then(Result::ok).unwrap_or_default()
    };
    let Some(other) = namesakes.iter().find(|one| one.keeps_messages) else { return Ok(()) };
    if !known.is_account_assumed {
        state.sns.failures.note_failure(&failure_key(known.uid), &"a message has reached nobody");
        return Ok(());
    }
    // Another node may have just added a subscription.
    let current = state.sns.topics.find_current(state, namespace, &topic.name).await.map_err(topic_error)?;
    if current.keeps_messages || !current.is_account_assumed {
        return Ok(());
    }
    Err(invalid(&format!(
        "TopicArn Reason: {} has no subscription, and its namesake in account {} may be meant. {ADVICE}",
        topic.arn,
        state.settings.account(&other.namespace).unwrap_or_default()
    )))
}

/// Returns the problem of a topic that may be in the wrong account. This also covers a subscriber in the
/// wrong account, for which no call can be rejected. `name` is the topic's name in SNS.
pub(super) async fn trouble(call: &Call, topic: &Topic, name: &str) -> Result<Option<Problem>, Error> {
    let state = &call.state;
    if !is_default_of_several(call, &topic.namespace) {
        return Ok(None);
    }
    let what = if topic.annotations.contains_key(ASSUMED_ANNOTATION) {
        "was created by a client that"
    } else if state.sns.failures.read().await?.contains_key(&failure_key(topic.uid))
        && state
            .sns
            .topics
            .find(state, &topic.namespace, &topic.name)
            .await
            .is_ok_and(|one| !one.keeps_messages)
    {
        "has no subscription, and drops the messages of a client that"
    } else {
        return Ok(None);
    };
    let namesakes = visible(call, name, creator(&topic.annotations)).await?;
    Ok(namesakes.iter().max_by_key(|one| one.keeps_messages).map(|other| {
        let account = state.settings.account(&other.namespace).unwrap_or_default();
        Problem::new(
            Severity::Stalled,
            format!("{what} may mean its namesake in account {account}. {ADVICE}"),
        )
    }))
}

fn is_default_of_several(call: &Call, namespace: &str) -> bool {
    let settings = &call.state.settings;
    settings.namespace(settings.default_account()) == Some(namespace)
        && settings.accounts.namespaces().len() > 1
}

fn failure_key(topic_uid: u64) -> String {
    format!("topic/{topic_uid}")
}

/// The namesakes that the caller may see. No other one is in its way.
async fn visible(call: &Call, name: &str, region: Option<&str>) -> Found {
    let key = (plain(name), region.map(str::to_owned));
    let mut found =
        call.state.sns.namesakes.0.get(&key, || Box::pin(read(&call.state, &key.0, region))).await?;
    found.retain(|one| {
        call.may(AccessAction::Observe, &call.client.in_namespace(one.namespace.as_str()), &one.name)
    });
    Ok(found)
}

/// Tries both forms of the name, because resolving it would claim it for the region.
async fn read(state: &State, name: &str, region: Option<&str>) -> Found {
    let settings = &state.settings;
    let mut forms = vec![name.to_owned()];
    forms.extend(region.map(|region| qualified(name, region)));
    let mut namespaces = settings.accounts.namespaces();
    namespaces.retain(|one| Some(*one) != settings.namespace(settings.default_account()));
    let mut found = Vec::new();
    for namespace in namespaces {
        for form in &forms {
            let name = stored_name(state, namespace, form).await?;
            let known = match state.sns.topics.find_current(state, namespace, &name).await {
                Ok(known) => known,
                Err(error) if error.is_queue_missing() || matches!(error, Error::Invalid { .. }) => continue,
                Err(error) => return Err(error),
            };
            if known.region.as_deref().zip(region).is_none_or(|(owner, wanted)| owner == wanted) {
                found.push(Namesake {
                    namespace: namespace.to_owned(),
                    name,
                    keeps_messages: known.keeps_messages,
                });
            }
        }
    }
    Ok(found)
}
