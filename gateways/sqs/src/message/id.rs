//! The ids of FIFO queues.

/// Message groups and deduplication ids, characters.
const GROUP_ID_CHARS_MAX: usize = 128;

/// The sequence of a message in a FIFO queue, as clients compare it: a string with 20 digits.
#[must_use]
pub fn sequence_number(sequence: u64) -> String {
    format!("{sequence:020}")
}

/// Whether SQS allows this as a message group or a deduplication id.
#[must_use]
pub fn is_group_id(id: &[u8]) -> bool {
    (1..=GROUP_ID_CHARS_MAX).contains(&id.len()) && id.iter().all(u8::is_ascii_graphic)
}
