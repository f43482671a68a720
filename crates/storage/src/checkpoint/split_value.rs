//! A framed value on its way to the engine, with the frame header and the payload still in separate buffers.
//!
//! Concatenating them would copy every message body. The value log writes the parts from where they are.

use bytes::Bytes;

use super::frame::HEAD_BYTES;
use super::logged_body::ValueOrigin;
use super::split_row::SplitRow;

/// Changes of stored pairs; `None` deletes.
pub(super) type SplitBatch = Vec<(Vec<u8>, Option<SplitValue>)>;

/// A value for [`Engine::write_split`](super::Engine::write_split), held in several buffers.
#[derive(Clone, Debug)]
pub struct SplitValue {
    head: Option<[u8; HEAD_BYTES]>,
    rest: SplitRow,
    /// Where the WAL already has the body, if that is known.
    pub(super) origin: Option<Box<ValueOrigin>>,
}

impl From<Bytes> for SplitValue {
    fn from(whole: Bytes) -> Self {
        Self { head: None, rest: whole.into(), origin: None }
    }
}

impl SplitValue {
    pub(super) fn new(head: [u8; HEAD_BYTES], payload: SplitRow) -> Self {
        Self { head: Some(head), rest: payload, origin: None }
    }

    pub(super) fn parts(&self) -> [&[u8]; 4] {
        let [before, body, after] = self.rest.parts();
        [self.head.as_slice().as_flattened(), before, body, after]
    }

    pub(super) fn len(&self) -> usize {
        self.parts().iter().map(|part| part.len()).sum()
    }

    /// The number of bytes of the row's body that this piece contains.
    pub(super) fn body_bytes(&self) -> usize {
        self.rest.body().len()
    }

    /// The first `BYTES` bytes, padded with zeros.
    pub(super) fn start<const BYTES: usize>(&self) -> [u8; BYTES] {
        let mut bytes = self.parts().into_iter().flatten().copied();
        std::array::from_fn(|_| bytes.next().unwrap_or(0))
    }

    /// The bytes before and after the body.
    pub(super) fn around_body(&self) -> (Vec<u8>, &[u8]) {
        let [head, before, _, after] = self.parts();
        ([head, before].concat(), after)
    }

    pub(super) fn join(self) -> Bytes {
        if self.head.is_some() { self.parts().concat().into() } else { self.rest.join() }
    }
}

/// Converts each value of a batch, and keeps its deletions.
pub(super) fn map_values<Old, New, Pairs: FromIterator<(Vec<u8>, Option<New>)>>(
    pairs: impl IntoIterator<Item = (Vec<u8>, Option<Old>)>,
    convert: impl Fn(Old) -> New,
) -> Pairs {
    pairs.into_iter().map(|(key, value)| (key, value.map(&convert))).collect()
}
