//! What clients and operators ask of a queue, a file for each command.

pub mod attach;
pub mod delete;
pub mod late_settle;
pub mod purge;
pub mod receive;
pub mod receive_parked;
pub mod schedules;
pub mod send;
pub mod settle;
