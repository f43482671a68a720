//! Decides which message goes to which consumer, and what happens to a message when its lease ends.

pub mod assign;
pub mod exclusive;
pub mod group_modes;
pub mod ordered_acks;
pub mod presence;
pub mod priority_burst;
pub mod receipts;
pub mod returns;
pub mod single_active;
pub mod suspects;
pub mod yields;
