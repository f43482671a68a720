//! The effect of each attribute in Phalanx. The table in the manual is generated from the tables that
//! validate calls.

use phalanx_gateway::SettingEffect::{self, Irrelevant, Refused};

use crate::wire::json;

pub(crate) const ACCESS_POLICY: SettingEffect = Irrelevant("the cluster's access rules alone allow and deny");
pub(crate) const ENCRYPTION: SettingEffect = Irrelevant("Phalanx does not encrypt what it stores");

/// A refused attribute may still be given empty, as Terraform does.
pub(crate) fn check_supported(effect: SettingEffect, name: &str, value: &str) -> Result<(), String> {
    match effect {
        Refused(why) if !json::means_the_same(value, "") => Err(format!("{name} is not supported: {why}")),
        _ => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::queue::attributes::{ATTRIBUTES, Form};
    use crate::sns::{subscription, topic};

    fn row(of: &str, name: &str, effect: SettingEffect) -> String {
        let text = effect.text("AWS");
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
