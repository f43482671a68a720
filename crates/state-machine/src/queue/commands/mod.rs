//! The commands that clients and operators send to a queue, with a file for each command or feature.

pub mod attach;
pub mod cancel;
pub mod change_headers;
pub mod credit;
pub mod delete;
mod duplicates;
mod enqueue_due;
mod grace;
pub mod hold;
pub mod late_settle;
pub mod purge;
pub mod receive;
mod receive_ends;
pub mod receive_parked;
pub mod restarts;
mod retire;
pub mod schedules;
pub mod send;
pub mod settle;
