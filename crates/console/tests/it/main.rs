//! The console through HTTP requests, against a real node in memory. What needs a browser, several nodes or
//! access rules is in `tests/browser`.
#![allow(clippy::unwrap_used)]

mod budgets;
mod changes;
mod guards;
mod hostile;
mod jobs;
mod messages;
mod sign_in;
mod visitor;
