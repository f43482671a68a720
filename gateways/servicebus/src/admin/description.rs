//! `QueueDescription`, `TopicDescription` and `SubscriptionDescription`.

use phalanx_client::AccessAction;
use phalanx_levels::Feature;

use super::runtime::{RuntimeState, filter_counts};
use super::{Call, atom, authorization_rules};
use crate::Error;
use crate::address::EntityPath;
use crate::entity::{self, Definition, Entity, EntityKind, PROPERTIES};
use crate::rules::{self, Rule};
use crate::xml::Element;

/// The version of the API from which on a topic has the counts of its filters.
const FILTER_COUNTS_VERSION: &str = "2024-05";
/// The annotations with the scheme in which each target was given. Stored: see `tests/stored/`.
const FORWARD_SCHEME: &str = "servicebus.forward-scheme";
const DEAD_LETTER_SCHEME: &str = "servicebus.dead-letter-scheme";
/// The first is for a target that was given as a name.
const SCHEMES: [&str; 5] = ["sb", "https", "http", "amqps", "amqp"];

/// Reads the body of a `PUT`. Elements may come in any order and case. An update keeps the rules.
pub(crate) fn read_definition(body: &[u8], path: &EntityPath, is_update: bool) -> Result<Definition, Error> {
    let description = atom::content_of(body)?;
    let kinds: &[EntityKind] = match path.subscription {
        Some(_) => &[EntityKind::Subscription],
        None => &[EntityKind::Queue, EntityKind::Topic],
    };
    let kind = kinds.iter().find(|kind| element_name(**kind).eq_ignore_ascii_case(&description.name));
    let Some(&kind) = kind else {
        return Err(Error::argument(format!("A {:.64} cannot describe '{path}'.", description.name)));
    };
    let mut definition = Definition::new(kind, path.clone());
    definition.authorization_rules = Some(Vec::new());
    for element in description.children.iter().filter(|element| !element.is_nil()) {
        match (element.name.to_ascii_lowercase().as_str(), kind) {
            ("authorizationrules", EntityKind::Queue | EntityKind::Topic) => {
                definition.authorization_rules = Some(authorization_rules::read(element)?);
            }
            ("defaultruledescription", EntityKind::Subscription) => {
                if !is_update && !element.children.is_empty() {
                    let rule = Rule::from_xml(None, element)?;
                    definition.filter = Some(rules::store(&[rule], &mut definition.annotations)?);
                }
            }
            _ if element.children.is_empty() => definition.set(&element.name, &element.text)?,
            ("countdetails", _) => {}
            _ => return Err(Error::argument(format!("'{:.64}' cannot have elements.", element.name))),
        }
    }
    for (name, key) in [("ForwardTo", FORWARD_SCHEME), ("ForwardDeadLetteredMessagesTo", DEAD_LETTER_SCHEME)]
    {
        if let Some(target) = description.child_text(name).filter(|target| !target.is_empty()) {
            let (scheme, _) = target.trim().split_once("://").unwrap_or_default();
            definition.annotations.insert(key.to_owned(), known_scheme(scheme.as_bytes()).into());
        }
    }
    Ok(definition)
}

/// Leaves out the annotations that the cluster's feature level does not have.
pub(super) fn fit_to_level(call: &Call, definition: &mut Definition) {
    if !call.scope.state.features.has(Feature::TargetSchemes) {
        definition.annotations.remove(FORWARD_SCHEME);
        definition.annotations.remove(DEAD_LETTER_SCHEME);
    }
}

pub(super) async fn entry_of(call: &Call, mut entity: Entity) -> Result<Element, Error> {
    let runtime = RuntimeState::read(&call.scope, &entity).await?;
    // Programs compare a target with what they have set.
    let [forward_scheme, dead_letter_scheme] = [FORWARD_SCHEME, DEAD_LETTER_SCHEME]
        .map(|key| entity.annotations.get(key).map_or(SCHEMES[0], |stored| known_scheme(stored)));
    let properties = &mut entity.properties;
    let written = properties.forward_dead_letters_to.take();
    let target = runtime.forward_dead_letters_to.as_deref().map(|name| entity::spelled(name, written));
    properties.forward_dead_letters_to = target.map(|name| call.url(dead_letter_scheme, &name));
    properties.forward_to = properties.forward_to.take().map(|name| call.url(forward_scheme, &name));

    let mut description = atom::description(element_name(entity.kind));
    for property in PROPERTIES.iter().filter(|property| property.kinds.contains(&entity.kind)) {
        let text = property.text(&entity.properties);
        description.children.extend(text.map(|text| Element::leaf(property.name, text)));
    }
    if entity.kind != EntityKind::Subscription {
        let may_see_keys = call.scope.allows(AccessAction::Manage, &entity.name);
        let rules =
            if may_see_keys { entity::authorization_rules(&call.scope, &entity).await? } else { vec![] };
        description.children.push(authorization_rules::write(&rules));
    }
    description.children.extend(runtime.elements(&entity));
    if entity.kind == EntityKind::Topic && call.has_version(FILTER_COUNTS_VERSION) {
        description.children.extend(filter_counts(&call.scope, &entity).await?);
    }
    let path = &entity.address.entity;
    let title = path.subscription.as_ref().unwrap_or(&path.name);
    Ok(call.entry(&path.to_string(), title, entity.updated, description))
}

fn known_scheme(given: &[u8]) -> &'static str {
    SCHEMES.into_iter().find(|scheme| scheme.as_bytes().eq_ignore_ascii_case(given)).unwrap_or(SCHEMES[0])
}

fn element_name(kind: EntityKind) -> &'static str {
    match kind {
        EntityKind::Topic => "TopicDescription",
        EntityKind::Subscription => "SubscriptionDescription",
        _ => "QueueDescription",
    }
}
