//! The gateway with a node in memory, as a client sees it frame by frame.
#![allow(clippy::unwrap_used)]

mod added_settings;
mod back_pressure;
mod browsers;
mod cancelled;
mod certificates;
mod codec;
mod connections;
mod consuming;
mod dead_letters;
mod differences;
mod length_limits;
mod management;
mod message_limits;
mod nacks;
mod objects;
mod outages;
mod publishing;
mod streams;
mod support;
mod transactions;
