//! Values that the .NET SDK cannot parse, because they never occur in Azure.
//!
//! One such value fails a whole list, as a RabbitMQ queue with an `x-expires` of a minute would. No format
//! suits all SDKs, so only the .NET SDK is shown a placeholder, which its updates do not store.

use std::time::Duration;

use http::HeaderMap;
use http::header::USER_AGENT;

use crate::Error;
use crate::entity::{Definition, PROPERTIES, Properties, duration};
use crate::xml::Element;

const AGENT: &str = "azsdk-net-";
const DURATIONS_MIN: [(&str, Duration); 3] = [
    ("AutoDeleteOnIdle", Duration::from_secs(300)),
    ("DefaultMessageTimeToLive", Duration::from_secs(1)),
    ("DuplicateDetectionHistoryTimeWindow", Duration::from_secs(20)),
];
/// A placeholder is this much above the minimum, so that a program can still set the minimum itself.
const PLACEHOLDER_OFFSET: Duration = Duration::from_millis(1);

pub(super) fn is_caller(headers: &HeaderMap) -> bool {
    headers.get(USER_AGENT).and_then(|agent| agent.to_str().ok()).is_some_and(|agent| agent.contains(AGENT))
}

pub(super) fn adapt(element: &mut Element) {
    if let Some(shown) = placeholder(&element.name, &element.text) {
        element.text = shown;
    }
    // In a rule, Go and JavaScript call every integer an `int`, and cannot read a `long`.
    for (_, type_name) in &mut element.attributes {
        if let Some(prefix) = type_name.strip_suffix(":int")
            && element.text.trim().parse::<i32>().is_err()
        {
            *type_name = format!("{prefix}:long");
        }
    }
    element.children.iter_mut().for_each(adapt);
}

/// An update sends back all that was read. Where that is a placeholder, the current value stays.
pub(super) fn replace_placeholders(definition: &mut Definition, current: &Properties) -> Result<(), Error> {
    let requested = definition.requested()?;
    for property in PROPERTIES {
        if let Some(text) = property.text(current)
            && let Some(shown) = placeholder(property.name, &text)
            && property.text(&requested) == Some(shown)
        {
            definition.set(property.name, &text)?;
        }
    }
    Ok(())
}

/// `None`: the SDK can parse this value.
fn placeholder(name: &str, text: &str) -> Option<String> {
    let &(_, min) = DURATIONS_MIN.iter().find(|(known, _)| *known == name)?;
    (duration::parse(text)? < min).then(|| duration::text(min + PLACEHOLDER_OFFSET))
}
