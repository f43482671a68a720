//! What the clients of gateways made, in one model for the console, the command line and metrics.
//!
//! A gateway declares its [`Kind`]s and answers questions about its [`Object`]s while it runs. [`Objects`]
//! asks them through any node, in the name of its client (docs/adr/0066). This crate knows no protocol.
//!
//! Enums are exhaustive, so that whoever shows them must handle each variant.
#![deny(missing_docs)]

mod action;
mod client;
mod definition;
mod detail;
mod error;
mod footprint;
mod kind;
mod merge;
mod object;
mod prerequisite;
mod query;
mod value;
pub mod wire;

pub use action::{Action, Input, Inputs, Outcome};
pub use client::{Objects, Served};
pub use definition::{Change, Definition, Export, Spec};
pub use detail::{Detail, Edge, TABLE_ROWS_MAX, Table};
pub use error::ObjectError;
pub use footprint::{Footprint, PlannedRow};
pub use kind::{Kind, Owner, Role, Section};
pub use object::{Object, ObjectId, Problem, Severity, Stored};
pub use prerequisite::Prerequisite;
pub use query::{PAGE_OBJECTS_DEFAULT, PAGE_OBJECTS_MAX, Page, Query};
pub use value::{Field, Value};
