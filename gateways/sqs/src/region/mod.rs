//! Regions. As in AWS, the region of a call's signature says which queue or topic a name means.
//!
//! The first region to use a name gets the plain one, which other protocols and policies know. Later regions
//! get [qualified](naming) ones. What no region has created is shared by all.
//!
//! Invariant: a plain name never passes to another region, not even after a deletion. So caches,
//! subscriptions and redrive policies can keep a name in Phalanx for any time.

pub(crate) mod naming;
mod records;

use std::sync::Once;
use std::time::Duration;

use phalanx_client::{AccessAction, Annotations, Client, Error};
use phalanx_gateway::upgrade::{LevelStep, UpgradeNote};
use phalanx_gateway::{LookupCache, Retention};
use phalanx_levels::Feature;

use self::naming::{qualified, region_in, set_target, shown, target_of};
use crate::call::{Call, QueueAddress};
use crate::config::is_region;
use crate::queue::cache::AGE_MAX;
use crate::queue::{Arn, name};
use crate::sns::topic::naming::{TOPIC_SUFFIX, stored_name};

/// The region that has created a queue or topic.
pub(crate) const ANNOTATION: &str = "sqs.region";
/// Names whose location is cached.
const NAMES_MAX: usize = 20_000;
/// Longest wait for a refresh. An expired location is then used, so that messages flow while the catalog has
/// no leader.
const REFRESH_WAIT: Duration = Duration::from_secs(1);
/// How long the use of a region's own queue waits for the catalog to confirm its claim.
const ADOPTION_WAIT: Duration = Duration::from_millis(500);

#[derive(Clone, Copy, PartialEq, Eq, Hash)]
pub(crate) enum Service {
    Sqs,
    Sns,
}

/// A name that a call uses for a queue or topic.
pub(crate) struct RegionalName<'a> {
    call: &'a Call,
    service: Service,
    address: &'a QueueAddress,
    /// `None`: the name is taken as it is stored.
    region: Option<&'a str>,
}

/// What a name means in a region.
#[derive(Clone)]
pub(crate) struct ResolvedName {
    /// Plain or qualified.
    pub(crate) name: String,
    /// `None`: all regions share it.
    owner: Option<String>,
    exists: bool,
}

/// The locations of queues and topics that exist.
pub(crate) struct LocationCache(LookupCache<Key, Result<ResolvedName, Error>>);

/// The service, with the namespace, region and name.
type Key = (Service, [String; 3]);

impl Default for LocationCache {
    fn default() -> Self {
        Self(LookupCache::new(NAMES_MAX, AGE_MAX, |found: &Result<ResolvedName, Error>| match found {
            Ok(location) if location.exists => Retention::Keep,
            Ok(_) => Retention::Discard,
            Err(_) => Retention::KeepEarlier,
        }))
    }
}

impl ResolvedName {
    /// Whether `arn` cannot mean it. Programs of any region build ARNs with the configured one.
    pub(crate) fn contradicts(&self, call: &Call, arn: &Arn) -> bool {
        arn.region != call.state.settings.region
            && self.owner.as_ref().is_some_and(|owner| *owner != arn.region)
    }

    /// Notes the region in the annotations of a new queue or topic.
    pub(crate) fn mark(&self, annotations: &mut Annotations) {
        static CLASH: Once = Once::new();
        if let Some(region) = &self.owner {
            annotations.insert(ANNOTATION.to_owned(), region.clone().into());
        }
        if region_in(&self.name).is_some() {
            CLASH.call_once(|| {
                tracing::warn!(
                    name = self.name.as_str(),
                    "a second region uses a name of SQS or SNS: other protocols and policies must name its \
                     queue or topic with the scope"
                );
            });
        }
    }
}

impl<'a> RegionalName<'a> {
    pub(crate) fn new(call: &'a Call, service: Service, address: &'a QueueAddress) -> Self {
        let is_valid = match service {
            Service::Sqs => name::is_valid(&address.name),
            Service::Sns => name::has_valid_characters(&address.name),
        };
        Self { call, service, address, region: call.signed_region.as_deref().filter(|_| is_valid) }
    }

    /// What the name means in its region. Nothing may have it yet.
    pub(crate) async fn resolve(&self) -> Result<ResolvedName, Error> {
        let Some(region) = self.region else {
            return Ok(ResolvedName { name: self.address.name.clone(), owner: None, exists: false });
        };
        let read = || Box::pin(self.read(region));
        self.call.state.locations.0.get_or_stale(&self.key(region), REFRESH_WAIT, read).await
    }

    /// Resolves the name like [`Self::resolve`], bypassing the cache.
    pub(crate) async fn resolve_current(&self) -> Result<ResolvedName, Error> {
        if let Some(region) = self.region {
            self.call.state.locations.0.forget(&self.key(region));
        }
        Box::pin(self.resolve()).await
    }

    /// Resolves a name that will be stored, like [`Self::resolve_current`]. Claims the plain name if it is
    /// free.
    pub(crate) async fn reserve(&self) -> Result<ResolvedName, Error> {
        let resolved = self.resolve_current().await?;
        let plain = &self.address.name;
        let may_be_free = !resolved.exists && resolved.owner.is_some() && resolved.name == *plain;
        let Some(region) = self.region.filter(|_| may_be_free) else { return Ok(resolved) };
        let stored = self.stored(plain).await?;
        // Without a right the call will be refused, and must leave nothing behind.
        let has_right = self.may(AccessAction::Manage, &stored) || self.may(AccessAction::Send, &stored);
        let client = self.call.own_client(self.address);
        if !has_right || Box::pin(records::claim(&client, &stored, region)).await? {
            return Ok(resolved);
        }
        Ok(ResolvedName { name: qualified(plain, region), ..resolved })
    }

    async fn read(&self, region: &str) -> Result<ResolvedName, Error> {
        let plain = &self.address.name;
        let own = |name: String, exists: bool| ResolvedName { name, owner: Some(region.to_owned()), exists };
        let stored = self.stored(plain).await?;
        let found = Box::pin(self.annotations(&stored)).await?;
        let owner = found.as_ref().and_then(creator);
        let shared = ResolvedName { name: plain.clone(), owner: None, exists: found.is_some() };
        let client = self.call.own_client(self.address);
        if let Some(owner) = owner {
            // Files bring regions, but no claims. If this fails, the next read tries again.
            let _ =
                tokio::time::timeout(ADOPTION_WAIT, Box::pin(records::claim(&client, &stored, owner))).await;
            if owner == region {
                return Ok(own(plain.clone(), true));
            }
        }
        let scoped = qualified(plain, region);
        let scoped_stored = self.stored(&scoped).await?;
        let has_scoped = Box::pin(self.annotations(&scoped_stored)).await?.is_some();
        if owner.is_some() {
            return Ok(own(scoped, has_scoped));
        }
        let features = &self.call.state.features;
        if !features.has(Feature::Records) {
            return Ok(if has_scoped { own(scoped, true) } else { shared });
        }
        let is_shared = shared.exists || records::is_pinned(&client, &stored).await?;
        if !is_shared && records::claimant(&client, &stored).await?.is_some_and(|other| other != region) {
            return Ok(own(scoped, has_scoped));
        }
        // The plain name is open to this region, but subscriptions and policies may name its qualified one.
        if has_scoped || records::is_pinned(&client, &scoped_stored).await? {
            warn_if_unrecorded(&scoped_stored, Box::pin(records::pin(&client, &scoped_stored, region)).await);
            return Ok(own(scoped, has_scoped));
        }
        if shared.exists && self.may(AccessAction::Observe, &stored) {
            let noted = note_shared_use(&client, &stored, region, features.has(Feature::Regions));
            warn_if_unrecorded(&stored, Box::pin(noted).await);
        }
        Ok(if is_shared || !features.has(Feature::Regions) { shared } else { own(plain.clone(), false) })
    }

    /// Reads in the gateway's name, because all callers share the cache. `None`: nothing has this name.
    async fn annotations(&self, stored: &str) -> Result<Option<Annotations>, Error> {
        let client = self.call.own_client(self.address);
        let found = match self.service {
            Service::Sqs => client.admin().queue_info(stored).await.map(|info| info.queue.annotations),
            Service::Sns => client.admin().topic_info(stored).await.map(|info| info.topic.annotations),
        };
        match found {
            Err(error) if error.is_queue_missing() => Ok(None),
            found => found.map(Some),
        }
    }

    async fn stored(&self, name: &str) -> Result<String, Error> {
        match self.service {
            Service::Sqs => Ok(name.to_owned()),
            Service::Sns => stored_name(&self.call.state, self.address.client.namespace(), name).await,
        }
    }

    fn may(&self, action: AccessAction, stored: &str) -> bool {
        self.call.may(action, &self.address.client, stored)
    }

    fn key(&self, region: &str) -> Key {
        let texts = [self.address.client.namespace(), region, self.address.name.as_str()];
        (self.service, texts.map(str::to_owned))
    }
}

/// Records that a region uses a shared name. After a deletion, a shared name belongs to the one region that
/// has used it, or stays shared among several.
async fn note_shared_use(client: &Client, stored: &str, region: &str, may_claim: bool) -> Result<(), Error> {
    let is_alone = if may_claim {
        records::first_user(client, stored).await?.is_none_or(|first| first == region)
            && records::claim(client, stored, region).await?
    } else {
        records::note_user(client, stored, region).await?
    };
    if is_alone { Ok(()) } else { records::pin(client, stored, region).await }
}

/// Names the queues and topics that several regions use, because their programs rely on what the level ends.
pub(crate) async fn preview_upgrade(client: &Client, step: LevelStep) -> Result<Vec<UpgradeNote>, Error> {
    if !step.reaches(Feature::Regions) {
        return Ok(Vec::new());
    }
    let text = "clients of several regions use it. It stays shared, also if it is created again, but under a \
                new name each region gets its own";
    let shared = records::pinned(client).await?.filter(|name| region_in(name).is_none());
    let note = |name: String| match name.strip_suffix(TOPIC_SUFFIX) {
        Some(topic) => UpgradeNote::change(&format!("topic {topic}"), text),
        None => UpgradeNote::change(&format!("queue {name}"), text),
    };
    Ok(shared.map(note).collect())
}

/// A full catalog must not stop messages. The next read tries again.
fn warn_if_unrecorded(stored: &str, written: Result<(), Error>) {
    if let Err(error) = written {
        tracing::warn!(name = stored, %error, "a region's use of a name was not recorded");
    }
}

/// The ARN that clients know, with the region that owns the queue or topic.
pub(crate) fn owned_arn(mut arn: Arn, annotations: &Annotations) -> Arn {
    if let Some(region) = creator(annotations) {
        region.clone_into(&mut arn.region);
    }
    shown(&arn)
}

pub(crate) fn creator(annotations: &Annotations) -> Option<&str> {
    str::from_utf8(annotations.get(ANNOTATION)?).ok()
}

/// Drops the cached location of a plain name in the caller's region.
pub(crate) fn forget(call: &Call, service: Service, client: &Client, name: &str) {
    if let Some(region) = call.signed_region.as_deref() {
        call.state.locations.0.forget(&(service, [client.namespace(), region, name].map(str::to_owned)));
    }
}

/// Whether the caller's lists show a queue or topic. Celery creates only the queues that its list lacks.
pub(crate) fn is_listed(call: &Call, name: &str, annotations: &Annotations) -> bool {
    match call.signed_region.as_deref() {
        Some(own) => region_in(name).or_else(|| creator(annotations)).is_none_or(|region| region == own),
        None => region_in(name).is_none(),
    }
}

/// Points a redrive policy at the queue of the caller's region. Later checks refuse one that is not valid.
pub(crate) async fn resolve_policy(call: &Call, policy: Option<&mut String>) -> Result<(), Error> {
    let Some(policy) = policy else { return Ok(()) };
    let Some(target) = target_of(policy) else { return Ok(()) };
    let Ok(address) = call.address(&target.account, &target.resource) else { return Ok(()) };
    let resource = Box::pin(RegionalName::new(call, Service::Sqs, &address).reserve()).await?.name;
    if resource != target.resource {
        set_target(policy, &Arn { resource, ..target });
    }
    Ok(())
}

/// The endpoint of a subscription as it is stored. Its queue may be in any region, so the ARN decides.
pub(crate) async fn resolve_endpoint(call: &Call, topic: &Arn, endpoint: String) -> Result<String, Error> {
    let Some(arn) = endpoint.parse().ok().filter(Arn::is_queue) else { return Ok(endpoint) };
    let Ok(address) = call.address(&arn.account, &arn.resource) else { return Ok(endpoint) };
    let own = RegionalName::new(call, Service::Sqs, &address);
    let Some(signed) = own.region else { return Ok(endpoint) };
    let region = if is_region(&arn.region) { arn.region.as_str() } else { signed };
    let literal = RegionalName { region: Some(region), ..own };
    // Releases ignored regions, so a program may write the configured one into all its ARNs.
    let may_mean_own = region != signed && region == call.state.settings.region;
    let means_own = may_mean_own && Box::pin(means_own_queue(&own, &literal, topic)).await?;
    let meant = if means_own { own } else { literal };
    let resource = Box::pin(meant.reserve()).await?.name;
    Ok(if resource == arn.resource { endpoint } else { Arn { resource, ..arn }.to_string() })
}

/// Whether an endpoint in the configured region means the queue of the caller, who is in another one.
async fn means_own_queue(
    own: &RegionalName<'_>,
    literal: &RegionalName<'_>,
    topic: &Arn,
) -> Result<bool, Error> {
    let resolved = own.resolve_current().await?;
    let Some(signed) = &resolved.owner else { return Ok(true) };
    if literal.resolve_current().await?.exists {
        return Ok(false);
    }
    // The topic is in the caller's region, so AWS would refuse this call, which releases have accepted.
    if topic.region == own.call.state.settings.region {
        return Ok(true);
    }
    tracing::warn!(
        queue = own.address.name.as_str(),
        caller_region = signed.as_str(),
        "a subscription names a missing queue in gateway.sqs.region, and does not feed its caller's region"
    );
    Ok(false)
}
