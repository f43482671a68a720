//! The element `AuthorizationRules`.

use base64::prelude::{BASE64_STANDARD, Engine as _};

use crate::Error;
use crate::entity::{AuthorizationRule, Right};
use crate::xml::Element;

/// Most authorization rules of an entity, as in Azure.
const RULES_MAX: usize = 12;
/// Longest key or key name, as in Azure.
const TEXT_BYTES_MAX: usize = 256;
const RIGHTS: [Right; 3] = [Right::Send, Right::Listen, Right::Manage];

pub(crate) fn read(element: &Element) -> Result<Vec<AuthorizationRule>, Error> {
    if element.children.len() > RULES_MAX {
        return Err(Error::argument(format!("An entity may have {RULES_MAX} authorization rules.")));
    }
    let mut rules: Vec<AuthorizationRule> = Vec::new();
    for child in &element.children {
        let rule =
            read_rule(child).map_err(|why| Error::argument(format!("An authorization rule {why}.")))?;
        if rules.iter().any(|earlier| earlier.key_name.eq_ignore_ascii_case(&rule.key_name)) {
            return Err(Error::argument(format!("Two authorization rules are named '{}'.", rule.key_name)));
        }
        rules.push(rule);
    }
    Ok(rules)
}

pub(super) fn write(rules: &[AuthorizationRule]) -> Element {
    Element::new("AuthorizationRules").with_children(rules.iter().map(|rule| {
        let rights = rule.rights.iter().map(|right| Element::leaf("AccessRights", format!("{right:?}")));
        Element::new("AuthorizationRule")
            .with_attribute("i:type", "SharedAccessAuthorizationRule")
            .with_children([
                Element::leaf("ClaimType", "SharedAccessKey"),
                Element::leaf("ClaimValue", "None"),
                Element::new("Rights").with_children(rights),
                Element::leaf("KeyName", &rule.key_name),
                Element::leaf("PrimaryKey", &rule.primary_key),
                Element::leaf("SecondaryKey", &rule.secondary_key),
            ])
    }))
}

fn read_rule(element: &Element) -> Result<AuthorizationRule, String> {
    let text = |name: &str| match element.child_text(name).unwrap_or_default().trim() {
        "" => Ok(None),
        text if text.len() > TEXT_BYTES_MAX => {
            Err(format!("has a {name} of more than {TEXT_BYTES_MAX} bytes"))
        }
        text => Ok(Some(text.to_owned())),
    };
    let mut rights = Vec::new();
    for given in element.child("Rights").iter().flat_map(|rights| &rights.children) {
        let right =
            RIGHTS.into_iter().find(|right| format!("{right:?}").eq_ignore_ascii_case(given.text.trim()));
        let right = right.ok_or("has a right other than Send, Listen and Manage")?;
        if !rights.contains(&right) {
            rights.push(right);
        }
    }
    if rights.is_empty() {
        return Err("needs Rights".to_owned());
    }
    // Anybody could sign with an empty key.
    let random_key = || BASE64_STANDARD.encode(rand::random::<[u8; 32]>());
    Ok(AuthorizationRule {
        key_name: text("KeyName")?.ok_or("needs a KeyName")?,
        primary_key: text("PrimaryKey")?.unwrap_or_else(random_key),
        secondary_key: text("SecondaryKey")?.unwrap_or_else(random_key),
        rights,
        grantor: None,
    })
}
