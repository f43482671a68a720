//! The write-ahead log.

mod basics;
mod covered;
mod crash;
mod faults;
mod full;
mod golden;
mod lost_writes;
mod move_forward;
mod recycled;
mod rot;
mod scrub;
mod sparse;
mod threads;

mod driver;
mod layout;
mod model;
mod rig;
