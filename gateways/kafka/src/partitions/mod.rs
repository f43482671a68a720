//! The logs of partitions: appending batches, and waiting for new ones.

mod append;
mod bounds;
mod lanes;
mod log_ends;
mod opener;
mod parts;
mod resumption;
mod retries;
mod rounds;
mod transactional;

pub(crate) use self::bounds::{TopicBounds, read_partitions};
pub(crate) use append::{CheckedBatch, Destination, Stored, append_all};
pub(crate) use lanes::AppendLanes;
pub(crate) use log_ends::LogEnds;
pub(crate) use opener::BatchOpener;
