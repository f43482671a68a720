//! The codec against the specification and real clients, and the connection against a scripted client.

#![allow(clippy::unwrap_used)]

mod broker;
mod client;

mod values;

mod messages;

mod handshake;

mod links;

mod receiving;
mod sending;

mod golden;
