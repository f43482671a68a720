//! Lets older push registrations outlive their callers.

use std::time::Duration;

use phalanx_client::{AccessAction, Error};
use phalanx_gateway::Resource;
use phalanx_levels::Feature;
use tokio::time::sleep;

use crate::State;
use crate::names::queue_of;
use crate::push::registration::{KIND, Registration};

/// Pause before [`adopt_earlier`] looks again.
const ADOPTION_PAUSE: Duration = Duration::from_secs(5);

/// Frees the registrations from below feature level 10 of their callers, also after a restore. That needs the
/// caller's right, so that an upgrade resumes no push that an operator has revoked. Never returns.
pub(in crate::push) async fn adopt_earlier(state: &State) {
    let directory = state.callers.directory();
    let is_due = |registration: &Registration| {
        registration.receiver().is_some_and(|caller| {
            let queue = queue_of(&registration.name(state).native());
            let resource = Resource::Name { namespace: &registration.namespace, name: &queue };
            directory.is_proof_required()
                && directory.is_current()
                && directory.allows(caller, AccessAction::Receive, resource, None)
        })
    };
    loop {
        sleep(ADOPTION_PAUSE).await;
        let ids: Vec<String> = {
            let registrations = state.push.registrations.read();
            registrations.by_id.iter().filter(|(_, one)| is_due(one)).map(|(id, _)| id.clone()).collect()
        };
        for id in ids {
            if state.features.has(Feature::LastingPush)
                && let Err(error) = adopt(state, &id).await
            {
                tracing::debug!(%error, "a push config still depends on its author");
            }
        }
    }
}

async fn adopt(state: &State, id: &str) -> Result<(), Error> {
    let records = state.callers.own().records();
    let Some(record) = records.get(KIND, id).await? else { return Ok(()) };
    let Some(mut registration) = Registration::decode(&record) else { return Ok(()) };
    registration.outlives_caller = true;
    let value = serde_json::to_vec(&registration).expect("it has only texts");
    records.put(KIND, id, value, Some(record.version)).await.map(drop)
}
