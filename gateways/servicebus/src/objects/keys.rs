//! Authorization rules in files. Keys are never exported, but a file may supply them.

use phalanx_client::{AccessAction, subject};
use phalanx_gateway::Resource;
use phalanx_gateway::objects::{Problem, Severity};
use serde_json::{Value, json};

use crate::admin::authorization_rules;
use crate::emulator::{Object, text_of};
use crate::entity::{self, AuthorizationRule, Entity};
use crate::xml::Element;
use crate::{Error, Scope};

pub(super) fn to_spec(rules: &[AuthorizationRule]) -> Option<Value> {
    let tables = rules.iter().map(|rule| json!({ "KeyName": rule.key_name, "Rights": rule.rights }));
    (!rules.is_empty()).then(|| tables.collect())
}

/// `None`: the entity has these rules. A key that is not given stays, or is random if the rule is new.
pub(super) async fn from_spec(
    scope: &Scope,
    declared: &Value,
    entity: Option<&Entity>,
) -> Result<Option<Vec<AuthorizationRule>>, Error> {
    let mut before = match entity {
        Some(entity) => entity::authorization_rules(scope, entity).await?,
        None => Vec::new(),
    };
    before.iter_mut().for_each(|rule| rule.grantor = None);
    let mut description = Element::default();
    for rule in declared.as_array().ok_or_else(|| Error::argument("AuthorizationRules must be a list."))? {
        let rule = Object::new(rule, "An authorization rule")?;
        rule.allow_only(&["KeyName", "Rights", "PrimaryKey", "SecondaryKey"])?;
        let name = rule.text("KeyName")?.unwrap_or_default();
        let earlier = before.iter().find(|earlier| earlier.key_name.eq_ignore_ascii_case(name.trim()));
        let key = |which: &str, kept: Option<&String>| {
            let given = rule.text(which)?.filter(|key| !key.trim().is_empty());
            Ok::<_, Error>(Element::leaf(which, given.or(kept.cloned()).unwrap_or_default()))
        };
        let rights =
            rule.list("Rights").iter().map(|right| Element::leaf("", text_of(right).unwrap_or_default()));
        description.children.push(Element::default().with_children([
            Element::leaf("KeyName", &name),
            Element::new("Rights").with_children(rights),
            key("PrimaryKey", earlier.map(|earlier| &earlier.primary_key))?,
            key("SecondaryKey", earlier.map(|earlier| &earlier.secondary_key))?,
        ]));
    }
    Ok(Some(authorization_rules::read(&description)?).filter(|rules| *rules != before))
}

/// A key is a credential that its author knows, so it ends with that caller.
pub(super) async fn trouble(scope: &Scope, entity: &Entity) -> Result<Option<Problem>, Error> {
    let directory = scope.state.callers.directory();
    if !directory.is_proof_required() || !directory.is_current() {
        return Ok(None);
    }
    let rules = entity::authorization_rules(scope, entity).await?;
    let resource = Resource::Name { namespace: &scope.namespace, name: &entity.name };
    Ok(rules.iter().find_map(|rule| {
        let why = match &rule.grantor {
            Some(name) if directory.allows(name, AccessAction::Observe, resource, None) => {
                rule.missing_own_right(scope, &entity.name)?
            }
            Some(name) => format!("{} has set them, and has no right here any more", subject::name(name)),
            None => "they were set without access rules".to_owned(),
        };
        Some(Problem::new(Severity::Stalled, format!("refuses the keys of {}: {why}", rule.key_name)))
    }))
}
