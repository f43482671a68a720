//! Compact containers keyed by increasing numbers, such as sequences and tokens: maps, sets and deadlines.

pub mod columns;
pub mod due;
pub mod lazy;
pub mod run;
pub mod seq_map;
pub mod sequence_set;
