//! The file of `phalanx access apply`: users, roles and namespaces by name.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use phalanx_client::{Access, AccessRule, Quota};
use phalanx_formats::document;
use phalanx_formats::units::SizeArg;
use serde::Deserialize;

use super::access::{role_name, rules_for};
use crate::args::parse_actions;
use crate::command::apply::file_error;
use crate::context::read_secret;
use crate::files;
use crate::terminal::output::Failure;

/// An entry as it shall be.
pub(super) struct DeclaredAccess {
    pub(super) access: Access,
    /// `None` leaves the password as it is.
    pub(super) password: Option<String>,
}

#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
struct EntryForm {
    rules: Vec<RuleForm>,
    roles: Vec<String>,
    password_file: Option<PathBuf>,
    limits: LimitsForm,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct RuleForm {
    allow: Option<ActionsForm>,
    deny: Option<ActionsForm>,
    #[serde(alias = "queue")]
    queues: Option<String>,
    namespace: Option<String>,
}

#[derive(Deserialize)]
#[serde(untagged, expecting = "actions, such as \"send,receive\" or [\"send\", \"receive\"]")]
enum ActionsForm {
    Text(String),
    List(Vec<String>),
}

#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
struct LimitsForm {
    connections: u64,
    calls: u64,
    rate: Option<SizeArg>,
    unacked: u64,
    queues: u64,
    bytes: Option<SizeArg>,
}

/// Reads the file and its passwords. `namespace` is that of rules which name none.
pub(super) fn read(path: &Path, namespace: &str) -> Result<Vec<DeclaredAccess>, Failure> {
    let text = files::read_text(Some(path).filter(|path| path.as_os_str() != "-"))?;
    let entries: BTreeMap<String, EntryForm> = document::read(&text).map_err(|why| file_error(path, &why))?;
    let declared = entries.into_iter().map(|(name, entry)| {
        entry.into_declared(&name, namespace).map_err(|why| file_error(path, &format!("{name}: {why}")))
    });
    declared.collect()
}

impl EntryForm {
    fn into_declared(self, name: &str, namespace: &str) -> Result<DeclaredAccess, String> {
        let password =
            self.password_file.as_deref().map(read_secret).transpose().map_err(|why| why.message)?;
        // To the cluster, an empty password means "unchanged".
        if password.as_deref() == Some("") {
            return Err("its password_file is empty".to_owned());
        }
        let mut rules = Vec::new();
        for rule in self.rules {
            rules.extend(rule.into_rules(namespace)?);
        }
        let quota = Quota {
            connections: self.limits.connections,
            calls: self.limits.calls,
            bytes_per_second: self.limits.rate.map_or(0, |size| size.0),
            unacked: self.limits.unacked,
            queues: self.limits.queues,
            bytes: self.limits.bytes.map_or(0, |size| size.0),
        };
        let roles = self.roles.iter().map(|role| role_name(role)).collect();
        let access = Access { name: name.to_owned(), rules, roles, quota, ..Access::default() };
        Ok(DeclaredAccess { access, password })
    }
}

impl RuleForm {
    fn into_rules(self, namespace: &str) -> Result<Vec<AccessRule>, String> {
        let (deny, actions) = match (self.allow, self.deny) {
            (Some(actions), None) => (false, actions),
            (None, Some(actions)) => (true, actions),
            _ => return Err("a rule has either `allow` or `deny`".to_owned()),
        };
        let actions = match actions {
            ActionsForm::Text(text) => text,
            ActionsForm::List(list) => list.join(","),
        };
        // A value that a template left empty must not widen a rule.
        let queues = self.queues.as_deref().or((actions == "cluster").then_some("*"));
        let queues = queues.ok_or("a rule needs `queues`; \"*\" is all")?;
        let namespace = match self.namespace.as_deref().unwrap_or(namespace) {
            "" => return Err("the namespace of a rule is empty; \"*\" is all".to_owned()),
            "*" => None,
            name => Some(name.to_owned()),
        };
        Ok(rules_for(deny, &parse_actions(&actions)?.0, queues, namespace))
    }
}
