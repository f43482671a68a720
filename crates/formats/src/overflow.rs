//! Text form of [`Overflow`]: what happens to new messages when a queue is full.

use clap::ValueEnum;
use phalanx_client::Overflow;
use serde::Deserialize;

/// An [`Overflow`] on the command line and in files.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, ValueEnum, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum WhenFull {
    /// Reject new messages.
    #[default]
    Reject,
    /// Drop the oldest messages that are not in flight.
    DropOldest,
    /// Send the oldest messages that are not in flight to the dead-letter target; drop them if there is none.
    DeadLetterOldest,
}

impl WhenFull {
    /// Whether this is the default, which files omit.
    pub fn is_default(&self) -> bool {
        *self == Self::default()
    }
}

impl From<Overflow> for WhenFull {
    fn from(overflow: Overflow) -> Self {
        match overflow {
            Overflow::DropOldest => Self::DropOldest,
            Overflow::DeadLetterOldest => Self::DeadLetterOldest,
            _ => Self::Reject,
        }
    }
}

impl From<WhenFull> for Overflow {
    fn from(word: WhenFull) -> Self {
        match word {
            WhenFull::Reject => Self::Reject,
            WhenFull::DropOldest => Self::DropOldest,
            WhenFull::DeadLetterOldest => Self::DeadLetterOldest,
        }
    }
}

impl std::str::FromStr for WhenFull {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        ValueEnum::from_str(text, true)
            .map_err(|_| "expected reject, drop-oldest or dead-letter-oldest".to_owned())
    }
}

impl std::fmt::Display for WhenFull {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(match self {
            Self::Reject => "reject",
            Self::DropOldest => "drop-oldest",
            Self::DeadLetterOldest => "dead-letter-oldest",
        })
    }
}
