//! What each attribute does here. The guide's table is made from the tables that calls are checked with.

use crate::wire::json;

#[derive(Clone, Copy, Debug)]
#[cfg_attr(not(test), expect(dead_code, reason = "most texts are only for the guide"))]
pub(crate) enum Effect {
    AsInAws,
    /// It has its effect, but for this.
    Different(&'static str),
    /// It is kept and read back, and changes nothing for messages, for this reason.
    Irrelevant(&'static str),
    /// Only an empty value is taken, for this reason.
    Refused(&'static str),
}

impl Effect {
    pub(crate) const ACCESS_POLICY: Self =
        Self::Irrelevant("the cluster's access rules alone allow and deny");
    pub(crate) const ENCRYPTION: Self = Self::Irrelevant("Phalanx does not encrypt what it stores");

    pub(crate) fn check(self, name: &str, value: &str) -> Result<(), String> {
        match self {
            Self::Refused(why) if !json::means_the_same(value, "") => {
                Err(format!("{name} is not supported: {why}"))
            }
            _ => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::queue::attributes::{ATTRIBUTES, Form};
    use crate::sns::{subscription, topic};

    fn row(of: &str, name: &str, effect: Effect) -> String {
        let text = match effect {
            Effect::AsInAws => "as in AWS".to_owned(),
            Effect::Different(how) => format!("as in AWS, but {how}"),
            Effect::Irrelevant(why) => format!("only kept: {why}"),
            Effect::Refused(why) => format!("refused: {why}"),
        };
        format!("| {of} | `{name}` | {text} |\n")
    }

    #[test]
    fn the_guide_has_every_attribute_with_its_effect() {
        let settable = ATTRIBUTES.iter().filter(|(_, _, form, _)| !matches!(form, Form::Computed));
        let mut table: String = settable.map(|(name, .., effect)| row("queue", name, *effect)).collect();
        table.extend(
            topic::attributes::ATTRIBUTES.iter().map(|(name, _, effect)| row("topic", name, *effect)),
        );
        table.extend(
            subscription::attributes::ATTRIBUTES
                .iter()
                .map(|(name, _, effect)| row("subscription", name, *effect)),
        );
        let guide = std::fs::read_to_string("../../docs/protocols/sqs.md").unwrap();
        assert!(guide.contains(&format!("|---|\n{table}\n")), "the table of attributes must be:\n{table}");
    }
}
