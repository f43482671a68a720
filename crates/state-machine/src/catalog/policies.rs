//! Policies: settings for all queues of a namespace whose names match a pattern.
//!
//! For each setting, the queue's own value wins. Otherwise the value comes from the policy with the highest
//! precedence that sets it, and otherwise from the default. A value of 0 or off counts as not set, so a
//! policy can switch something on for a queue, but never off. A change to a policy changes the settings of
//! its queues in the same entry.
//!
//! Invariant: `QueueEntry::settings` is derived from the queue's own settings and the policies.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;

use bytes::{Buf as _, Bytes};
use phalanx_filter::Pattern;
use phalanx_levels::Feature;
use prost::Message as _;
use prost::encoding::{DecodeContext, decode_key, skip_field};

use super::{Catalog, QUEUES_MAX, QueueEntry, QueueState, names, settings};
use crate::command::{DeletePolicy, PutPolicy, QueueKind, QueueSettings};
use crate::ids::QueueUid;
use crate::limits::{self, POLICIES_MAX, POLICY_QUEUES_MAX};
use crate::parts::whole_name;
use crate::reply::{Rejection, Reply};

/// Field number of [`QueueSettings::dead_letter`].
const DEAD_LETTER: u32 = 40;
/// Field number of [`QueueSettings::dead_letter_uid`].
const DEAD_LETTER_UID: u32 = 41;

/// Field number of [`QueueSettings::fair_by`].
const FAIR_BY: u32 = 23;

/// What a policy sets in a queue's settings. Stored.
#[derive(Clone, PartialEq, prost::Message)]
pub struct PolicyShare {
    /// The policy.
    #[prost(string, tag = "1")]
    pub name: String,
    /// Its precedence.
    #[prost(uint32, tag = "2")]
    pub precedence: u32,
    /// The settings that the queue has from it: neither the queue nor a policy with a higher precedence sets
    /// them.
    #[prost(message, required, tag = "3")]
    pub settings: QueueSettings,
}

/// The settings of a queue, and where they come from.
pub(super) struct ResolvedSettings {
    pub(super) settings: QueueSettings,
    pub(super) own_settings: Option<Box<QueueSettings>>,
    pub(super) policies: Vec<PolicyShare>,
}

/// A policy and its parsed pattern.
struct ParsedPolicy {
    pattern: Pattern,
    policy: PutPolicy,
    fields: SettingFields,
}

/// The policies of a namespace, the highest precedence first; equal ones by name.
pub(super) struct RankedPolicies {
    policies: Vec<ParsedPolicy>,
    /// Whether they are for queues. Nothing else has policies.
    for_queues: bool,
    /// Whether the gateways' own queues are exempt. The permission to put policies must not allow redirecting
    /// or dropping their messages.
    skips_gateways: bool,
}

/// Encoded settings by field number.
pub(super) type SettingFields = BTreeMap<u32, Vec<u8>>;

/// The settings that are set: those that are 0 or off are not encoded. The dead-letter target is one setting,
/// name and uid.
pub(super) fn fields_of(settings: &QueueSettings) -> SettingFields {
    let mut rest = Bytes::from(settings.encode_to_vec());
    let mut fields = SettingFields::new();
    while rest.has_remaining() {
        let field = rest.clone();
        let (number, kind) = decode_key(&mut rest).expect("what was just written can be read");
        skip_field(kind, number, &mut rest, DecodeContext::default()).expect("the same");
        let number = if number == DEAD_LETTER_UID { DEAD_LETTER } else { number };
        fields.entry(number).or_default().extend_from_slice(&field[..field.len() - rest.len()]);
    }
    fields
}

/// The reverse of [`fields_of`].
pub(super) fn settings_from(fields: &SettingFields) -> QueueSettings {
    let fields: Vec<u8> = fields.values().flatten().copied().collect();
    QueueSettings::decode(fields.as_slice()).expect("fields of settings are settings")
}

/// A queue's own settings if its row does not say them: whatever differs from the defaults.
fn infer_own_settings(settings: &QueueSettings) -> QueueSettings {
    // Defaults of other settings depend on these.
    let QueueSettings { single_active, auto_delete, .. } = *settings;
    let with_dependencies = QueueSettings { single_active, auto_delete, ..QueueSettings::default() };
    let mut own = fields_of(settings);
    let defaults = fields_of(&with_dependencies.resolved());
    own.retain(|number, value| defaults.get(number) != Some(value));
    QueueSettings { single_active, auto_delete, ..settings_from(&own) }
}

pub(super) fn own_settings_of(entry: &QueueEntry) -> QueueSettings {
    entry.own_settings.as_deref().cloned().unwrap_or_else(|| infer_own_settings(&entry.settings))
}

impl RankedPolicies {
    fn new(policies: impl Iterator<Item = PutPolicy>, level: u32) -> Self {
        let parsed = policies.filter_map(|policy| {
            let pattern = Pattern::parse(&policy.pattern).ok()?;
            Some(ParsedPolicy { pattern, fields: fields_of(&policy.settings), policy })
        });
        let mut policies: Vec<_> = parsed.collect();
        let rank = |one: &ParsedPolicy| (Reverse(one.policy.precedence), one.policy.name.clone());
        policies.sort_by_cached_key(rank);
        Self { policies, for_queues: true, skips_gateways: Feature::GatewayOptions.is_in(level) }
    }

    /// The settings of a queue with these own settings.
    pub(super) fn resolve(&self, name: &str, own: &QueueSettings) -> ResolvedSettings {
        let name = whole_name(name, own);
        let mut all_fields = fields_of(own);
        let mut policies = Vec::new();
        let is_exempt = name.starts_with(limits::OUTBOX_PREFIX)
            || (self.skips_gateways && name.starts_with(limits::GATEWAY_PREFIX));
        let is_about = |one: &&ParsedPolicy| one.pattern.matches(name) && !is_exempt;
        for ParsedPolicy { policy, fields, .. } in self.policies.iter().filter(is_about) {
            let mut share = fields.clone();
            share.retain(|number, _| !all_fields.contains_key(number));
            if policy.settings.dead_letter == name {
                share.remove(&DEAD_LETTER); // a queue is never its own target
            }
            if own.strict {
                share.remove(&FAIR_BY); // its messages are in one order
            }
            if !share.is_empty() {
                let name = policy.name.clone();
                let precedence = policy.precedence;
                policies.push(PolicyShare { name, precedence, settings: settings_from(&share) });
                all_fields.extend(share);
            }
        }
        let settings = settings_from(&all_fields).resolved();
        let explicit_own = Some(own).filter(|own| self.for_queues && infer_own_settings(&settings) != **own);
        ResolvedSettings { own_settings: explicit_own.cloned().map(Box::new), settings, policies }
    }

    /// Like [`Self::resolve`], for a queue whose settings are all replaced. A caller that changes one setting
    /// sends the others as they were. So the queue's own settings are those that were its own before and have
    /// not changed, and those that would have another value if they were not its own.
    pub(super) fn resolve_replaced(&self, entry: &QueueEntry, wanted: &QueueSettings) -> ResolvedSettings {
        if !self.for_queues {
            return self.resolve(&entry.name, wanted);
        }
        let before = own_settings_of(entry);
        let own_fields = fields_of(&before);
        let before = fields_of(&before.resolved());
        let wanted = fields_of(wanted);
        let mut own = wanted.clone();
        own.retain(|number, value| own_fields.contains_key(number) && before.get(number) == Some(value));
        loop {
            let resolved = self.resolve(&entry.name, &settings_from(&own));
            let resolved_fields = fields_of(&resolved.settings);
            let is_missing = |(number, value): &(&u32, &Vec<u8>)| {
                resolved_fields.get(number) != Some(value) && !own.contains_key(number)
            };
            let missing: SettingFields =
                wanted.iter().filter(is_missing).map(|(number, value)| (*number, value.clone())).collect();
            if missing.is_empty() {
                return resolved;
            }
            own.extend(missing);
        }
    }

    /// Like [`Self::resolve`], for a queue that exists.
    fn resolve_existing(&self, entry: &QueueEntry) -> ResolvedSettings {
        self.resolve(&entry.name, &own_settings_of(entry))
    }
}

/// Validates a policy in its stored form, without looking at any queue.
///
/// # Errors
/// The error says which rule was broken.
pub fn check_policy(policy: &PutPolicy) -> Result<(), String> {
    names::check("namespace", &policy.namespace)?;
    names::check("policy name", &policy.name)?;
    Pattern::parse(&policy.pattern).map_err(|why| format!("pattern {:?}: {why}", policy.pattern))?;
    if policy.settings == QueueSettings::default() {
        return Err("a policy that sets nothing: give it a setting".into());
    }
    if policy.settings.parts != 0 {
        return Err("parts is fixed when a queue is created: no policy sets it".into());
    }
    if policy.settings.clone().with_fixed_of(&QueueSettings::default()) != policy.settings {
        return Err(
            "strict, compact and latest_only are fixed when a queue is created: no policy sets them".into()
        );
    }
    if policy.settings.targets_by_name || policy.settings.forward_paused || policy.settings.refuses_forwarded
    {
        return Err("no policy sets targets_by_name, forward_paused or refuses_forwarded".into());
    }
    if !policy.settings.forward_to.is_empty() {
        return Err("no policy sets forward_to: set it on each queue".into());
    }
    if policy.settings.dead_letter.is_empty() != (policy.settings.dead_letter_uid == 0) {
        return Err("where dead letters go has a name without a uid, or the reverse".into());
    }
    // A policy's limits need not be consistent with each other, because the resulting settings of each queue
    // are checked.
    let without_bytes = QueueSettings { bytes_max: 0, ..policy.settings.clone() };
    let of_bytes =
        QueueSettings { bytes_max: policy.settings.bytes_max, body_bytes_max: 1, ..QueueSettings::default() };
    settings::check_kind(QueueKind::Queue, &without_bytes).and_then(|()| settings::check(&of_bytes))
}

impl Catalog {
    /// The policies of a namespace, by name.
    #[must_use]
    pub fn policies(&self, namespace: &str) -> Vec<&PutPolicy> {
        let mut policies: Vec<_> =
            self.policies.values().filter(|policy| policy.namespace == namespace).collect();
        policies.sort_by(|a, b| a.name.cmp(&b.name));
        policies
    }

    /// The policies that apply to queues of that kind.
    pub(super) fn policies_for(&self, kind: QueueKind, namespace: &str) -> RankedPolicies {
        if kind != QueueKind::Queue {
            return RankedPolicies { policies: Vec::new(), for_queues: false, skips_gateways: false };
        }
        RankedPolicies::new(self.policies(namespace).into_iter().cloned(), self.level())
    }

    fn policy_uid(&self, namespace: &str, name: &str) -> Option<QueueUid> {
        let mut policies = self.policies.iter();
        policies.find(|(_, known)| known.namespace == namespace && known.name == name).map(|(uid, _)| *uid)
    }

    /// Creates a policy or replaces the one of its name, and changes its queues. The uid of the dead-letter
    /// target is looked up now: all queues of the policy get the same, whenever they are created.
    pub(super) fn put_policy(&mut self, command: &PutPolicy) -> Result<Reply, Rejection> {
        let known = self.policy_uid(&command.namespace, &command.name);
        let before = known.and_then(|uid| self.policies.get(&uid)).map(|policy| &policy.settings);
        let settings = self.with_dead_letter_uid(&command.namespace, command.settings.clone(), before)?;
        let policy = PutPolicy { settings, ..command.clone() };
        check_policy(&policy).map_err(Rejection::Invalid)?;
        self.check_expiry_level(&policy.settings)?;
        if let Some(part) = self.lookup(&policy.namespace, &policy.pattern).and_then(QueueEntry::part) {
            let text =
                format!("{:?} is a part of {:?}: a policy must match that", policy.pattern, part.whole);
            return Err(Rejection::Invalid(text));
        }
        if self.cluster.is_none() {
            return Err(Rejection::Invalid("the cluster has no catalog yet: bootstrap it first".to_owned()));
        }
        if known.is_none() && self.policies.len() >= POLICIES_MAX {
            let text =
                format!("the cluster has {POLICIES_MAX} policies, as many as it may: delete one first");
            return Err(Rejection::Invalid(text));
        }
        // A retry changes nothing, however many queues the policy matches by now.
        let is_repeated = known.and_then(|uid| self.policies.get(&uid)) == Some(&policy);
        if is_repeated && Feature::ManyQueues.is_in(self.level()) {
            return Ok(Reply::Done);
        }
        let changed = self.changed_by(&policy.namespace, &policy.name, Some(&policy))?;
        self.check_quota(&policy.namespace, &changed)?;
        let uid = known.unwrap_or_else(|| self.assign_uid(&policy.name));
        self.set_policy(uid, Some(policy));
        changed.into_iter().for_each(|entry| self.put_queue(entry));
        Ok(Reply::Done)
    }

    /// Deletes a policy, and changes its queues.
    pub(super) fn delete_policy(&mut self, command: &DeletePolicy) -> Result<Reply, Rejection> {
        let Some(uid) = self.policy_uid(&command.namespace, &command.name) else {
            return Err(Rejection::Invalid(format!("no policy {:?}", command.name)));
        };
        let changed = self.changed_by(&command.namespace, &command.name, None)?;
        self.check_quota(&command.namespace, &changed)?;
        self.set_policy(uid, None);
        changed.into_iter().for_each(|entry| self.put_queue(entry));
        Ok(Reply::Done)
    }

    /// The rows that change with a policy. Fails if one of them would get settings that are not allowed.
    fn changed_by(
        &self,
        namespace: &str,
        name: &str,
        now: Option<&PutPolicy>,
    ) -> Result<Vec<QueueEntry>, Rejection> {
        let before = self.policy_uid(namespace, name).and_then(|uid| self.policies.get(&uid));
        let touched = RankedPolicies::new(before.into_iter().chain(now).cloned(), self.level());
        let others = self.policies(namespace).into_iter().filter(|policy| policy.name != name);
        let ranked = RankedPolicies::new(others.chain(now).cloned(), self.level());
        let names =
            self.namespaces.get(namespace).map(|names| names.of_kind(QueueKind::Queue, Bound::Unbounded));
        let fits = |&(queue, uid): &(&str, QueueUid)| {
            let queue = self.queue(uid).map_or(queue, |entry| whole_name(&entry.name, &entry.settings));
            touched.policies.iter().any(|one| one.pattern.matches(queue))
        };
        // A policy can always be deleted, however many queues have come since it was put.
        let count_max = if now.is_some() { POLICY_QUEUES_MAX } else { QUEUES_MAX };
        let matching: Vec<_> = names.into_iter().flatten().filter(fits).take(count_max + 1).collect();
        if matching.len() > count_max {
            return Err(Rejection::Invalid(format!(
                "policy {name:?} matches more than {count_max} queues, too many to change at once: use \
                 several policies with narrower patterns"
            )));
        }
        let mut changed = Vec::new();
        for (queue, uid) in matching {
            let Some(entry) = self.queue(uid).filter(|entry| takes_policies(entry)) else { continue };
            let ResolvedSettings { settings, own_settings: own, policies } = ranked.resolve_existing(entry);
            settings::check_kind(QueueKind::Queue, &settings).map_err(|why| {
                Rejection::Invalid(format!("queue {queue:?} would get settings that are not allowed: {why}"))
            })?;
            let version = entry.version + u64::from(settings != entry.settings);
            let after = QueueEntry { settings, own_settings: own, policies, version, ..entry.clone() };
            changed.extend((after != *entry).then_some(after));
        }
        Ok(changed)
    }

    /// The settings that would be in force after an update to `wanted`, with policies and defaults. `None`:
    /// its kind does not take them.
    #[must_use]
    pub fn settings_after_update(&self, entry: &QueueEntry, wanted: &QueueSettings) -> Option<QueueSettings> {
        super::settings::check_kind(entry.kind(), wanted).ok()?;
        Some(self.policies_for(entry.kind(), &entry.namespace).resolve_replaced(entry, wanted).settings)
    }

    /// Those policies of a backup whose names are free.
    ///
    /// # Errors
    /// If they cannot be added.
    pub(super) fn new_policies<'a>(&self, restored: &'a [PutPolicy]) -> Result<Vec<&'a PutPolicy>, String> {
        let mut names: BTreeSet<_> = self.policies.values().map(|one| (&one.namespace, &one.name)).collect();
        let new: Vec<_> = restored.iter().filter(|one| names.insert((&one.namespace, &one.name))).collect();
        if names.len() > POLICIES_MAX {
            return Err(format!("the cluster would have more than {POLICIES_MAX} policies"));
        }
        for policy in &new {
            check_policy(policy).map_err(|why| format!("policy {:?} of the backup: {why}", policy.name))?;
        }
        Ok(new)
    }

    /// A queue with the settings that the policies here, and those that are about to be added, give it.
    pub(super) fn with_policies(&self, entry: QueueEntry, added: &[&PutPolicy]) -> QueueEntry {
        if !takes_policies(&entry) {
            return entry;
        }
        let all = self.policies.values().chain(added.iter().copied());
        let all = all.filter(|policy| policy.namespace == entry.namespace).cloned();
        let ResolvedSettings { settings, own_settings: own, policies } =
            RankedPolicies::new(all, self.level()).resolve_existing(&entry);
        let version = entry.version + u64::from(settings != entry.settings);
        QueueEntry { settings, own_settings: own, policies, version, ..entry }
    }

    /// Checks that the settings of each queue follow from its own and the policies.
    pub(super) fn check_policies(&self) -> Result<(), String> {
        for namespace in self.namespaces.keys() {
            let ranked = self.policies_for(QueueKind::Queue, namespace);
            for entry in
                self.entries_after(QueueKind::Queue, namespace, "").filter(|entry| takes_policies(entry))
            {
                let ResolvedSettings { settings, own_settings: own, policies } =
                    ranked.resolve_existing(entry);
                if (&settings, &own, &policies) != (&entry.settings, &entry.own_settings, &entry.policies) {
                    return Err(format!("queue {:?} does not have what its policies say", entry.name));
                }
            }
        }
        Ok(())
    }
}

fn takes_policies(entry: &QueueEntry) -> bool {
    entry.kind() == QueueKind::Queue && entry.state() != QueueState::Deleting
}
