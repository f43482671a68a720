//! Selectors: a consumer gets only the messages that match its filter (ADR 0064).
//!
//! Headers may be only on disk, which `apply` never reads. So the leader finds the matching messages, and
//! names them in a command. Only `assign` changes the queue. The other modules support the leader's search.

mod assign;
mod match_set;
mod selector;
mod view;

pub use match_set::MatchSet;
pub use selector::{IdKey, ScannedMessage, Selector};
pub use view::{HeaderWatch, SelectorView, StreamRoom};
