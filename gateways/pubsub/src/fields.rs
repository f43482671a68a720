//! Every field that a request may have, and its effect. The manual's table is generated from this one.

use phalanx_gateway::SettingEffect::{self, AsInOriginal, Different, Irrelevant, Own, Refused};
use prost_reflect::{DynamicMessage, ReflectMessage as _};
use tonic::Status;

/// Stands for each message whose name ends in `Request`.
const ANY_REQUEST: &str = "any request";
const OTHER_SERVICE: SettingEffect = Refused("Phalanx does not connect to other cloud services");
const TRANSFORMS: SettingEffect = Refused("Phalanx runs no code on messages");
const OUTPUT_ONLY: SettingEffect = Own("ignored in a request, as in Pub/Sub");
const TAGS: SettingEffect = Own("ignored: Pub/Sub does not return them either");
const DIFFERS: SettingEffect = Own("see [What differs](pubsub.md#what-differs)");
const CLIENT_ID: SettingEffect =
    Own("names the consumer, and enables [early redelivery](pubsub.md#message-ordering)");
const IAM: SettingEffect = Irrelevant("the cluster's access rules alone allow, deny and audit");

/// A message, some of its fields between spaces, and their effect.
#[rustfmt::skip]
const FIELDS: &[(&str, &str, SettingEffect)] = &[
    ("Topic", "name labels schema_settings message_retention_duration", AsInOriginal),
    ("Topic", "message_storage_policy", Irrelevant("messages stay on the cluster's nodes")),
    ("Topic", "kms_key_name", Refused("Phalanx does not encrypt what it stores, so encrypt its disks")),
    ("Topic", "ingestion_data_source_settings", OTHER_SERVICE),
    ("Topic", "message_transforms", TRANSFORMS),
    ("Topic", "state satisfies_pzs", OUTPUT_ONLY),
    ("Topic", "tags", TAGS),
    ("SchemaSettings", "schema encoding first_revision_id last_revision_id", AsInOriginal),
    ("Subscription", "name topic labels push_config detached", AsInOriginal),
    ("Subscription", "enable_message_ordering enable_exactly_once_delivery", AsInOriginal),
    ("Subscription", "message_retention_duration retain_acked_messages", AsInOriginal),
    ("Subscription", "expiration_policy dead_letter_policy retry_policy", AsInOriginal),
    ("Subscription", "ack_deadline_seconds filter", DIFFERS),
    ("Subscription", "bigquery_config bigtable_config cloud_storage_config", OTHER_SERVICE),
    ("Subscription", "message_transforms", TRANSFORMS),
    ("Subscription", "state topic_message_retention_duration analytics_hub_subscription_info", OUTPUT_ONLY),
    ("Subscription", "tags", TAGS),
    ("ExpirationPolicy", "ttl", DIFFERS),
    ("RetryPolicy", "minimum_backoff maximum_backoff", AsInOriginal),
    ("DeadLetterPolicy", "dead_letter_topic", DIFFERS),
    ("DeadLetterPolicy", "max_delivery_attempts", AsInOriginal),
    ("PushConfig", "push_endpoint oidc_token attributes", DIFFERS),
    ("PushConfig", "pubsub_wrapper no_wrapper", AsInOriginal),
    ("OidcToken", "service_account_email audience", AsInOriginal),
    ("NoWrapper", "write_metadata", AsInOriginal),
    ("PubsubMessage", "data ordering_key attributes", AsInOriginal),
    ("PubsubMessage", "message_id publish_time", OUTPUT_ONLY),
    ("Snapshot", "name labels", AsInOriginal),
    ("Snapshot", "topic expire_time", Own("an update mask that names them is refused")),
    ("Schema", "name type definition", AsInOriginal),
    ("Schema", "revision_id revision_create_time", OUTPUT_ONLY),
    ("Policy", "version etag", AsInOriginal),
    ("Policy", "bindings audit_configs", IAM),
    ("GetPolicyOptions", "requested_policy_version", Own("ignored: conditions are always shown")),
    (ANY_REQUEST, "name project parent resource topic subscription snapshot schema", AsInOriginal),
    (ANY_REQUEST, "page_size page_token update_mask view revision_id ack_ids", AsInOriginal),
    ("PublishRequest", "messages", AsInOriginal),
    ("PullRequest", "max_messages return_immediately", AsInOriginal),
    ("ModifyAckDeadlineRequest", "ack_deadline_seconds", AsInOriginal),
    ("StreamingPullRequest", "modify_deadline_ack_ids modify_deadline_seconds", AsInOriginal),
    ("StreamingPullRequest", "stream_ack_deadline_seconds protocol_version", AsInOriginal),
    ("StreamingPullRequest", "max_outstanding_messages", Different("at most 65,536")),
    ("StreamingPullRequest", "max_outstanding_bytes", AsInOriginal),
    ("StreamingPullRequest", "client_id", CLIENT_ID),
    ("ModifyPushConfigRequest", "push_config", AsInOriginal),
    ("CreateSnapshotRequest", "labels", AsInOriginal),
    ("CreateSnapshotRequest", "tags", TAGS),
    ("SeekRequest", "time", DIFFERS),
    ("CreateSchemaRequest", "schema_id", AsInOriginal),
    ("ValidateMessageRequest", "message encoding", AsInOriginal),
    ("GetIamPolicyRequest", "options", AsInOriginal),
    ("SetIamPolicyRequest", "policy", AsInOriginal),
    ("TestIamPermissionsRequest", "permissions", DIFFERS),
];

/// Refuses a resource with a field that would not have its effect.
pub(crate) fn check_supported(resource: &DynamicMessage) -> Result<(), Status> {
    for (field, _) in resource.fields() {
        if let Some(Refused(why)) = effect(resource.descriptor().name(), field.name()) {
            return Err(Status::unimplemented(format!("{} is not supported: {why}.", field.name())));
        }
    }
    Ok(())
}

fn effect(message: &str, field: &str) -> Option<SettingEffect> {
    let applies = |owner: &str| owner == message || (owner == ANY_REQUEST && message.ends_with("Request"));
    let row =
        FIELDS.iter().find(|(owner, fields, _)| applies(owner) && fields.split(' ').any(|one| one == field));
    row.map(|(.., effect)| *effect)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::api;

    #[test]
    fn the_table_has_every_field_of_every_request_and_no_other() {
        let mut unseen: Vec<_> = FIELDS
            .iter()
            .flat_map(|(owner, fields, _)| fields.split(' ').map(move |field| (*owner, field)))
            .collect();
        let mut messages = Vec::new();
        for service in api::pool().services() {
            messages.extend(service.methods().map(|method| method.input()));
        }
        while let Some(message) = messages.pop() {
            for field in message.fields() {
                let effect =
                    effect(message.name(), field.name()).unwrap_or_else(|| panic!("{}", field.full_name()));
                unseen.retain(|(owner, name)| {
                    *name != field.name() || ![message.name(), ANY_REQUEST].contains(owner)
                });
                // What is only kept, or refused, is so with all its parts.
                if !field.is_map() && !matches!(effect, Irrelevant(_) | Refused(_)) {
                    messages.extend(
                        field
                            .kind()
                            .as_message()
                            .filter(|part| part.package_name() != "google.protobuf")
                            .cloned(),
                    );
                }
            }
        }
        assert_eq!(unseen, []);
    }

    #[test]
    fn the_manual_has_the_table() {
        let mut table = String::new();
        for rows in FIELDS.chunk_by(|one, next| one.0 == next.0 && one.2 == next.2) {
            let (owner, _, effect) = rows[0];
            let fields: Vec<_> = rows.iter().flat_map(|(_, fields, _)| fields.split(' ')).collect();
            table += &format!("| {owner} | `{}` | {} |\n", fields.join("`, `"), effect.text("Pub/Sub"));
        }
        let page = std::fs::read_to_string("../../docs/protocols/pubsub-resources.md").unwrap();
        assert!(page.ends_with(&format!("|---|\n{table}")), "the table of fields must be:\n{table}");
    }
}
