//! Gives a name one owner, also where clients of different protocols spell it differently (ADR 0097).
//!
//! Clients look for the exact name first. So a new queue `Orders` would take new links away from the entity
//! `orders`, or from an alias `Orders`, while the running ones stayed. Only creations are checked: rows that
//! are older than this rule may share a name.
//!
//! In the opposite order no link changes its object, and the two only share a path. That is refused only for
//! an entity that is declared to ignore case, so that an older pair can be copied.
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

    /// Whether a new row needs all spellings of its name. A dead-letter queue has those of its source.
    fn claims_all_spellings(&self) -> bool {
        self.traits().has(Trait::IgnoresCase) && source_of(&self.name) == self.name
    }
}

impl Catalog {
    /// An empty catalog that lets rows share a name. It is for a copy of rows, which may be older than the
    /// rule, and is never replicated.
    #[must_use]
    pub fn for_copies() -> Self {
        Self { admits_shared_names: true, ..Self::new() }
    }

    /// The rows, by kind and name, that `name` is another spelling of if they ignore case.
    #[must_use]
    pub fn rows_spelled_as(name: &str) -> Vec<(QueueKind, String)> {
        let kinds = [QueueKind::Queue, QueueKind::Topic, QueueKind::Subscription];
        let others = names_meant_by(name).into_iter().filter(|meant| meant != name);
        let rows = others.flat_map(|meant| {
            kinds.map(|kind| QueueEntry { kind: kind.into(), name: meant.clone(), ..QueueEntry::default() })
        });
        rows.filter(|row| is_spelling_of(name, row)).map(|row| (row.kind(), row.name)).collect()
    }

    /// Checks that a new row, and its parts, neither take a name from another object nor share one with it.
    ///
    /// # Errors
    /// The error names the other object.
    pub fn check_name_is_free(&self, new: &QueueEntry) -> Result<(), Rejection> {
        let QueueEntry { namespace, name, .. } = new;
        if new.claims_all_spellings() && !is_in_lower_case(new) {
            return Err(invalid(format!("{name:?} is declared to ignore case, so write it in lower case")));
        }
        if self.admits_shared_names {
            return Ok(());
        }
        if self.is_alias(namespace, name) {
            return Err(invalid(format!(
                "{name:?} is the name of an alias: use its target, or delete it first"
            )));
        }
        self.check_rows_in_other_spellings(new, &|_| true)?;
        for (part, _) in new.parts() {
            self.check_is_no_spelling(namespace, &part.to_string(), &|_| true)?;
        }
        if !new.claims_all_spellings() {
            return Ok(());
        }
        let alias = self.alias_in_any_case(namespace, name);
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
        if !new.claims_all_spellings() {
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
        let owner = rows
            .find(|row| !row.is_deleted() && counts(row) && is_spelling_of(name, row) && row.ignores_case());
        let Some(owner) = owner else { return Ok(()) };
        Err(invalid(format!(
            "the name is taken in another spelling: {name:?} belongs to the {} {:?}, which ignores case",
            owner.kind().noun(),
            owner.name
        )))
    }
}

fn would_share(name: &str, noun: &str, other: &str) -> Rejection {
    invalid(format!(
        "the name is taken in another spelling: {name:?} would ignore case, and the {noun} {other:?} exists"
    ))
}
