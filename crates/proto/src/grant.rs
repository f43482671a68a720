//! How many bytes of a [`Grant`](crate::v1::Grant) a delivery uses. Nodes and clients must compute the same
//! value.

use crate::v1;

/// What a delivery uses in addition to its message and its group state, bytes.
pub const DELIVERY_OVERHEAD_BYTES: usize = 256;

/// What these deliveries use together, bytes.
#[must_use]
pub fn bytes_of(deliveries: &[v1::Delivery]) -> usize {
    let content =
        |one: &v1::Delivery| one.message.as_ref().map_or(0, |bytes| bytes.len()) + one.group_state.len();
    deliveries.iter().map(|one| content(one) + DELIVERY_OVERHEAD_BYTES).sum()
}
