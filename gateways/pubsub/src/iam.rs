//! IAM policies. They are stored with their resource and can be read back, but only the cluster's access
//! rules are enforced.

use bytes::Bytes;
use phalanx_client::{AccessAction, Annotations, Client, StandaloneSubscription};
use phalanx_gateway::Resource;
use tonic::{Code, Status};

use crate::api::iam::{
    GetIamPolicyRequest, Policy, SetIamPolicyRequest, TestIamPermissionsRequest, TestIamPermissionsResponse,
};
use crate::names::{SnapshotName, SubscriptionName, TopicName};
use crate::resource::annotations::Annotated as _;
use crate::resource::mask::Mask;
use crate::resource::{retry_on_conflict, standalone};
use crate::schemas::AnnotatedSchema;
use crate::{Call, snapshots, subscriptions, topics};

/// The etag of a resource that never had a policy. JSON shows it as `ACAB`.
const FIRST_ETAG: &[u8] = &[0x00, 0x20, 0x01];
/// The version of a policy with conditions. All others have version 1.
const CONDITIONS_VERSION: i32 = 3;
const PERMISSIONS_MAX: usize = 100;

/// A resource as the catalog has it.
enum Row {
    Schema(Box<AnnotatedSchema>),
    Topic(Box<topics::Row>),
    Standalone(Box<StandaloneSubscription>),
}

pub(crate) async fn get_iam_policy(call: &Call, request: GetIamPolicyRequest) -> Result<Policy, Status> {
    Policy::load(Row::read(call, &request.resource).await?.annotations()).map(with_etag)
}

pub(crate) async fn set_iam_policy(call: &Call, request: SetIamPolicyRequest) -> Result<Policy, Status> {
    let wanted = request.policy.ok_or_else(|| Status::invalid_argument("policy is missing."))?;
    check(&wanted)?;
    let mask = match request.update_mask.filter(|mask| !mask.paths.is_empty()) {
        None => Mask::of(&["bindings"]),
        mask => Mask::new(mask, &["bindings", "etag", "version", "audit_configs"])?,
    };
    let client = call.state.callers.client_of(&call.caller);
    let change = |current: Policy| {
        let current = with_etag(current);
        if !wanted.etag.is_empty() && wanted.etag != current.etag {
            return Err(Status::aborted("There were concurrent policy changes. Read the policy again."));
        }
        let mut policy = mask.merge(&current, &wanted)?;
        policy.bindings.retain(|binding| !binding.members.is_empty());
        let has_conditions = policy.bindings.iter().any(|binding| binding.condition.is_some());
        policy.version = if has_conditions { CONDITIONS_VERSION } else { 1 };
        policy.etag = Bytes::copy_from_slice(&client.random_id().to_u128().to_be_bytes());
        Ok(policy)
    };
    retry_on_conflict(|| async {
        let mut row = Row::read(call, &request.resource).await?;
        let policy = change(Policy::load(row.annotations())?)?;
        policy.store(row.annotations())?;
        Ok(row.write(&client).await?.map(|()| policy))
    })
    .await
}

/// Responds according to the access rules, since programs ask in order to know whether a call will work.
pub(crate) async fn test_iam_permissions(
    call: &Call,
    request: TestIamPermissionsRequest,
) -> Result<TestIamPermissionsResponse, Status> {
    let mut permissions = request.permissions;
    if permissions.len() > PERMISSIONS_MAX {
        return Err(Status::invalid_argument(format!(
            "At most {PERMISSIONS_MAX} permissions can be tested."
        )));
    }
    match Row::read(call, &request.resource).await {
        Ok(row) => permissions.retain(|asked| is_granted(call, asked, row.access())),
        Err(status) if matches!(status.code(), Code::NotFound | Code::PermissionDenied) => {
            permissions.clear()
        }
        Err(status) => return Err(status),
    }
    Ok(TestIamPermissionsResponse { permissions })
}

impl Row {
    async fn read(call: &Call, path: &str) -> Result<Self, Status> {
        Ok(match path.split('/').nth(2) {
            Some("subscriptions") => {
                let name = SubscriptionName::parse(path)?;
                Self::Standalone(subscriptions::read(&call.client(&name.project)?, &name).await?.into())
            }
            Some("snapshots") => {
                let name = SnapshotName::parse(path)?;
                Self::Standalone(snapshots::read(&call.client(&name.project)?, &name).await?.into())
            }
            Some("schemas") => Self::Schema(AnnotatedSchema::read(call, path).await?.into()),
            _ => {
                let name = TopicName::parse(path)?;
                Self::Topic(topics::read(&call.client(&name.project)?, &name).await?.into())
            }
        })
    }

    async fn write(&self, client: &Client) -> Result<Option<()>, Status> {
        match self {
            Self::Schema(schema) => schema.write().await,
            Self::Topic(row) => topics::write(&client.in_namespace(&row.namespace), row).await,
            Self::Standalone(row) => {
                standalone::write(&client.in_namespace(&row.subscription.namespace), row).await
            }
        }
    }

    fn annotations(&mut self) -> &mut Annotations {
        match self {
            Self::Schema(schema) => &mut schema.annotations,
            Self::Topic(row) => &mut row.annotations,
            Self::Standalone(row) => &mut row.subscription.annotations,
        }
    }

    fn access(&self) -> Resource<'_> {
        match self {
            Self::Schema(schema) => schema.access(),
            Self::Topic(row) => Resource::Name { namespace: &row.namespace, name: &row.name },
            Self::Standalone(row) => {
                Resource::Name { namespace: &row.subscription.namespace, name: &row.subscription.queue }
            }
        }
    }
}

fn with_etag(policy: Policy) -> Policy {
    if policy.etag.is_empty() { Policy { etag: Bytes::from_static(FIRST_ETAG), ..policy } } else { policy }
}

pub(crate) fn check(policy: &Policy) -> Result<(), Status> {
    if ![0, 1, CONDITIONS_VERSION].contains(&policy.version) {
        return Err(Status::invalid_argument("The version of a policy must be 0, 1 or 3."));
    }
    if policy.bindings.iter().any(|binding| binding.role.is_empty()) {
        return Err(Status::invalid_argument("Each binding needs a role."));
    }
    Ok(())
}

fn is_granted(call: &Call, permission: &str, resource: Resource<'_>) -> bool {
    action_of(permission).is_some_and(|action| call.allows(action, resource))
}

/// What a permission such as `pubsub.topics.publish` takes here.
fn action_of(permission: &str) -> Option<AccessAction> {
    let (_, verb) = permission.strip_prefix("pubsub.")?.split_once('.')?;
    match verb {
        "get" | "list" | "getIamPolicy" | "listRevisions" | "attach" | "validate" => {
            Some(AccessAction::Observe)
        }
        "publish" => Some(AccessAction::Send),
        "attachSubscription" => Some(AccessAction::Subscribe),
        "consume" => Some(AccessAction::Receive),
        "seek" => Some(AccessAction::Browse),
        "commit" | "rollback" => Some(AccessAction::Manage),
        "create" | "update" | "delete" | "setIamPolicy" | "detachSubscription" => Some(AccessAction::Manage),
        _ => None,
    }
}
