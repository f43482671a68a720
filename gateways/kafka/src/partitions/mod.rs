//! The logs of partitions: appending batches, and waiting for new ones.

mod append;
mod bounds;
mod lanes;
mod opener;
mod parts;
mod resumption;
mod retries;
mod rounds;
mod transactional;

pub(crate) use self::bounds::{TopicBounds, read_partitions};
pub(crate) use append::{CheckedBatch, Destination, Stored, append_all};
pub(crate) use lanes::AppendLanes;
pub(crate) use opener::BatchOpener;

/// Set in the producer ids under which the gateway itself appends, such as for the parts of a batch. Clients'
/// producer ids are not negative, so they never have this bit.
pub(crate) const CARRIER_BIT: u64 = 1 << 63;
/// Record sequence numbers wrap at this value.
pub(crate) const SEQUENCE_MODULUS: u32 = 1 << 31;
