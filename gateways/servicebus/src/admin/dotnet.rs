//! Values that the SDK for .NET cannot parse, because Azure never has them.
//!
//! One such value fails a whole list, as a queue of RabbitMQ with `x-expires` of a minute would. No form
//! suits all SDKs, so only this one is shown the nearest value that it takes.

use std::time::Duration;

use http::HeaderMap;
use http::header::USER_AGENT;

use crate::entity::duration;
use crate::xml::Element;

const AGENT: &str = "azsdk-net-";
const DURATIONS_MIN: [(&str, Duration); 3] = [
    ("AutoDeleteOnIdle", Duration::from_secs(300)),
    ("DefaultMessageTimeToLive", Duration::from_secs(1)),
    ("DuplicateDetectionHistoryTimeWindow", Duration::from_secs(20)),
];

pub(super) fn is_caller(headers: &HeaderMap) -> bool {
    headers.get(USER_AGENT).and_then(|agent| agent.to_str().ok()).is_some_and(|agent| agent.contains(AGENT))
}

pub(super) fn adapt(element: &mut Element) {
    if let Some(&(_, min)) = DURATIONS_MIN.iter().find(|(name, _)| element.name == *name)
        && duration::parse(&element.text).is_some_and(|value| value < min)
    {
        element.text = duration::text(min);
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
