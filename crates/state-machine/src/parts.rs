//! The parts of a partitioned queue: their names, sequences and tokens (ADR 0073).
//!
//! Each part has its own range of sequences and of tokens, so either one tells a client which part to call.

use crate::command::QueueSettings;
use crate::ids::{QueueUid, Sequence, Token};
use crate::limits::{SEQUENCE_END, TOKEN_RANGES};

/// Maximum number of parts of one queue.
pub const PARTS_MAX: u32 = 64;
/// The size of each part's range of sequences. It is a power of ten, so that people can read the part from a
/// sequence. All sequences stay exact in JSON.
pub(crate) const SEQUENCES_PER_PART: u64 = 100_000_000_000_000;
const TOKENS_PER_PART: u64 = 1 << 53;
/// How much higher the tokens of a queue start for each uid, so that a later queue of the same name gets
/// other tokens. Half of the range is left for restores and promotions.
const TOKENS_PER_UID: u64 = TOKENS_PER_PART / 2 / TOKEN_RANGES;
const _: () = assert!((PARTS_MAX as u64 + 1) * SEQUENCES_PER_PART < SEQUENCE_END);

/// One part of a partitioned queue. It displays as its name.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Part<'a> {
    /// Name of the partitioned queue.
    pub whole: &'a str,
    /// The part's number, from 1. Its uid is this much above that of the partitioned queue.
    pub number: u32,
    /// Parts of that queue.
    pub count: u32,
}

impl<'a> Part<'a> {
    /// The part that a queue is, if it is one.
    #[must_use]
    pub fn of(name: &'a str, settings: &QueueSettings) -> Option<Self> {
        if settings.parts == 0 { None } else { Self::parse(name) }
    }

    /// Reads a name of the form `orders~3of8`. Anything could have such a name before feature level 9.
    #[must_use]
    pub fn parse(name: &'a str) -> Option<Self> {
        let (whole, suffix) = name.rsplit_once('~')?;
        let (number, count) = suffix.split_once("of")?;
        let read = |digits: &str| digits.parse::<u32>().ok().filter(|_| !digits.starts_with(['0', '+']));
        let part = Self { whole, number: read(number)?, count: read(count)? };
        (!whole.is_empty() && part.number <= part.count && part.count <= PARTS_MAX).then_some(part)
    }

    /// The sequence of its first message.
    #[must_use]
    pub fn first_sequence(self) -> Sequence {
        u64::from(self.number) * SEQUENCES_PER_PART + 1
    }

    /// The token of its first delivery.
    #[must_use]
    pub fn first_token(self, uid: QueueUid) -> Token {
        u64::from(self.number - 1) * TOKENS_PER_PART + uid % TOKEN_RANGES * TOKENS_PER_UID + 1
    }
}

impl std::fmt::Display for Part<'_> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{}~{}of{}", self.whole, self.number, self.count)
    }
}

/// The name by which policies know a queue: for a part, that of its partitioned queue.
pub(crate) fn whole_name<'a>(name: &'a str, settings: &QueueSettings) -> &'a str {
    Part::of(name, settings).map_or(name, |part| part.whole)
}
