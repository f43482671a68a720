//! Text form of a back-off: `exponential 1s max 5m jitter 20%`, on the command line and in files.

use std::fmt;
use std::str::FromStr;
use std::time::Duration;

use phalanx_client::{Backoff, Growth};
use serde::{Deserialize, Deserializer};

use crate::format::millis;
use crate::parse::duration_ms;
use crate::units::DurationArg;

/// Maximum delay of a back-off that sets no `max`, in ms. The text form omits it.
const MAX_DEFAULT_MS: u64 = 12 * 3_600_000;

/// A [`Backoff`] that can be parsed from and formatted as a string.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct BackoffArg(pub Backoff);

impl FromStr for BackoffArg {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let wrong = || format!("{text:?} is not a back-off such as `exponential 1s max 5m jitter 20%`");
        let mut words = text.split_whitespace();
        let growth = words.next().ok_or_else(wrong)?;
        let span = |word: Option<&str>| {
            duration_ms(word.ok_or_else(wrong)?)
                .map(Duration::from_millis)
                .map_err(|why| format!("{}: {why}", wrong()))
        };
        let delay = span(words.next())?;
        let mut backoff = match growth.to_lowercase().as_str() {
            "fixed" => Backoff::fixed(delay),
            "linear" => Backoff::linear(delay),
            "exponential" => Backoff::exponential(delay),
            _ => return Err(wrong()),
        };
        while let Some(word) = words.next() {
            backoff = match word.to_lowercase().as_str() {
                "max" => backoff.max(span(words.next())?),
                "jitter" => {
                    let percent = words.next().map(|word| word.trim_end_matches('%').parse());
                    backoff.jitter(percent.and_then(Result::ok).ok_or_else(wrong)?)
                }
                _ => return Err(wrong()),
            };
        }
        Ok(Self(backoff))
    }
}

impl fmt::Display for BackoffArg {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let growth = match self.0.growth {
            Growth::Fixed => "fixed",
            Growth::Linear => "linear",
            Growth::Exponential => "exponential",
        };
        write!(f, "{growth} {}", DurationArg(millis(self.0.delay)))?;
        if let Some(max_ms) = self.0.max.map(millis).filter(|max_ms| *max_ms != MAX_DEFAULT_MS) {
            write!(f, " max {}", DurationArg(max_ms))?;
        }
        if self.0.jitter_percent > 0 {
            write!(f, " jitter {}%", self.0.jitter_percent)?;
        }
        Ok(())
    }
}

impl<'de> Deserialize<'de> for BackoffArg {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        String::deserialize(from)?.parse().map_err(serde::de::Error::custom)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_back_off_reads_as_it_is_written() {
        for text in
            ["fixed 10s", "linear 500ms max 1m", "exponential 1s max 5m jitter 20%", "fixed 1s jitter 5%"]
        {
            let written: BackoffArg = text.parse().unwrap();
            assert_eq!(written.to_string(), text);
        }
        let unlimited: BackoffArg = "exponential 1s max 12h".parse().unwrap();
        assert_eq!(unlimited.to_string(), "exponential 1s");
        for wrong in [
            "",
            "fixed",
            "wild 1s",
            "fixed 1 parsec",
            "fixed 1s max",
            "fixed 1s jitter lots",
            "fixed 1s or so",
        ] {
            assert!(wrong.parse::<BackoffArg>().unwrap_err().contains("exponential 1s"), "{wrong}");
        }
    }
}
