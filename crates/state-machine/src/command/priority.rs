//! The *effective priority* of a message: the one by which its queue orders it (ADR 0098).
//!
//! A message without a priority has 0, whatever its protocol calls that. A protocol whose default is in the
//! middle of its range therefore needs negative ones. Commands and rows store these in two's complement.

use phalanx_levels::{Feature, Trait, Traits};

use crate::limits::{MessageLimits, PRIORITY_MAX, PRIORITY_MIN};

/// The header with which a sender lowers the effective priority: the message's priority, a space, and the
/// effective one. It names both, so that it does not outlast a change of the priority in a copy.
pub const HEADER: &str = "phalanx-effective-priority";

/// The upper one of [`Trait::TwoPriorities`].
const HIGH_PRIORITY: i32 = 5;

/// The stored priority of a message that has this field, and this value of [`HEADER`].
#[inline]
#[must_use]
pub fn of_message(priority: u32, header: Option<&[u8]>) -> u32 {
    header.and_then(|value| lowered(priority, value)).map_or(priority, i32::cast_unsigned)
}

fn lowered(priority: u32, header: &[u8]) -> Option<i32> {
    let (named, effective) = str::from_utf8(header).ok()?.split_once(' ')?;
    let named = i32::from(named.parse::<u8>().ok().filter(|named| u32::from(*named) == priority)?);
    effective.parse().ok().filter(|effective| (PRIORITY_MIN..=named).contains(effective))
}

/// Whether a stored priority is below that of a message without one.
pub(crate) fn is_negative(stored: u32) -> bool {
    (PRIORITY_MIN..0).contains(&stored.cast_signed())
}

/// Whether a row may have this priority.
pub(crate) fn is_valid(stored: u32) -> bool {
    stored <= PRIORITY_MAX || is_negative(stored)
}

/// The priority in a command, cut down to what a feature level knows.
#[inline]
pub(crate) fn at_level(stored: u32, level: u32) -> i32 {
    let is_known = is_negative(stored) && Feature::EffectivePriorities.is_in(level);
    if is_known { stored } else { stored.min(MessageLimits::at(level).priority) }.cast_signed()
}

/// What a priority counts as in a queue or subscription with these traits.
#[inline]
pub(crate) fn in_queue(priority: i32, traits: Traits) -> i32 {
    if traits.has(Trait::IgnoresPriority) {
        0
    } else if traits.has(Trait::TwoPriorities) {
        if priority >= HIGH_PRIORITY { HIGH_PRIORITY } else { 0 }
    } else {
        traits.priority_max().map_or(priority, |max| priority.clamp(0, max.into()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_header_only_lowers_the_priority_that_it_names() {
        for (priority, header, expected) in [
            (4, "4 0", 0),
            (0, "0 -9", -9),
            (0, "4 0", 0),
            (7, "1 -3", 7),
            (4, "4 5", 4),
            (0, "0 -10", 0),
            (4, "4", 4),
            (300, "300 0", 300),
        ] {
            assert_eq!(of_message(priority, Some(header.as_bytes())).cast_signed(), expected, "{header}");
        }
    }
}
