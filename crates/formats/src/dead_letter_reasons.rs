//! Text form of the setting `dead_letter_on`.

use std::fmt;
use std::str::FromStr;

use phalanx_client::DeadLetterReason;
use serde::{Deserialize, Serialize};

/// Reasons for dead letters, without duplicates and in the order in which the cluster reports them. Empty
/// means not set. They are comma-separated on the command line, and a list in files and JSON.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize, Serialize)]
#[serde(try_from = "Vec<String>", into = "Vec<String>")]
pub struct ReasonsArg(pub Vec<DeadLetterReason>);

impl ReasonsArg {
    /// Whether this is the default, which files omit.
    pub fn is_default(&self) -> bool {
        self.0.is_empty()
    }
}

impl TryFrom<Vec<String>> for ReasonsArg {
    type Error = String;

    fn try_from(names: Vec<String>) -> Result<Self, String> {
        let names: Vec<_> = names.iter().map(|name| name.trim().replace('_', "-")).collect();
        if names == ["all"] {
            return Ok(Self::default());
        }
        let mut reasons = Self(DeadLetterReason::ALL.to_vec());
        let known = Vec::from(reasons.clone());
        if let Some(unknown) = names.iter().find(|name| !known.contains(name)) {
            return Err(format!("{unknown:?} is not a reason: write some of {reasons}, or only `all`"));
        }
        reasons.0.retain(|reason| names.contains(&reason.to_string()));
        Ok(reasons)
    }
}

impl From<ReasonsArg> for Vec<String> {
    fn from(reasons: ReasonsArg) -> Self {
        reasons.0.iter().map(ToString::to_string).collect()
    }
}

impl FromStr for ReasonsArg {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        text.split(',').map(str::to_owned).collect::<Vec<_>>().try_into()
    }
}

impl fmt::Display for ReasonsArg {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.is_default() { f.write_str("all") } else { f.write_str(&Vec::from(self.clone()).join(",")) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn order_and_repetition_do_not_count_and_an_unknown_reason_is_named() {
        let read = |text: &str| text.parse::<ReasonsArg>().map(|reasons| reasons.to_string());
        assert_eq!(read("expired, max_deliveries,expired").unwrap(), "max-deliveries,expired");
        assert_eq!(read("all").unwrap(), "all");
        assert!(read("rejected,late").unwrap_err().starts_with("\"late\" is not"));
        assert!(read("").is_err());
    }
}
