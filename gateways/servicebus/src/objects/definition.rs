//! Entities in the files of `export` and `apply`. A spec holds those properties of the administration API
//! that differ from their defaults.

use phalanx_client::AccessAction;
use phalanx_gateway::catalog_objects::{Entry, Plan, Viewer, changed_keys};
use phalanx_gateway::objects::{self, Field, ObjectError, Spec};
use serde_json::Value;

use super::{QUEUE, SUBSCRIPTION, TOPIC, find_written, keys};
use crate::address::EntityPath;
use crate::emulator::text_of;
use crate::entity::{self, Definition, Entity, EntityKind, PROPERTIES, Properties, TargetRules, Tier};
use crate::{Error, Scope, rules};

const RULES: &str = "Rules";
const AUTHORIZATION_RULES: &str = "AuthorizationRules";
/// The page of an entity shows them also with their defaults.
const MAIN_PROPERTIES: [&str; 4] =
    ["LockDuration", "MaxDeliveryCount", "MaxSizeInMegabytes", "RequiresSession"];

pub(super) async fn add_spec(
    scope: &Scope,
    entity: &Entity,
    entry: &mut Entry,
    is_for_file: bool,
) -> Result<(), Error> {
    let tier = scope.state.settings.tier;
    let mut definition = Definition::new(entity.kind, entity.address.entity.clone());
    entry.spec = spec_of(&mut definition, &entity.properties, tier);
    let mut target = entity.properties.forward_dead_letters_to.clone();
    if let Some(name) = &mut target {
        *name = native_name(scope, name).await?;
    }
    let target_rules = TargetRules::of(scope, &entity.properties);
    entry.implied = entity.implied_settings(&definition.properties(tier, None)?, target, target_rules);
    for property in PROPERTIES.iter().filter(|one| MAIN_PROPERTIES.contains(&one.name)) {
        if property.kinds.contains(&entity.kind) && !entry.spec.contains_key(property.name) {
            entry.facts.extend(property.text(&entity.properties).map(|text| Field::new(property.name, text)));
        }
    }
    if let Ok(rules) = rules::list(entity) {
        entry.spec.insert(
            RULES.to_owned(),
            if is_for_file { rules::to_spec(rules) } else { rules::to_table(&rules) },
        );
    }
    if let Some(rules) = keys::to_spec(&entity::authorization_rules(scope, entity).await?) {
        entry.left_out = Some("only its authorization rules, which take the right to manage it");
        if scope.allows(AccessAction::Manage, &entity.name) {
            entry.spec.insert(AUTHORIZATION_RULES.to_owned(), rules);
            entry.left_out = Some("only the keys of its authorization rules: another cluster makes new ones");
        }
    }
    Ok(())
}

pub(super) async fn plan<'a>(
    scope: Scope,
    viewer: &Viewer,
    declared: &objects::Definition,
    current: Option<&Spec>,
) -> Result<Plan<'a>, ObjectError> {
    let mut definition = named(declared)?;
    let kind = definition.kind;
    let is_stored_so = declared.stored.first().is_some_and(|row| row.name() == definition.path.engine_name());
    definition.is_in_lower_case = is_stored_so || find_written(&scope, &declared.name).await?.is_some();
    let path = definition.lookup_path();
    let managed = native_name(&scope, &path.name).await?;
    viewer.require(AccessAction::Manage, &Box::pin(entity::name_to_manage_at(&scope, &path)).await?)?;
    entity::require_level(&scope)?;
    let existing = entity::find(&scope, &path).await?;
    if let Some(other) = existing.as_ref().filter(|existing| existing.kind != kind) {
        return Err(ObjectError::Conflict(format!("a {} has this name", other.kind.noun())));
    }
    let mut declared_rules = None;
    let mut declared_keys = None;
    for (key, value) in &declared.spec {
        match (kind == EntityKind::Subscription, text_of(value)) {
            (true, _) if key.eq_ignore_ascii_case(RULES) => declared_rules = Some(value),
            (false, _) if key.eq_ignore_ascii_case(AUTHORIZATION_RULES) => declared_keys = Some(value),
            (_, Some(text)) => definition.set(key, &text)?,
            (_, None) => return Err(ObjectError::Invalid(format!("a {} has no table {key:?}", kind.noun()))),
        }
    }
    let tier = scope.state.settings.tier;
    let properties = definition.properties(tier, existing.as_ref().map(|existing| &existing.properties))?;
    for target in [&properties.forward_to, &properties.forward_dead_letters_to] {
        entity::admit_target(&scope, &definition, target.as_deref()).await?;
    }
    let mut changed = changed_keys(current, &spec_of(&mut Definition::new(kind, path), &properties, tier));
    // Programs also add these while they run, so a file without them leaves them alone.
    changed.retain(|key| key != RULES && key != AUTHORIZATION_RULES);
    if let Some(rules) = declared_rules.map(rules::from_spec).transpose()?
        && existing.as_ref().map(rules::list).transpose()?.map(rules::to_spec)
            != Some(rules::to_spec(rules.clone()))
    {
        definition.filter = Some(rules::store(&rules, &mut definition.annotations)?);
        changed.push(RULES.to_owned());
    }
    if let Some(declared) = declared_keys {
        definition.authorization_rules = keys::from_spec(&scope, declared, existing.as_ref()).await?;
        changed.extend(definition.authorization_rules.is_some().then(|| AUTHORIZATION_RULES.to_owned()));
    }
    let name = match (&existing, &definition.path.subscription) {
        (Some(existing), _) => existing.name.clone(),
        (None, Some(own)) => format!("{managed}/{}", own.to_lowercase()),
        (None, None) => managed,
    };
    let mut rows = entity::planned_rows(kind, name, &properties);
    if existing.as_ref().is_some_and(|existing| !existing.may_have_own_dead_letter_queue()) {
        rows.truncate(1);
    }
    let write = async move {
        match existing {
            Some(_) => entity::update(&scope, &definition).await?,
            None => entity::create(&scope, &definition).await?,
        };
        Ok(())
    };
    Ok(Plan::new(changed, Box::pin(write)).storing(rows))
}

/// The name that a queue or topic has in Phalanx, or would get.
async fn native_name(scope: &Scope, name: &str) -> Result<String, Error> {
    Ok(entity::find(scope, &EntityPath::new(name)).await?.map_or_else(|| name.to_lowercase(), |one| one.name))
}

fn named(declared: &objects::Definition) -> Result<Definition, Error> {
    let name = &declared.name;
    let subscription =
        EntityPath::parse(name).filter(|path| path.subscription.is_some() && path.to_string() == *name);
    let mut definition = match (declared.kind.as_str(), subscription) {
        (QUEUE, _) => Definition::new(EntityKind::Queue, EntityPath::new(name)),
        (TOPIC, _) => Definition::new(EntityKind::Topic, EntityPath::new(name)),
        (SUBSCRIPTION, Some(path)) => Definition::new(EntityKind::Subscription, path),
        _ => return Err(Error::argument("the name must be TOPIC/Subscriptions/NAME")),
    };
    // Entities may forward to each other, so no order would fit.
    definition.is_from_file = true;
    definition.check_name()?;
    Ok(definition)
}

/// Builds the spec of the properties, and also puts them into an empty `definition`. A value that no client
/// could set is left to the overlay.
fn spec_of(definition: &mut Definition, properties: &Properties, tier: Tier) -> Spec {
    let mut spec = Spec::new();
    for property in PROPERTIES {
        let text = property.text(properties);
        let Some(text) = text.filter(|text| Some(text) != property.text(&Properties::default()).as_ref())
        else {
            continue;
        };
        let mut with_it = definition.clone();
        // The last check keeps the file valid in the other tier.
        if property.kinds.contains(&definition.kind)
            && with_it.set(property.name, &text).is_ok()
            && [tier, Tier::Premium].iter().all(|tier| with_it.properties(*tier, None).is_ok())
        {
            *definition = with_it;
            let typed = text.parse::<u32>().map(Value::from).or_else(|_| text.parse().map(Value::Bool));
            let typed = typed.ok().filter(|typed| text_of(typed).as_ref() == Some(&text));
            spec.insert(property.name.to_owned(), typed.unwrap_or_else(|| text.into()));
        }
    }
    spec
}
