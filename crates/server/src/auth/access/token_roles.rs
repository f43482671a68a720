//! Applies the roles in a caller's token. They are part of the call's [`subject`], and are not stored in any
//! entry.

use std::borrow::Cow;
use std::sync::Arc;

use phalanx_proto::subject;
use phalanx_state_machine::command::Quota;
use phalanx_state_machine::limits::COMMON_ROLE;

use super::table::{AccessTable, EntryRules, combine_quotas};

impl AccessTable {
    /// All entries whose rules apply to a subject. A role that exists also brings in the common role, as the
    /// caller's own entry does. Other users of the issuer have no entries at all.
    pub(super) fn entries_of(&self, subject: &str) -> Cow<'_, [Arc<EntryRules>]> {
        let own = self.rules.get(subject::name(subject)).map(Vec::as_slice).unwrap_or_default();
        let mut entries = Cow::Borrowed(own);
        for entry in subject::roles(subject).filter_map(|role| self.rules.get(role)).flatten() {
            if !entries.iter().any(|known| Arc::ptr_eq(known, entry)) {
                entries.to_mut().push(Arc::clone(entry));
            }
        }
        entries
    }

    /// The quota of a subject, as if the roles of its token were granted to it. `None`: unlimited.
    pub fn quota(&self, subject: &str) -> Option<Quota> {
        let name = subject::name(subject);
        if !subject::roles(subject).any(|role| self.rules.contains_key(role)) {
            return self.quotas.get(name).copied();
        }
        let entries = subject::roles(subject).chain([name, COMMON_ROLE]);
        combine_quotas(self.own_quotas.get(name), entries.filter_map(|entry| self.quotas.get(entry)))
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use phalanx_state_machine::command::{Access, AccessRule};

    use super::*;
    use crate::auth::authorize::{Action, Target};

    fn entry(name: &str, deny: bool, queue: &str, calls: u64) -> Access {
        let rule =
            AccessRule { deny, actions: AccessRule::SEND, queue: queue.into(), ..AccessRule::default() };
        let quota = Some(Quota { calls, ..Quota::default() });
        Access { name: name.into(), rules: vec![rule], quota, ..Access::default() }
    }

    #[test]
    fn the_roles_of_a_token_allow_deny_and_limit_like_granted_ones() {
        let all = [
            entry(COMMON_ROLE, false, "open", 0),
            entry("role:dev", false, "orders", 5),
            entry("role:guest", true, "orders", 3),
            entry("token:ann", false, "orders", 9),
        ];
        let table = AccessTable::new(all.iter(), &BTreeSet::new());
        for (caller, expected, calls) in [
            ("token:bob", [false, false], None),
            ("token:bob role:unknown", [false, false], None),
            ("token:bob role:dev", [true, true], Some(5)),
            ("token:bob role:dev role:guest", [false, true], Some(3)),
            ("token:ann role:unknown", [true, true], Some(9)),
            ("token:ann role:guest", [false, true], Some(9)),
            ("cert:bob role:dev", [false, false], None),
        ] {
            let sends = |name| table.allows(caller, Action::Send, &Target::Queue { namespace: "n", name });
            assert_eq!(["orders", "open"].map(sends), expected, "{caller}");
            assert_eq!(table.quota(caller).map(|quota| quota.calls), calls, "{caller}");
        }
    }
}
