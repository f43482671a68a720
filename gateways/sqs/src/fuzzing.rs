//! Entry points for fuzzers: everything that reads what clients send. Each returns whether the input was
//! accepted, and panics when an invariant is violated.

use std::collections::BTreeMap;
use std::time::{Duration, SystemTime};

use http::Request;
use http::request::Parts;
use phalanx_client::Message;

use crate::actions::read_entries;
use crate::auth::sigv4::Signature;
use crate::message::{ReceiptHandle, attributes, body, trace};
use crate::queue::redrive_policy::RedrivePolicy;
use crate::sns::delivery_policy::DeliveryPolicy;
use crate::sns::filter::{FilterPolicy, Scope};
use crate::sns::upgrade::bindings;
use crate::wire::request::read_request;
use crate::wire::xml::{self, Dialect};
use crate::wire::{ApiError, Input};

/// When the requests in `tests/golden` were signed: 23 December 2026, 5:19:35, and at most a minute later.
pub const GOLDEN_SIGNED: Duration = Duration::from_secs(1_798_003_175);

/// Head and body of a request in the form of the files in `tests/golden`.
#[must_use]
pub fn split_request(data: &[u8]) -> Option<(Parts, &[u8])> {
    let end = data.windows(2).position(|pair| pair == b"\n\n")?;
    let mut lines = std::str::from_utf8(&data[..end]).ok()?.lines();
    let mut words = lines.next()?.split(' ');
    let mut request = Request::builder().method(words.next()?).uri(words.next()?);
    for header in lines {
        let (name, value) = header.split_once(": ")?;
        request = request.header(name, value.as_bytes());
    }
    Some((request.body(()).ok()?.into_parts().0, &data[end + 2..]))
}

/// A request in either protocol, with its signature and its messages.
///
/// # Panics
/// If a wrong secret matches, attributes change in headers, or an error has characters that XML forbids.
#[must_use]
pub fn request(data: &[u8]) -> bool {
    let Some((head, content)) = split_request(data) else { return false };
    let read = || {
        if let Some(signature) = Signature::read(&head)? {
            let now = SystemTime::UNIX_EPOCH + GOLDEN_SIGNED;
            assert!(signature.verify(&head, content, "nobody's secret", now).is_err());
        }
        let (_, mut input) = read_request(&head, content).1?;
        if input.has("Entries") {
            read_entries(&mut input, "Entries")?.into_iter().try_for_each(|(_, entry)| message(entry))?;
        }
        message(input)
    };
    read()
        .inspect_err(|error| assert_eq!(body::check(&xml::error(Dialect::Sqs, error, "id")), Ok(())))
        .is_ok()
}

fn message(mut input: Input) -> Result<(), ApiError> {
    input.integer("DelaySeconds", 0..=900)?;
    let sent = attributes::read(input.structure_map("MessageAttributes")?)?;
    let mut headers = BTreeMap::new();
    attributes::write_headers(&sent, &mut headers);
    assert_eq!(attributes::from_headers(&Message { headers, ..Message::default() }), sent);
    Ok(())
}

/// A parameter with a syntax of its own: a receipt handle, a policy or a trace header.
///
/// # Panics
/// If a handle or a redrive policy does not read back as it is written.
#[must_use]
pub fn parameter(data: &[u8]) -> bool {
    let Ok(text) = std::str::from_utf8(data) else { return false };
    let handle = ReceiptHandle::decode(text).inspect(|handle| assert_eq!(handle.encode(), text.trim()));
    let policy = RedrivePolicy::parse(text)
        .inspect(|policy| assert_eq!(RedrivePolicy::parse(&policy.to_json()).as_ref(), Ok(policy)));
    let filter = FilterPolicy::parse(text, Scope::Body).ok().flatten();
    [
        handle.is_some(),
        policy.is_ok(),
        // As a body, a policy has all the paths that it looks at.
        filter.map(|filter| filter.matches(&Message::new(text.to_owned()))).is_some(),
        bindings::filter::to_filter(text).is_ok(),
        DeliveryPolicy::parse(text).is_ok(),
        trace::to_traceparent(text).is_some(),
    ]
    .contains(&true)
}
