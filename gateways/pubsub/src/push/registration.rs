//! A registration is a validated push config, with the name of the caller who set it.
//!
//! Relays use the registration rather than the subscription's annotation, which other programs can write. Its
//! config never changes, and is in effect while its subscription names its id. It is written first and
//! deleted last, so a crash leaves at most an unused registration. All registrations are in one namespace, so
//! that one watch finds them.

use std::collections::BTreeMap;
use std::time::Duration;

use phalanx_client::{AccessAction, Record};
use phalanx_gateway::push::{Endpoint, PushError, URL_BYTES_MAX, has_mask};
use phalanx_gateway::{RecordTable, Resource};
use phalanx_levels::Feature;
use serde::{Deserialize, Serialize};
use tokio::time::sleep;
use tonic::Status;

use super::accounts::require_account;
use crate::api::push_config::{AuthenticationMethod, Wrapper};
use crate::config::PUSH_HOSTS_KEY;
use crate::errors::OrStatus as _;
use crate::names::{SubscriptionName, queue_of};
use crate::{Call, State, api, subscriptions};

/// Secret, because endpoints often have a password in their URL.
pub(super) const KIND: &str = "~gateway.secret.pubsub.push";
/// How long a relay goes by a subscription that it has read. The end of a registration waits as long.
pub(super) const STALENESS_MAX: Duration = Duration::from_millis(200);
/// Push subscriptions. Each is a consumer on every node.
const CLUSTER_MAX: usize = 4_000;
const PROJECT_MAX: usize = 1_000;
/// Room beyond both limits for registrations that replace others.
const REPLACEMENTS_MAX: usize = 100;
const EMAIL_BYTES_MAX: usize = 254;

/// Stored.
#[derive(Clone, Deserialize, Serialize)]
pub(super) struct Registration {
    pub(super) namespace: String,
    pub(super) subscription: String,
    /// Who has set the config. `None`: the cluster had no access rules.
    pub(super) caller: Option<String>,
    pub(super) endpoint: String,
    pub(super) payload: Payload,
    pub(super) identity: Option<Identity>,
    /// Whether, as at Google, the caller needs its permissions only to set the config. A registration from
    /// below feature level 10 gets this from `upgrade/adoption.rs`.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(super) outlives_caller: bool,
}

/// Stored.
#[derive(Clone, Copy, Deserialize, Serialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum Payload {
    Wrapped,
    Data,
    DataAndHeaders,
}

/// Stored. What a token says.
#[derive(Clone, Deserialize, Serialize)]
pub(super) struct Identity {
    pub(super) email: String,
    pub(super) audience: String,
}

#[derive(Default)]
pub(super) struct Registrations {
    pub(super) by_id: BTreeMap<String, Registration>,
}

/// Checks a config before its subscription is written. Returns the id that the subscription must keep, which
/// is empty for a config without an endpoint.
pub(crate) async fn register(
    call: &Call,
    name: &SubscriptionName,
    config: &api::PushConfig,
) -> Result<String, Status> {
    let Some(mut registration) = admit(call, name, config)? else { return Ok(String::new()) };
    registration.outlives_caller = call.state.features.has(Feature::LastingPush);
    if registration.identity.is_some() {
        // Endpoints may fetch the keys before their first message, and keep them.
        call.state.push.keys.find_or_create().await?;
    }
    let own = call.state.callers.own();
    let id = format!("{:032x}", own.random_id().to_u128());
    let value = serde_json::to_vec(&registration).expect("it has only texts");
    own.records().put(KIND, &id, value, Some(0)).await.or_status()?;
    Ok(id)
}

/// Whether [`register`] would take this config.
pub(crate) fn check(call: &Call, name: &SubscriptionName, config: &api::PushConfig) -> Result<(), Status> {
    admit(call, name, config).map(drop)
}

/// Whether the subscription has an endpoint to which no relay pushes.
pub(crate) async fn is_unregistered(
    call: &Call,
    name: &SubscriptionName,
    config: &api::PushConfig,
) -> Result<bool, Status> {
    if config.push_endpoint.is_empty() {
        return Ok(false);
    }
    let id = &subscriptions::find_fresh(&call.state, name).await?.push_id;
    if id.is_empty() {
        return Ok(true);
    }
    let record = call.state.callers.own().records().get(KIND, id).await.or_status()?;
    Ok(record.as_ref().and_then(Registration::decode).is_none_or(|found| found.name(&call.state) != *name))
}

fn admit(
    call: &Call,
    name: &SubscriptionName,
    config: &api::PushConfig,
) -> Result<Option<Registration>, Status> {
    check_attributes(config)?;
    if config.push_endpoint.is_empty() {
        return Ok(None);
    }
    let namespace = call.namespace(&name.project)?;
    let queue = queue_of(&name.native());
    for action in [AccessAction::Manage, AccessAction::Receive] {
        call.require(action, Resource::Name { namespace: &namespace, name: &queue })?;
    }
    let registration = Registration {
        namespace,
        subscription: name.id.clone(),
        caller: call.caller.name.clone(),
        endpoint: config.push_endpoint.clone(),
        payload: match &config.wrapper {
            Some(Wrapper::NoWrapper(options)) if options.write_metadata => Payload::DataAndHeaders,
            Some(Wrapper::NoWrapper(_)) => Payload::Data,
            Some(Wrapper::PubsubWrapper(_)) | None => Payload::Wrapped,
        },
        identity: identity(config)?,
        outlives_caller: false,
    };
    if has_mask(&registration.endpoint)
        || registration.identity.as_ref().is_some_and(|identity| has_mask(&identity.audience))
    {
        return Err(Status::invalid_argument(
            "The push config has **** in place of a secret. Give the whole URL, or export --with-secrets.",
        ));
    }
    registration.authorize(&call.state)?;
    call.state.push.registrations.read().check_room(&registration)?;
    Ok(Some(registration))
}

/// Ends a registration that the subscription does not name. Afterwards no relay begins a request by it.
pub(crate) async fn unregister(call: &Call, name: &SubscriptionName, id: &str) {
    if id.is_empty() {
        return;
    }
    let records = call.state.callers.own().records();
    // The id is from an annotation, where anybody may have put that of another subscription.
    if let Ok(Some(record)) = records.get(KIND, id).await
        && Registration::decode(&record).is_some_and(|registration| registration.name(&call.state) == *name)
    {
        // Otherwise a relay deletes it, when it has been unused for long.
        let _ = records.delete(KIND, id, Some(record.version)).await;
    }
    sleep(STALENESS_MAX).await;
}

impl Registration {
    pub(super) fn name(&self, state: &State) -> SubscriptionName {
        SubscriptionName::new(state.settings.project(&self.namespace), &self.subscription)
    }

    /// The name in which relays receive. `None`: the gateway's own.
    pub(super) fn receiver(&self) -> Option<&str> {
        self.caller.as_deref().filter(|_| !self.outlives_caller)
    }

    /// The endpoint, if the configuration of this gateway allows it and the token.
    pub(super) fn authorize(&self, state: &State) -> Result<Endpoint, Status> {
        if let Some(identity) = &self.identity {
            require_account(state, self.caller.as_deref(), &identity.email)?;
        }
        state.push.poster.pusher().endpoint(&self.endpoint).map_err(|error| {
            Status::invalid_argument(match error {
                PushError::HostNotAllowed(host) => {
                    format!("Invalid push endpoint: {host} is not in {PUSH_HOSTS_KEY}.")
                }
                other => format!("Invalid push endpoint: {other}."),
            })
        })
    }

    pub(super) fn decode(record: &Record) -> Option<Self> {
        serde_json::from_slice(&record.value).ok()
    }
}

impl Registrations {
    fn check_room(&self, added: &Registration) -> Result<(), Status> {
        let in_project = || self.by_id.values().filter(|other| other.namespace == added.namespace);
        let is_replacement = in_project().any(|other| other.subscription == added.subscription);
        let room = if is_replacement { REPLACEMENTS_MAX } else { 0 };
        if in_project().count() < PROJECT_MAX + room && self.by_id.len() < CLUSTER_MAX + room {
            return Ok(());
        }
        Err(Status::resource_exhausted(format!(
            "A project has at most {PROJECT_MAX} push subscriptions, and a cluster {CLUSTER_MAX}."
        )))
    }
}

impl RecordTable for Registrations {
    fn empty(&self) -> Self {
        Self::default()
    }

    fn put(&mut self, record: Record) {
        match Registration::decode(&record) {
            Some(registration) => drop(self.by_id.insert(record.key, registration)),
            None => tracing::warn!(kind = KIND, key = record.key, "a record cannot be read"),
        }
    }

    fn remove(&mut self, key: &str) {
        self.by_id.remove(key);
    }
}

fn check_attributes(config: &api::PushConfig) -> Result<(), Status> {
    // Both versions name the same format.
    if config
        .attributes
        .iter()
        .all(|(key, value)| key == "x-goog-version" && matches!(&**value, "v1" | "v1beta2"))
    {
        return Ok(());
    }
    Err(Status::invalid_argument("The only attribute of a push_config is x-goog-version: v1 or v1beta2."))
}

fn identity(config: &api::PushConfig) -> Result<Option<Identity>, Status> {
    let Some(AuthenticationMethod::OidcToken(token)) = &config.authentication_method else { return Ok(None) };
    let email = &token.service_account_email;
    if !email.contains('@') || email.len() > EMAIL_BYTES_MAX || token.audience.len() > URL_BYTES_MAX {
        return Err(Status::invalid_argument(format!(
            "oidc_token needs a service_account_email, and an audience of at most {URL_BYTES_MAX} bytes."
        )));
    }
    let audience = if token.audience.is_empty() { &config.push_endpoint } else { &token.audience };
    Ok(Some(Identity { email: email.clone(), audience: audience.clone() }))
}

#[cfg(test)]
mod tests {
    use super::*;

    const STORED: &str = include_str!("../../tests/stored/push-9.jsonl");
    const STORED_10: &str = include_str!("../../tests/stored/push-10.jsonl");

    #[test]
    fn registrations_keep_their_stored_form() {
        for line in STORED.lines().chain(STORED_10.lines()) {
            let registration: Registration = serde_json::from_str(line).unwrap();
            assert_eq!(serde_json::to_string(&registration).unwrap(), line);
        }
    }

    #[test]
    fn only_a_registration_from_below_level_10_receives_as_its_caller() {
        for line in STORED.lines() {
            let old: Registration = serde_json::from_str(line).unwrap();
            assert_eq!(old.receiver(), old.caller.as_deref());
        }
        assert_eq!(serde_json::from_str::<Registration>(STORED_10).unwrap().receiver(), None);
    }

    #[test]
    fn a_full_project_can_still_change_its_endpoints_and_leaves_room_for_others() {
        let old: Registration = serde_json::from_str(STORED.lines().next().unwrap()).unwrap();
        let full =
            Registrations { by_id: (0..PROJECT_MAX).map(|id| (id.to_string(), old.clone())).collect() };
        assert!(full.check_room(&old).is_ok());
        assert!(full.check_room(&Registration { namespace: "other".into(), ..old.clone() }).is_ok());
        assert!(full.check_room(&Registration { subscription: "new".into(), ..old }).is_err());
    }
}
