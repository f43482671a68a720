//! `AddPermission` and `RemovePermission`: they edit the attribute `Policy`, which has no effect.

use crate::call::{Answer, Call, QueueAddress};
use crate::queue::attributes::{self, AttributeValues};
use crate::queue::policy::{self, Permission};
use crate::queue::store;
use crate::wire::Input;
use crate::wire::errors::{ApiError, OVER_LIMIT};

/// Actions of one permission.
const ACTIONS_MAX: usize = 7;

pub(super) async fn add(call: &Call, mut input: Input) -> Result<Answer, ApiError> {
    let address = call.queue_address(&mut input).await?;
    let permission = Permission::read(&mut input)?;
    if permission.actions.len() > ACTIONS_MAX {
        let text =
            format!("{} Actions were found, maximum allowed is {ACTIONS_MAX}.", permission.actions.len());
        return Err(OVER_LIMIT.with(text));
    }
    let queue = call.find_queue(&address).await?;
    let arn = call.queue_arn(&address, &queue).to_string();
    edit(call, &address, |before| policy::add(before, &arn, &permission)).await
}

pub(super) async fn remove(call: &Call, mut input: Input) -> Result<Answer, ApiError> {
    let address = call.queue_address(&mut input).await?;
    let label = input.required("Label")?;
    edit(call, &address, |before| policy::remove(before, &label)).await
}

async fn edit(
    call: &Call,
    address: &QueueAddress,
    change: impl Fn(&str) -> Result<String, ApiError> + Send + Sync,
) -> Result<Answer, ApiError> {
    let update =
        store::update(&address.client, &call.state.features, &address.name, |settings, annotations| {
            let policy = change(attributes::policy(annotations))?;
            attributes::apply(&AttributeValues::from([("Policy", policy)]), settings, annotations)
        });
    update.await?;
    Ok(Answer::default())
}
