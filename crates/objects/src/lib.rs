//! A protocol-neutral model of the objects that clients create through gateways, for the console, the command
//! line and metrics.
//!
//! A gateway declares its [`Kind`]s, and serves requests about its [`Object`]s while it runs. [`Objects`]
//! sends those requests through any node, on behalf of its client (docs/adr/0066). This crate knows no
//! protocol.
//!
//! Enums are exhaustive, so that code which displays them must handle every variant.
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
pub use value::{Field, TREND_INTERVAL, Value};
