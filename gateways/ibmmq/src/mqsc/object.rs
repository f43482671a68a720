//! An object of a queue manager, with the attributes that an import takes or reports.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::attributes::{self, Treatment};
use super::is_object_name;
use super::syntax::Parameter;
use crate::limits::NAME_BYTES_MAX;

/// The kinds of objects in import order: later ones refer to earlier ones.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Kind {
    Local,
    Remote,
    Model,
    Topic,
    Alias,
    Subscription,
}

/// What happens if the cluster has the object with other settings.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub(crate) enum IfExists {
    #[default]
    Fail,
    Keep,
    Replace,
    /// The file has only `ALTER` for it. It must exist, and keeps the attributes that are not named.
    Alter,
}

#[derive(Clone, Default)]
pub(crate) struct Object {
    /// Line number of the last command for this object.
    pub(crate) line: usize,
    pub(crate) if_exists: IfExists,
    /// Values are shared, so that `LIKE` cannot multiply a long one.
    attributes: BTreeMap<&'static str, Arc<str>>,
}

impl Kind {
    pub(super) fn of_keyword(keyword: &str) -> Option<Self> {
        Some(match keyword {
            "QLOCAL" | "QL" => Self::Local,
            "QREMOTE" | "QR" => Self::Remote,
            "QMODEL" | "QM" => Self::Model,
            "TOPIC" => Self::Topic,
            "QALIAS" | "QA" => Self::Alias,
            "SUB" => Self::Subscription,
            _ => return None,
        })
    }

    pub(crate) fn title(self, name: &str) -> String {
        let keyword = match self {
            Self::Local => "QLOCAL",
            Self::Remote => "QREMOTE",
            Self::Model => "QMODEL",
            Self::Topic => "TOPIC",
            Self::Alias => "QALIAS",
            Self::Subscription => "SUB",
        };
        format!("{keyword}({name})")
    }

    /// A `DEFINE` without `LIKE` begins with the attributes of this object.
    pub(super) fn default_object(self) -> &'static str {
        match self {
            Self::Local => "SYSTEM.DEFAULT.LOCAL.QUEUE",
            Self::Remote => "SYSTEM.DEFAULT.REMOTE.QUEUE",
            Self::Model => "SYSTEM.DEFAULT.MODEL.QUEUE",
            Self::Topic => "SYSTEM.DEFAULT.TOPIC",
            Self::Alias => "SYSTEM.DEFAULT.ALIAS.QUEUE",
            Self::Subscription => "SYSTEM.DEFAULT.SUB",
        }
    }

    pub(super) fn sharing_names(self) -> &'static [Self] {
        match self {
            Self::Topic => &[Self::Topic],
            Self::Subscription => &[Self::Subscription],
            _ => &[Self::Local, Self::Remote, Self::Model, Self::Alias],
        }
    }

    pub(super) fn allows_name(self, name: &str) -> bool {
        match self {
            Self::Subscription => (1..=NAME_BYTES_MAX).contains(&name.len()),
            _ => is_object_name(name),
        }
    }
}

impl Object {
    pub(crate) fn get(&self, attribute: &str) -> Option<&str> {
        self.attributes.get(attribute).map(|value| &**value)
    }

    /// Empty if it is not set.
    pub(crate) fn text(&self, attribute: &str) -> &str {
        self.get(attribute).unwrap_or_default()
    }

    pub(crate) fn number(&self, attribute: &str) -> Option<u64> {
        self.get(attribute)?.parse().ok()
    }

    /// A sentence for each attribute that asks for something which Phalanx does not do.
    pub(crate) fn unsupported(&self, kind: Kind) -> Vec<String> {
        let sentences = self.attributes.iter().filter_map(|(name, value)| {
            let why = attributes::why_unsupported(kind, name, value)?;
            Some(format!("{name}({value:.64}) is left out: {why}"))
        });
        sentences.collect()
    }

    /// Returns the keywords that are not known.
    pub(super) fn set<'a>(&mut self, parameters: &'a [Parameter]) -> Result<Vec<&'a str>, String> {
        let mut unknown = Vec::new();
        for parameter in parameters {
            match attributes::read(parameter)? {
                Treatment::Keep(name, value) => drop(self.attributes.insert(name, value.into())),
                Treatment::Ignore => {}
                Treatment::Unknown => unknown.push(parameter.keyword.as_str()),
            }
        }
        Ok(unknown)
    }
}
