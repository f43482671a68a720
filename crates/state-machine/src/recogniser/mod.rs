//! Recognises the objects that gateways have created, by their names, settings and annotations (ADR 0095).
//!
//! From feature level 11 on, a new object has a [`Declaration`](crate::command::Declaration) instead, and
//! nothing is concluded from its name or settings (ADR 0096).
//!
//! This is the only code of the state machine and the server that names a protocol. All other code reads the
//! result: the traits by which a queue behaves, the [`Origin`] of a catalog row, or the [`NameForm`] of a
//! name. Results are derived, so they are in no row and in no digest.
//!
//! The module is frozen. Released versions have stored these forms and act on them, so a change would make
//! replicas of two versions diverge. An older native object that happens to fit is recognised too. Only the
//! wording of [`advice`] may change.

pub mod advice;
mod name_form;
mod old_topic_records;
mod origin;
pub(crate) mod outdated;
mod rules;
mod stored;
mod traits;

pub(crate) use name_form::without_subscriptions_segment;
pub use name_form::{NameForm, NameMarks, is_plain, may_be_topic_string, stored_paths};
pub(crate) use old_topic_records::OldTopicRecord;
pub use origin::{Origin, is_of_older_gateway};
pub(crate) use origin::{feed_name, is_binding_by_name};
pub use rules::{is_alias_record, log_topic_of_rule, may_be_topic_acl};
pub use stored::{HASHED_SUBSCRIPTION_PREFIX, OWN_DEAD_LETTER_SUFFIX, TOPIC_TREE_NAME, WIDENED_FILTER_MARK};
pub use traits::{redrive_leaves_deferred, traits_of};
