//! Reads the top level of a file, which has a key for each protocol of this binary.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::sync::LazyLock;

use phalanx_formats::format::listed;
use phalanx_gateway::Protocol;
use phalanx_host::PROTOCOLS;
use serde::de::{Error as _, MapAccess, Visitor};
use serde::{Deserialize, Deserializer};

use super::file_form::{KeyOf, SUBSCRIPTION, TOPIC};
use super::{DeclaredObject, KNOWN_LEVEL, POLICY, ResourceFile, SCHEDULE, kind_path};

const NAMESPACE: &str = "namespace";
const NAMESPACES: &str = "namespaces";
const COVERS: &str = "covers";
const QUEUE: &str = "queue";

static KEYS: LazyLock<Vec<&str>> = LazyLock::new(|| {
    let native = [NAMESPACE, NAMESPACES, COVERS, QUEUE, TOPIC, SUBSCRIPTION, POLICY, SCHEDULE, KNOWN_LEVEL];
    native.into_iter().chain(PROTOCOLS.0.iter().map(|protocol| protocol.name)).collect()
});

struct Sections;

impl<'de> Deserialize<'de> for ResourceFile {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        from.deserialize_map(Sections)
    }
}

impl<'de> Visitor<'de> for Sections {
    type Value = ResourceFile;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a table with lists of queues, topics and other objects")
    }

    fn visit_map<M: MapAccess<'de>>(self, mut map: M) -> Result<ResourceFile, M::Error> {
        let mut file = ResourceFile::default();
        let mut seen = BTreeSet::new();
        while let Some(key) = map.next_key_seed(KeyOf(&KEYS))? {
            if !seen.insert(key) {
                return Err(M::Error::duplicate_field(key));
            }
            match key {
                NAMESPACE => file.namespace = map.next_value()?,
                NAMESPACES => file.namespaces = map.next_value()?,
                COVERS => file.covers.extend(map.next_value::<Vec<String>>()?),
                KNOWN_LEVEL => file.known_level = map.next_value()?,
                QUEUE => file.queues = map.next_value()?,
                TOPIC => file.topics = map.next_value()?,
                SUBSCRIPTION => file.standalone = map.next_value()?,
                POLICY => file.policies = map.next_value()?,
                SCHEDULE => file.schedules = map.next_value()?,
                _ => {
                    let protocol = PROTOCOLS.named(key).expect("all other keys are those of protocols");
                    file.add_objects(protocol, map.next_value()?).map_err(M::Error::custom)?;
                }
            }
            file.covers.extend([POLICY, SCHEDULE].contains(&key).then(|| key.to_owned()));
        }
        file.is_export = seen.contains(COVERS) || seen.contains(NAMESPACES);
        file.spares_stored =
            !file.covers.is_empty() && ![QUEUE, TOPIC, SUBSCRIPTION].iter().any(|key| seen.contains(key));
        file.check_sections().map_err(M::Error::custom)?;
        Ok(file)
    }
}

impl ResourceFile {
    fn add_objects(
        &mut self,
        protocol: &Protocol,
        kinds: BTreeMap<String, Vec<DeclaredObject>>,
    ) -> Result<(), String> {
        let known = || protocol.kinds.iter().filter(|kind| kind.is_defined);
        for (key, objects) in kinds {
            let Some(kind) = known().find(|kind| crate::object_kinds::is_called(kind, &key)) else {
                let kinds = listed(known().map(|kind| kind.name));
                return Err(format!("{} has no section {key:?}, only {kinds}", protocol.name));
            };
            self.covers.insert(kind_path(protocol.name, kind.name));
            self.objects
                .entry(protocol.name)
                .or_default()
                .entry(kind.name.to_owned())
                .or_default()
                .extend(objects);
        }
        Ok(())
    }

    fn check_sections(&self) -> Result<(), String> {
        let is_section = |name: &str| {
            [POLICY, SCHEDULE].contains(&name)
                || PROTOCOLS.named(name).is_some()
                || PROTOCOLS.kinds().any(|(protocol, kind)| kind_path(protocol.name, kind.name) == name)
        };
        if let Some(unknown) = self.covers.iter().find(|name| !is_section(name)) {
            return Err(format!(
                "covers: {unknown:?} is not policy, schedule, a protocol or one of its kinds"
            ));
        }
        let has_own = self.namespace.is_some() || !self.is_empty() || !self.covers.is_empty();
        if has_own && !self.namespaces.is_empty() {
            return Err("a file with namespaces must declare everything inside them".to_owned());
        }
        let mut names = BTreeSet::new();
        if self.namespaces.iter().any(|part| part.namespace.as_ref().is_none_or(|name| !names.insert(name))) {
            return Err("each of namespaces needs a namespace that no other one has".to_owned());
        }
        Ok(())
    }
}
