//! The embedded consumer protocol: the subscriptions and assignments that classic consumers put into
//! `JoinGroup` and `SyncGroup`.
//!
//! Both begin with a version, and later versions only append fields.

use std::collections::BTreeSet;

use bytes::{Buf as _, BufMut as _, Bytes};

/// The newest version of an assignment. All have the same fields.
const ASSIGNMENT_VERSION_MAX: i16 = 3;
/// Maximum elements of one array. A decoded element takes far more memory than its bytes on the wire.
const ELEMENTS_MAX: i32 = 100_000;

/// Partition indexes by topic name.
pub(super) type NamedPartitions = Vec<(String, Vec<i32>)>;

#[derive(Default)]
pub(super) struct Subscription {
    pub(super) version: i16,
    pub(super) topics: BTreeSet<String>,
    /// The partitions that a cooperative member keeps reading while it rejoins.
    pub(super) owned: NamedPartitions,
    pub(super) rack: Option<String>,
}

#[derive(Default)]
pub(super) struct ClassicAssignment {
    pub(super) partitions: NamedPartitions,
    /// Whether the leader's assignor added user data, as the assignor of Kafka Streams does.
    pub(super) has_user_data: bool,
}

impl Subscription {
    /// Decodes a subscription. `None` if the bytes are not one.
    pub(super) fn read(mut rest: &[u8]) -> Option<Self> {
        let version = rest.try_get_i16().ok().filter(|version| *version >= 0)?;
        let mut subscription = Self { version, topics: array(&mut rest, string)?, ..Self::default() };
        // Some clients declare a version but omit its fields, so failures are ignored.
        subscription.read_later_fields(&mut rest);
        Some(subscription)
    }

    /// Encodes a subscription in version 0, without user data.
    pub(super) fn write(topics: &[String]) -> Bytes {
        write(0, topics.iter().map(|name| (name, None)))
    }

    /// The topics that the member subscribes to, or owns partitions of.
    pub(super) fn into_names(self) -> impl Iterator<Item = String> {
        self.topics.into_iter().chain(self.owned.into_iter().map(|(name, _)| name))
    }

    fn read_later_fields(&mut self, rest: &mut &[u8]) -> Option<()> {
        let user_bytes = rest.try_get_i32().ok()?.max(0);
        rest.split_off(..user_bytes as usize)?;
        if self.version >= 1 {
            self.owned = partitions(rest)?;
        }
        if self.version >= 3 {
            let _generation = rest.try_get_i32().ok()?;
            self.rack = string(rest).filter(|rack| !rack.is_empty());
        }
        Some(())
    }
}

impl ClassicAssignment {
    /// Decodes an assignment. `None` if the bytes are not one.
    pub(super) fn read(mut rest: &[u8]) -> Option<Self> {
        if rest.is_empty() {
            return Some(Self::default());
        }
        rest.try_get_i16().ok()?;
        let partitions = partitions(&mut rest)?;
        Some(Self { partitions, has_user_data: rest.try_get_i32().is_ok_and(|bytes| bytes > 0) })
    }

    /// Encodes an assignment for a member whose subscription has this version.
    pub(super) fn write(version: i16, partitions: &NamedPartitions) -> Bytes {
        write(
            version.min(ASSIGNMENT_VERSION_MAX),
            partitions.iter().map(|(name, indexes)| (name, Some(indexes))),
        )
    }
}

fn partitions(rest: &mut &[u8]) -> Option<NamedPartitions> {
    array(rest, |rest| Some((string(rest)?, array(rest, |rest| rest.try_get_i32().ok())?)))
}

fn array<T, C: FromIterator<T>>(rest: &mut &[u8], element: fn(&mut &[u8]) -> Option<T>) -> Option<C> {
    let count = rest.try_get_i32().ok().filter(|count| *count <= ELEMENTS_MAX)?;
    (0..count).map(|_| element(rest)).collect()
}

fn string(rest: &mut &[u8]) -> Option<String> {
    let length = usize::try_from(rest.try_get_i16().ok()?).ok()?;
    Some(str::from_utf8(rest.split_off(..length)?).ok()?.to_owned())
}

fn write<'a>(
    version: i16,
    topics: impl ExactSizeIterator<Item = (&'a String, Option<&'a Vec<i32>>)>,
) -> Bytes {
    let mut bytes = Vec::new();
    bytes.put_i16(version);
    bytes.put_i32(topics.len() as i32);
    for (name, partitions) in topics {
        bytes.put_i16(name.len() as i16);
        bytes.put_slice(name.as_bytes());
        if let Some(partitions) = partitions {
            bytes.put_i32(partitions.len() as i32);
            partitions.iter().for_each(|index| bytes.put_i32(*index));
        }
    }
    bytes.put_i32(0);
    bytes.into()
}
