//! The gateway and the import against a node in memory. `clients/test_rest.py` has access rules and three
//! nodes.
#![allow(clippy::unwrap_used)]

mod import;
mod login;
mod messages;
mod objects;
mod shared_topics;
mod stored;
mod support;
mod waiting;
