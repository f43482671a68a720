//! Tests of the whole system with real `phalanx` processes, real disks and real kills.

/// Tests that measure take this lock exclusively, and tests with much load share it, so that they do not
/// disturb each other.
static MACHINE_LOCK: tokio::sync::RwLock<()> = tokio::sync::RwLock::const_new(());

mod access;
mod annotations;
mod attacks;
mod backup;
mod books;
mod canaries;
mod commands;
mod conformance;
mod damage;
mod demo;
mod dev;
mod export;
mod forgiving;
mod full_disk;
mod gateway_data;
mod golden;
mod guards;
mod health;
mod holds;
#[path = "../../../oidc/tests/issuer/mod.rs"]
mod issuer;
mod kill;
mod ledger;
mod load;
mod login;
mod membership;
mod message_files;
mod offsets;
mod portable;
mod private_files;
mod proxy;
mod rabbitmq;
mod recover;
mod recovery;
mod revoke;
mod search;
mod server_check;
mod stats;
mod streams;
mod traces;
mod unattended;
