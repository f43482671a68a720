//! The file of `phalanx access apply` and `export`: users, roles and namespaces by name.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use phalanx_client::{Access, AccessNames, AccessRule, Quota};
use phalanx_formats::document;
use phalanx_formats::units::SizeArg;
use serde::{Deserialize, Serialize};

use super::access::{actions_of, name_of, role_name, rules_for};
use crate::args::parse_actions;
use crate::command::apply::file_error;
use crate::command::export::check_complete;
use crate::context::read_secret;
use crate::files;
use crate::terminal::output::Failure;

/// The desired state of an entry.
pub(super) struct DeclaredAccess {
    pub(super) access: Access,
    /// `None` leaves the password as it is.
    pub(super) password: Option<String>,
}

#[derive(Default, Deserialize, Serialize)]
#[serde(default, deny_unknown_fields)]
pub(super) struct EntryForm {
    #[serde(skip_serializing_if = "Vec::is_empty")]
    rules: Vec<RuleForm>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    roles: Vec<String>,
    #[serde(skip_serializing)]
    password_file: Option<PathBuf>,
    #[serde(skip_serializing_if = "is_default")]
    limits: LimitsForm,
}

#[derive(Clone, Deserialize, Serialize)]
#[serde(deny_unknown_fields)]
struct RuleForm {
    #[serde(skip_serializing_if = "Option::is_none")]
    allow: Option<ActionsForm>,
    #[serde(skip_serializing_if = "Option::is_none")]
    deny: Option<ActionsForm>,
    #[serde(alias = "queue", skip_serializing_if = "Option::is_none")]
    queues: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    namespace: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    literal: Option<LiteralForm>,
}

/// A rule exactly as the API has it: `*` is a literal character, and `cluster` gets no separate rule.
/// RabbitMQ's permissions and its tag `administrator` need both.
#[derive(Clone, Deserialize, Serialize)]
#[serde(deny_unknown_fields)]
struct LiteralForm {
    /// Namespace of the rule; empty for all.
    namespace: String,
    name: String,
    is_prefix: bool,
}

#[derive(Clone, Deserialize, Serialize)]
#[serde(untagged, expecting = "actions, such as \"send,receive\" or [\"send\", \"receive\"]")]
enum ActionsForm {
    Text(String),
    List(Vec<String>),
}

#[derive(Default, PartialEq, Deserialize, Serialize)]
#[serde(default, deny_unknown_fields)]
struct LimitsForm {
    #[serde(skip_serializing_if = "is_default")]
    connections: u64,
    #[serde(skip_serializing_if = "is_default")]
    calls: u64,
    #[serde(skip_serializing_if = "is_default")]
    rate: Option<SizeArg>,
    #[serde(skip_serializing_if = "is_default")]
    unacked: u64,
    #[serde(skip_serializing_if = "is_default")]
    queues: u64,
    #[serde(skip_serializing_if = "is_default")]
    bytes: Option<SizeArg>,
}

/// Reads the file and its passwords. `namespace` is that of rules which name none.
pub(super) fn read(path: &Path, namespace: &str) -> Result<Vec<DeclaredAccess>, Failure> {
    let text = files::read_text(Some(path).filter(|path| path.as_os_str() != "-"))?;
    // A truncated export may have lost its deny rules.
    check_complete(&text).map_err(|why| file_error(path, &why))?;
    // A JSON array would be detected as TOML, with an unhelpful error.
    if serde_json::from_str::<Vec<BTreeMap<String, serde_json::Value>>>(&text).is_ok() {
        return Err(file_error(path, "this is a list, as `access list` prints it: use `access export`"));
    }
    let entries: BTreeMap<String, EntryForm> = document::read(&text).map_err(|why| file_error(path, &why))?;
    let declared = entries.into_iter().map(|(name, entry)| {
        entry.into_declared(&name, namespace).map_err(|why| file_error(path, &format!("{name}: {why}")))
    });
    declared.collect()
}

fn is_default<T: Default + PartialEq>(value: &T) -> bool {
    *value == T::default()
}

impl EntryForm {
    /// The form that reads back as this entry, without its password.
    pub(super) fn of(access: &Access) -> Result<Self, String> {
        let Quota { connections, calls, bytes_per_second, unacked, queues, bytes } = access.quota;
        let [rate, bytes] = [bytes_per_second, bytes].map(|size| (size > 0).then_some(SizeArg(size)));
        Ok(Self {
            rules: access.rules.iter().cloned().map(RuleForm::of).collect::<Result<_, _>>()?,
            roles: access.roles.clone(),
            password_file: None,
            limits: LimitsForm { connections, calls, rate, unacked, queues, bytes },
        })
    }

    fn into_declared(self, name: &str, namespace: &str) -> Result<DeclaredAccess, String> {
        let password =
            self.password_file.as_deref().map(read_secret).transpose().map_err(|why| why.message)?;
        // To the cluster, an empty password means "unchanged".
        if password.as_deref() == Some("") {
            return Err("its password_file is empty".to_owned());
        }
        let mut rules: Vec<AccessRule> = Vec::new();
        for rule in self.rules {
            rules.extend(rule.into_rules(namespace)?);
        }
        rules.iter_mut().for_each(|rule| rule.actions.sort());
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
    /// Converts a rule to the usual form if that reads back as the same rule, or else to the literal form.
    fn of(mut rule: AccessRule) -> Result<Self, String> {
        rule.actions.sort();
        let actions = ActionsForm::List(rule.actions.iter().map(|one| name_of(*one).to_owned()).collect());
        let (allow, deny) = if rule.deny { (None, Some(actions)) } else { (Some(actions), None) };
        let (name, is_prefix) = match rule.names.clone() {
            AccessNames::Exactly(name) => (name, false),
            AccessNames::Beginning(beginning) => (beginning, true),
        };
        let usual = Self {
            allow,
            deny,
            queues: Some(if is_prefix { format!("{name}*") } else { name.clone() }),
            namespace: Some(rule.namespace.as_deref().unwrap_or("*").to_owned()),
            literal: None,
        };
        let read_back = usual.clone().into_rules("");
        let mut read_back = read_back.map_err(|_| "a rule has an action that this version does not know")?;
        read_back.iter_mut().for_each(|one| one.actions.sort());
        if read_back == std::slice::from_ref(&rule) {
            return Ok(usual);
        }
        let literal = LiteralForm { namespace: rule.namespace.unwrap_or_default(), name, is_prefix };
        Ok(Self { queues: None, namespace: None, literal: Some(literal), ..usual })
    }

    fn into_rules(self, namespace: &str) -> Result<Vec<AccessRule>, String> {
        let (deny, actions) = match (self.allow, self.deny) {
            (Some(actions), None) => (false, actions),
            (None, Some(actions)) => (true, actions),
            _ => return Err("a rule needs exactly one of `allow` and `deny`".to_owned()),
        };
        let actions = match actions {
            ActionsForm::Text(text) => text,
            ActionsForm::List(list) => list.join(","),
        };
        if let Some(LiteralForm { namespace, name, is_prefix }) = self.literal {
            if self.queues.is_some() || self.namespace.is_some() {
                return Err("a rule with `literal` cannot also have `queues` or `namespace`".to_owned());
            }
            return Ok(vec![AccessRule {
                deny,
                actions: actions_of(&parse_actions(&actions)?.0),
                namespace: Some(namespace).filter(|namespace| !namespace.is_empty()),
                names: if is_prefix { AccessNames::Beginning(name) } else { AccessNames::Exactly(name) },
            }]);
        }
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

#[cfg(test)]
mod tests {
    use phalanx_client::AccessAction;
    use phalanx_formats::document::Format;

    use super::*;

    #[test]
    fn every_entry_reads_back_as_it_was_in_any_namespace() {
        let mut rules = vec![AccessRule::everywhere(AccessAction::ALL)];
        for name in ["orders", "*", "a*", r#"~gateway.amqp.permission 1/2 ["^a\\.",".*"#] {
            for namespace in [None, Some("shop"), Some("*")] {
                for names in [AccessNames::Exactly(name.into()), AccessNames::Beginning(name.into())] {
                    let namespace = namespace.map(str::to_owned);
                    rules.push(AccessRule {
                        deny: true,
                        actions: vec![AccessAction::Send],
                        namespace,
                        names,
                    });
                }
            }
        }
        let quota = Quota { calls: 3, bytes_per_second: 1_025, ..Quota::default() };
        let empty = Access { name: "cert:spiffe://shop/a.b".into(), ..Access::default() };
        let full = Access { rules, roles: vec!["role:shop".into()], quota, ..empty.clone() };
        for access in [empty, full] {
            for format in [Format::Toml, Format::Json] {
                let text = format.write(&BTreeMap::from([(&access.name, EntryForm::of(&access).unwrap())]));
                let mut file: BTreeMap<String, EntryForm> = document::read(&text.unwrap()).unwrap();
                let (name, form) = file.pop_first().unwrap();
                assert_eq!(form.into_declared(&name, "other").unwrap().access, access);
            }
        }
    }
}
