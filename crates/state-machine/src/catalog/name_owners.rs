//! Gives a name one owner, also where clients of different protocols spell it differently (ADR 0097).
//!
//! Clients look for the exact name first. So a new queue `Orders` would take new links away from the entity
//! `orders`, or from an alias `Orders`, while the running ones stayed. Only creations are checked: rows that
//! are older than this rule may share a name.
//!
//! The refusal is `Invalid`, because callers take `AlreadyExists` to mean that their object is there.

use phalanx_levels::Trait;

use super::spellings::{is_in_lower_case, is_spelling_of, names_meant_by, source_of};
use super::{Catalog, QueueEntry, invalid};
use crate::command::{PutRecord, QueueKind};
use crate::recogniser::{OWN_DEAD_LETTER_SUFFIX, is_alias_record};
use crate::reply::Rejection;

impl QueueEntry {
    /// Whether clients reach it under each spelling of its name. An older or adopted entity has only a mark.
    fn ignores_case(&self) -> bool {
        self.traits().has(Trait::IgnoresCase) || self.has_entity_mark()
    }
}

impl Catalog {
    /// An empty catalog that lets rows share a name. It is for a copy of rows, which may be older than the
    /// rule, and is never replicated.
    #[must_use]
    pub fn for_copies() -> Self {
        Self { admits_shared_names: true, ..Self::new() }
    }

    /// Checks that a new row, and its parts, neither take a name from another object nor share one with it.
    ///
    /// # Errors
    /// The error names the other object.
    pub fn check_name_is_free(&self, new: &QueueEntry) -> Result<(), Rejection> {
        if self.admits_shared_names {
            return Ok(());
        }
        let QueueEntry { namespace, name, .. } = new;
        if self.is_alias(namespace, name) {
            return Err(invalid(format!(
                "{name:?} is the name of an alias: use its target, or delete it first"
            )));
        }
        self.check_rows_in_other_spellings(new, &|_| true)?;
        for (part, _) in new.parts() {
            self.check_is_no_spelling(namespace, &part.to_string(), &|_| true)?;
        }
        if !new.ignores_case() || source_of(name) != name {
            return Ok(());
        }
        if !is_in_lower_case(new) && new.traits().has(Trait::IgnoresCase) {
            return Err(invalid(format!("{name:?} is declared to ignore case, so write it in lower case")));
        }
        let alias = self.alias_in_any_case(namespace, name).filter(|_| is_in_lower_case(new));
        alias.map_or(Ok(()), |alias| Err(would_share(name, "alias", &alias)))
    }

    /// Checks that a record is no new alias that would take a name from a row.
    ///
    /// # Errors
    /// The error names the row.
    pub fn check_record_name_is_free(&self, put: &PutRecord) -> Result<(), Rejection> {
        if !is_alias_record(&put.kind) || self.is_alias(&put.namespace, &put.key) {
            return Ok(());
        }
        self.check_is_no_spelling(&put.namespace, &put.key, &|_| true)
    }

    /// Compares a new row with the rows that `counts` selects.
    pub(super) fn check_rows_in_other_spellings(
        &self,
        new: &QueueEntry,
        counts: &dyn Fn(&QueueEntry) -> bool,
    ) -> Result<(), Rejection> {
        let QueueEntry { namespace, name, .. } = new;
        self.check_is_no_spelling(namespace, name, counts)?;
        if !new.ignores_case() || source_of(name) != name {
            return Ok(());
        }
        let uids = self.namespaces.get(namespace).into_iter().flat_map(|names| names.spellings.like(name));
        let mut rows = uids.filter_map(|uid| self.queue(uid));
        let other = rows.find(|row| !row.is_deleted() && counts(row) && is_spelling_of(&row.name, new));
        other.map_or(Ok(()), |other| Err(would_share(name, other.kind().noun(), &other.name)))
    }

    fn check_is_no_spelling(
        &self,
        namespace: &str,
        name: &str,
        counts: &dyn Fn(&QueueEntry) -> bool,
    ) -> Result<(), Rejection> {
        // An older row that shares its name may still get its dead-letter queue.
        let source = name.strip_suffix(OWN_DEAD_LETTER_SUFFIX).and_then(|own| self.lookup(namespace, own));
        if source.is_some() {
            return Ok(());
        }
        let mut rows = names_meant_by(name).into_iter().filter_map(|meant| self.lookup(namespace, &meant));
        let owner = rows.find(|row| {
            !row.is_deleted() && counts(row) && is_spelling_of(name, row) && self.is_used_in_any_case(row)
        });
        let Some(owner) = owner else { return Ok(()) };
        Err(invalid(format!(
            "the name is taken in another spelling: {name:?} belongs to the {} {:?}, which ignores case",
            owner.kind().noun(),
            owner.name
        )))
    }

    /// Clients that ignore case also use the queues and topics of others. Their receivers leave a dead-letter
    /// queue or a subscription there, and would be stranded like those of an entity.
    fn is_used_in_any_case(&self, row: &QueueEntry) -> bool {
        let dead_letter_queue = self.lookup(&row.namespace, &format!("{}{OWN_DEAD_LETTER_SUFFIX}", row.name));
        let subscriptions = self.subscriptions(row).filter(|one| one.kind() == QueueKind::Subscription);
        let mut rows = std::iter::once(row).chain(dead_letter_queue).chain(subscriptions);
        rows.any(|one| one.ignores_case() && !one.is_deleted())
    }
}

fn would_share(name: &str, noun: &str, other: &str) -> Rejection {
    invalid(format!(
        "the name is taken in another spelling: {name:?} would ignore case, and the {noun} {other:?} exists"
    ))
}
