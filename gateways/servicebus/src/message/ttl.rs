//! The time to live. The header has room for 49 days, so the SDKs also give it as the distance between
//! `creation-time` and `absolute-expiry-time`.

use std::time::Duration;

use phalanx_amqp10_wire::Message as AmqpMessage;

/// The end of the year 9999, ms since 1970. The SDKs cannot show a later time.
const TIME_MS_MAX: u64 = 253_402_300_799_999;

/// The message's own or that of its entity, whichever is shorter.
pub(crate) fn effective(message: &AmqpMessage, default_ttl: Option<Duration>) -> Option<Duration> {
    requested_ms(message).map(Duration::from_millis).into_iter().chain(default_ttl).min()
}

pub(crate) fn write(message: &mut AmqpMessage, ttl: Duration, start_ms: u64) {
    let ttl_ms = u64::try_from(ttl.as_millis()).unwrap_or(u64::MAX);
    message.header.get_or_insert_default().ttl = Some(ttl_ms.try_into().unwrap_or(u32::MAX));
    let properties = message.properties.get_or_insert_default();
    properties.creation_time = Some(start_ms.min(TIME_MS_MAX) as i64);
    properties.absolute_expiry_time = Some(start_ms.saturating_add(ttl_ms).min(TIME_MS_MAX) as i64);
}

pub(super) fn remove(message: &mut AmqpMessage) {
    message.header.get_or_insert_default().ttl = None;
    message.properties.get_or_insert_default().absolute_expiry_time = None;
}

fn requested_ms(message: &AmqpMessage) -> Option<u64> {
    match message.header.as_ref()?.ttl? {
        0 => None,
        u32::MAX => {
            let properties = message.properties.as_ref()?;
            let distance_ms = properties.absolute_expiry_time?.saturating_sub(properties.creation_time?);
            Some(u64::try_from(distance_ms).ok()?.clamp(u32::MAX.into(), TIME_MS_MAX))
        }
        ttl_ms => Some(ttl_ms.into()),
    }
}
