//! A byte sequence in several buffers, which is written to the socket without copying.

use std::collections::VecDeque;

use bytes::{Buf as _, Bytes};

/// A sequence of bytes in several buffers, none of which is empty.
#[derive(Clone, Debug, Default)]
pub struct ByteParts(VecDeque<Bytes>);

impl ByteParts {
    /// The bytes of `own`, with each part of `shared` inserted at its position. Positions must not decrease.
    pub(crate) fn spliced(own: Vec<u8>, shared: Vec<(usize, Bytes)>) -> Self {
        let own = Bytes::from(own);
        let mut parts = VecDeque::with_capacity(2 * shared.len() + 1);
        let mut start = 0;
        for (position, part) in shared {
            parts.extend([own.slice(start..position), part]);
            start = position;
        }
        parts.push_back(own.slice(start..));
        parts.retain(|part| !part.is_empty());
        Self(parts)
    }

    /// The number of bytes.
    #[must_use]
    pub fn len(&self) -> usize {
        self.parts().map(Bytes::len).sum()
    }

    /// Whether there are no bytes.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Copies all parts into one new buffer.
    #[must_use]
    pub fn to_bytes(&self) -> Bytes {
        let mut joined = Vec::with_capacity(self.len());
        for part in self.parts() {
            joined.extend_from_slice(part);
        }
        joined.into()
    }

    pub(crate) fn parts(&self) -> impl Iterator<Item = &Bytes> {
        self.0.iter()
    }

    pub(crate) fn append(&mut self, more: Self) {
        self.0.extend(more.0);
    }

    /// Drops the first `bytes`.
    pub(crate) fn advance(&mut self, mut bytes: usize) {
        while let Some(first) = self.0.front_mut() {
            if bytes < first.len() {
                first.advance(bytes);
                break;
            }
            bytes -= first.len();
            self.0.pop_front();
        }
    }
}

impl From<Bytes> for ByteParts {
    fn from(whole: Bytes) -> Self {
        if whole.is_empty() { Self::default() } else { Self(VecDeque::from([whole])) }
    }
}

impl From<Vec<u8>> for ByteParts {
    fn from(whole: Vec<u8>) -> Self {
        Bytes::from(whole).into()
    }
}

impl PartialEq for ByteParts {
    fn eq(&self, other: &Self) -> bool {
        self.parts().flatten().eq(other.parts().flatten())
    }
}

impl Eq for ByteParts {}
