//! Fuzz entry points for the parsers of untrusted input.

use phalanx_amqp10_wire::Map;

use crate::Definitions;
use crate::message::properties;

/// Reads a script. Returns whether all its commands are valid.
#[must_use]
pub fn mqsc(file: &[u8]) -> bool {
    Definitions::default().read(file).is_ok_and(|definitions| definitions.report.failed.is_empty())
}

/// Reads the header `ibm-mq-usr`. Returns whether it is valid.
///
/// # Panics
/// If its properties are shown in a form that is no header, or does not read back.
#[must_use]
pub fn user_properties(header: &str) -> bool {
    let normalize = |header: &str| {
        let mut read = Map::new();
        properties::parse(header, &mut read).map(|()| properties::show(&read))
    };
    let Ok(shown) = normalize(header) else { return false };
    assert!(http::HeaderValue::from_bytes(shown.as_bytes()).is_ok());
    assert_eq!(normalize(&shown), Ok(shown));
    true
}
