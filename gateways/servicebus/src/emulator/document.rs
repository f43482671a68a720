//! Parses a `Config.json`. As in .NET, keys are case-insensitive, and numbers and booleans may be quoted.

use std::collections::{BTreeMap, HashSet};

use base64::prelude::{BASE64_STANDARD_NO_PAD, Engine as _};
use phalanx_formats::document;
use ring::digest::{SHA256, digest};
use serde_json::{Value, json};

use super::rule::read_rules;
use super::{Config, DIGEST_ANNOTATION, about};
use crate::Error;
use crate::address::EntityPath;
use crate::entity::{Definition, EntityKind, PROPERTIES, Tier};
use crate::rules;

const FILE_BYTES_MAX: usize = 16 * 1024 * 1024;

/// Checks all that needs no cluster.
pub(crate) fn parse(bytes: &[u8]) -> Result<Config, Error> {
    if bytes.len() > FILE_BYTES_MAX {
        return Err(Error::argument(format!("The file has more than {FILE_BYTES_MAX} bytes.")));
    }
    let root: Value =
        document::decode(bytes).and_then(|text| document::read(&text)).map_err(Error::argument)?;
    let user_config = Object::new(&root, "The file")?.get("UserConfig").unwrap_or(&root);
    let namespaces = Object::new(user_config, "UserConfig")?.list("Namespaces");
    let [namespace] = namespaces else {
        let count = namespaces.len();
        return Err(Error::argument(format!("UserConfig.Namespaces must have one namespace, not {count}.")));
    };
    let namespace = Object::new(namespace, "The namespace")?;
    namespace.allow_only(&["Name", "Queues", "Topics"])?;
    let mut definitions = Vec::new();
    for queue in namespace.list("Queues") {
        definitions.push(read_entity(&Object::new(queue, "A queue")?, EntityKind::Queue, None)?);
    }
    for topic in namespace.list("Topics") {
        let topic = Object::new(topic, "A topic")?;
        let definition = read_entity(&topic, EntityKind::Topic, None)?;
        let name = definition.path.name.clone();
        definitions.push(definition);
        for subscription in topic.list("Subscriptions") {
            let subscription = Object::new(subscription, "A subscription")?;
            definitions.push(read_entity(&subscription, EntityKind::Subscription, Some(&name))?);
        }
    }
    let mut names = HashSet::new();
    if let Some(repeated) = definitions.iter().find(|definition| !names.insert(definition.path.engine_name()))
    {
        return Err(about(repeated, &Error::argument("Its name is declared twice.")));
    }
    Ok(Config { definitions })
}

fn read_entity(object: &Object<'_>, kind: EntityKind, topic: Option<&str>) -> Result<Definition, Error> {
    let Some(name) = object.text("Name")? else {
        let place = topic.map(|topic| format!(" of topic '{topic}'")).unwrap_or_default();
        return Err(Error::argument(format!("{}{place} has no Name.", object.label)));
    };
    let path = match topic {
        Some(topic) => EntityPath::of_subscription(topic, name.trim()),
        None => EntityPath::new(name.trim()),
    };
    let mut definition = Definition::new(kind, path);
    definition.is_from_file = true;
    fill(&mut definition, object).map_err(|error| about(&definition, &error))?;
    Ok(definition)
}

fn fill(definition: &mut Definition, object: &Object<'_>) -> Result<(), Error> {
    let mut keys = match definition.kind {
        EntityKind::Topic => vec!["Name", "Properties", "Subscriptions"],
        EntityKind::Subscription => vec!["Name", "Properties", "Rules"],
        _ => vec!["Name", "Properties"],
    };
    // Some files have properties beside the name. Those below `Properties` are set later, and so win.
    for property in PROPERTIES {
        if let Some(text) = object.text(property.name)? {
            definition.set(property.name, &text)?;
            keys.push(property.name);
        }
    }
    object.allow_only(&keys)?;
    definition.check_name()?;
    if let Some(properties) = object.get("Properties") {
        let properties = Object::new(properties, "Properties")?;
        for (name, _) in properties.members.values() {
            definition.set(name, &properties.text(name)?.unwrap_or_default())?;
        }
    }
    if definition.kind == EntityKind::Subscription {
        let rules = read_rules(object.list("Rules"))?;
        definition.filter = Some(rules::store(&rules, &mut definition.annotations)?);
    }
    // It is of what the declaration means, so that another layout of the file is no edit.
    let properties = definition.properties(Tier::Premium, None)?;
    let texts: BTreeMap<_, _> = PROPERTIES
        .iter()
        .map(|property| (property.name, property.text(&properties), property.text(&Default::default())))
        .filter_map(|(name, text, default)| (text != default).then_some((name, text)))
        .collect();
    let digest = digest(&SHA256, json!([texts, definition.filter]).to_string().as_bytes());
    definition.annotations.insert(DIGEST_ANNOTATION.to_owned(), BASE64_STANDARD_NO_PAD.encode(digest).into());
    Ok(())
}

pub(crate) fn text_of(value: &Value) -> Option<String> {
    match value {
        Value::String(text) => Some(text.clone()),
        Value::Bool(_) | Value::Number(_) => Some(value.to_string()),
        Value::Null | Value::Array(_) | Value::Object(_) => None,
    }
}

/// A JSON object without its nulls, and without the keys that people use for comments.
pub(crate) struct Object<'a> {
    /// What errors call it.
    label: &'static str,
    /// Keys as written, with their values, by the key in lower case.
    members: BTreeMap<String, (&'a str, &'a Value)>,
}

impl<'a> Object<'a> {
    pub(crate) fn new(value: &'a Value, label: &'static str) -> Result<Self, Error> {
        let object =
            value.as_object().ok_or_else(|| Error::argument(format!("{label} must be an object.")))?;
        let mut members = BTreeMap::new();
        for (key, value) in object {
            let is_ignored = value.is_null() || key.starts_with(['$', '_', '/', '#']);
            if !is_ignored && members.insert(key.trim().to_lowercase(), (key.trim(), value)).is_some() {
                return Err(Error::argument(format!("{label} has '{key}' twice.")));
            }
        }
        Ok(Self { label, members })
    }

    pub(crate) fn get(&self, key: &str) -> Option<&'a Value> {
        self.members.get(&key.to_lowercase()).map(|(_, value)| *value)
    }

    pub(crate) fn text(&self, key: &str) -> Result<Option<String>, Error> {
        let refusal = || Error::argument(format!("'{key}' must be a text, a number or a flag."));
        self.get(key).map(|value| text_of(value).ok_or_else(refusal)).transpose()
    }

    /// PowerShell writes a list of one as that one.
    pub(crate) fn list(&self, key: &str) -> &'a [Value] {
        match self.get(key) {
            Some(Value::Array(items)) => items,
            Some(single) => std::slice::from_ref(single),
            None => &[],
        }
    }

    /// A misspelled key would silently leave something out.
    pub(crate) fn allow_only(&self, keys: &[&str]) -> Result<(), Error> {
        let is_known = |given: &str| keys.iter().any(|key| key.eq_ignore_ascii_case(given));
        let Some((unknown, _)) = self.members.values().find(|(key, _)| !is_known(key)) else { return Ok(()) };
        Err(Error::argument(format!("{} has no key '{unknown}', only {}.", self.label, keys.join(", "))))
    }
}
