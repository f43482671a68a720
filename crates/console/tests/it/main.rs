//! The console through HTTP requests, against a real node in memory. What needs a browser, several nodes or
//! access rules is in `tests/browser`.
#![allow(clippy::unwrap_used)]

mod books;
mod budgets;
mod changes;
mod dead_letters;
mod ferry;
mod guards;
mod hostile;
#[path = "../../../oidc/tests/issuer/mod.rs"]
mod issuer;
mod jobs;
mod messages;
mod objects;
mod queues;
mod sign_in;
mod sign_on;
mod visitor;
