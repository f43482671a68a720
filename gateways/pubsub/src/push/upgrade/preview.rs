//! Tells the operator which push configs an upgrade does not resume.

use phalanx_client::{AccessAction, AccessQuestion, Client, Error, subject};
use phalanx_gateway::upgrade::{LevelStep, UpgradeNote};
use phalanx_levels::Feature;

use crate::push::registration::{KIND, Registration};
use crate::resource::annotations::{self, PUSH_ID};

/// The namespace of a gateway's own client, which writes all registrations.
const REGISTRATIONS_NAMESPACE: &str = "default";

pub(crate) async fn preview_upgrade(client: Client, step: LevelStep) -> Result<Vec<UpgradeNote>, Error> {
    let mut notes = Vec::new();
    if !Feature::PubSub.is_in(step.from) || !Feature::LastingPush.is_in(step.to) {
        return Ok(notes);
    }
    let admin = client.admin();
    let records = client.in_namespace(REGISTRATIONS_NAMESPACE).records();
    for row in admin.list_standalone_subscriptions(None).await? {
        let id = annotations::text(&row.subscription.annotations, PUSH_ID);
        if id.is_empty() {
            continue;
        }
        let record = records.get(KIND, &id).await?;
        let Some(registration) = record.as_ref().and_then(Registration::decode) else { continue };
        let Some(author) = registration.receiver() else { continue };
        let questions =
            [AccessQuestion::new(AccessAction::Receive, client.namespace(), &row.subscription.queue)];
        let check = admin.check_access(Some(author), &questions).await?;
        // A permission of RabbitMQ does not count for a relay.
        if check.decisions.iter().any(|decision| !decision.is_allowed || decision.is_by_permission) {
            let until = format!(
                "it is set again, because its author {} lacks `receive`. Meanwhile its messages expire",
                subject::name(author)
            );
            let object = format!("subscription {}", registration.subscription);
            notes.push(UpgradeNote::dormant(&object, "its push config", &until));
        }
    }
    Ok(notes)
}
