//! `GetQueueAttributes` and `SetQueueAttributes`.

use phalanx_client::Error;
use serde_json::json;

use crate::call::{Answer, Call, QueueAddress};
use crate::queue::attributes::{self, AttributeValues};
use crate::queue::{name, parts, store};
use crate::region;
use crate::region::naming::{plain, show_policy};
use crate::wire::Input;
use crate::wire::errors::{ApiError, INVALID_ATTRIBUTE_VALUE};
use crate::wire::input::invalid_value;

pub(super) async fn get(call: &Call, mut input: Input) -> Result<Answer, ApiError> {
    let address = call.queue_address(&mut input).await?;
    let asked = input.texts("AttributeNames")?;
    let stored = store::find(&address.client, &address.name).await?;
    let mut values = attributes::read(&stored, &call.queue_arn(&address, &stored));
    if let Some(policy) = values.get_mut("RedrivePolicy") {
        show_policy(policy);
    }
    let values = attributes::select(values, &asked, stored.is_fifo())?;
    Ok(json!({ "Attributes": values }).into())
}

pub(super) async fn set(call: &Call, mut input: Input) -> Result<Answer, ApiError> {
    let address = call.queue_address(&mut input).await?;
    let is_fifo = name::is_fifo(&address.name);
    let given = input.text_map("Attributes")?;
    if is_fifo && given.get("FifoQueue").is_some_and(|value| !value.trim().eq_ignore_ascii_case("true")) {
        let text =
            "Invalid value for the parameter FifoQueue. Reason: Modifying queue type is not supported.";
        return Err(INVALID_ATTRIBUTE_VALUE.with(text));
    }
    let mut values = attributes::check(given, is_fifo)?;
    region::resolve_policy(call, values.get_mut("RedrivePolicy")).await?;
    check_dead_letter_queue(call, &address, &values).await?;
    if parts::depend_on_parts(&values) {
        parts::check(&values, store::find(&address.client, &address.name).await?.extra.parts)?;
    }
    let apply = |settings: &mut _, annotations: &mut _| attributes::apply(&values, settings, annotations);
    // The queues of other clients keep their ways, unless their retention is set through SQS.
    let change = if values.contains_key("MessageRetentionPeriod") {
        store::update_retention(&address.client, &call.state.features, &address.name, apply).await
    } else {
        store::update(&address.client, &call.state.features, &address.name, apply).await
    };
    change?;
    call.state.cache.forget(&address.client, &address.name);
    Ok(Answer::default())
}

/// Checks that the dead-letter queue of a redrive policy exists, and fits the queue.
pub(super) async fn check_dead_letter_queue(
    call: &Call,
    address: &QueueAddress,
    values: &AttributeValues,
) -> Result<(), ApiError> {
    let Some(text) = values.get("RedrivePolicy") else { return Ok(()) };
    let Some(policy) = attributes::read_redrive_policy(text)? else { return Ok(()) };
    let target = &policy.target;
    let refused = |reason: &str| Err(invalid_value("RedrivePolicy", text, reason));
    if call.state.settings.namespace(&target.account) != Some(address.client.namespace()) {
        return refused("The dead-letter queue must be in the account of the queue.");
    }
    if name::is_fifo(&target.resource) != name::is_fifo(&address.name) {
        return refused("Dead-letter queue must be same type of queue as the source.");
    }
    match store::find(&address.client, &target.resource).await {
        Ok(target) if target.takes_dead_letters_of(&plain(&address.name)) => Ok(()),
        Ok(_) => refused("The RedriveAllowPolicy of the dead-letter queue does not allow this queue."),
        Err(Error::QueueNotFound { .. }) => refused("Dead letter target does not exist."),
        Err(error) => Err(error.into()),
    }
}
