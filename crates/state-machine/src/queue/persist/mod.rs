//! Stores a queue as rows, and loads it from them.

pub mod checkpoint;
pub mod digest;
pub mod load;
mod pages;
pub mod rows;
mod shrink;
