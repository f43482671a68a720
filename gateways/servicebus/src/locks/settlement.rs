//! The settlement that a Service Bus client requests for a locked message.

use phalanx_amqp10_wire::{DeliveryState, Map, Value};
use phalanx_client::{HeaderChanges, RejectDetails};

use super::{Action, Settlement};
use crate::Error;
use crate::message::{DEAD_LETTER_DESCRIPTION, DEAD_LETTER_REASON, changed_headers};

const DEAD_LETTER_CONDITION: &str = "com.microsoft:dead-letter";

/// `properties` become application properties, as do the reason and description of a dead letter.
pub(crate) fn with_properties(action: Action, properties: &Map) -> Result<Settlement, Error> {
    if matches!(action, Action::Complete | Action::Release) {
        return Ok(action.into());
    }
    let mut headers = HeaderChanges::new();
    let mut bytes = 0;
    for (key, value) in properties.iter() {
        let name = key.as_str().ok_or_else(|| Error::argument("The name of a property is a string."))?;
        // The SDKs send these two also if the application gives none.
        if value.is_null() && [DEAD_LETTER_REASON, DEAD_LETTER_DESCRIPTION].contains(&name) {
            continue;
        }
        for (name, value) in changed_headers(name, value.clone()) {
            bytes += name.len() + value.len();
            headers = headers.set(name, value);
        }
    }
    let reason = properties.get(DEAD_LETTER_REASON).and_then(Value::as_str).unwrap_or_default();
    Ok(Settlement::with_changes(action, headers, RejectDetails::new(reason), bytes))
}

/// `None` if the state is no outcome.
pub(crate) fn of_outcome(state: &DeliveryState) -> Option<Result<Settlement, Error>> {
    Some(match state {
        DeliveryState::Accepted => Ok(Action::Complete.into()),
        DeliveryState::Released => Ok(Action::Release.into()),
        // Most SDKs abandon without `delivery-failed`.
        DeliveryState::Modified { undeliverable_here, message_annotations, .. } => with_properties(
            if *undeliverable_here { Action::Defer } else { Action::Abandon },
            message_annotations,
        ),
        DeliveryState::Rejected(None) => Ok(Action::DeadLetter.into()),
        DeliveryState::Rejected(Some(error)) => {
            let mut properties = error.info.clone();
            if error.condition != DEAD_LETTER_CONDITION && properties.get(DEAD_LETTER_REASON).is_none() {
                properties.insert(DEAD_LETTER_REASON, error.condition.as_str());
                properties.insert(DEAD_LETTER_DESCRIPTION, error.description.as_str());
            }
            with_properties(Action::DeadLetter, &properties)
        }
        _ => return None,
    })
}
