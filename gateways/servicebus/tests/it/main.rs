//! The gateway on a node in memory, called over AMQP and HTTP.
#![allow(clippy::unwrap_used)]

mod administration;
mod connections;
mod differences;
mod expiry;
mod forwarding;
mod management;
mod names;
mod objects;
mod others_settings;
mod receiving;
mod renewal;
mod rest;
mod rules;
mod scheduling;
mod sdk_forms;
mod sending;
mod sessions;
mod stored;
mod support;
mod tokens;
mod transactions;
mod upgrade;
