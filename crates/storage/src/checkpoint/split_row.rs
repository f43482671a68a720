//! A row value in up to three parts (head, body, tail), so that a large message body reaches the checkpoint
//! store without being copied.

use std::ops::Range;

use bytes::Bytes;

/// The value of a row, or of one of its pieces. It is stored as the concatenation of its parts.
#[derive(Clone, Debug)]
pub struct SplitRow {
    body: Bytes,
    /// The bytes before and after the body. Most rows are small, and have neither.
    ends: Option<Box<[Bytes; 2]>>,
}

impl From<Bytes> for SplitRow {
    fn from(whole: Bytes) -> Self {
        Self { body: whole, ends: None }
    }
}

impl SplitRow {
    /// Creates the value `head + body + tail` without copying.
    #[must_use]
    pub fn new(head: Bytes, body: Bytes, tail: Bytes) -> Self {
        let has_ends = !head.is_empty() || !tail.is_empty();
        Self { body, ends: has_ends.then(|| Box::new([head, tail])) }
    }

    pub(super) fn body(&self) -> &[u8] {
        &self.body
    }

    pub(super) fn parts(&self) -> [&[u8]; 3] {
        match self.ends.as_deref() {
            Some([head, tail]) => [&head[..], self.body(), &tail[..]],
            None => [&[], self.body(), &[]],
        }
    }

    pub(super) fn len(&self) -> usize {
        self.parts().iter().map(|part| part.len()).sum()
    }

    /// A byte range of the value, still in parts and without copying.
    pub(super) fn slice(&self, range: Range<usize>) -> Self {
        let Some([head, tail]) = self.ends.as_deref() else { return self.body.slice(range).into() };
        let cut = |part: &Bytes, part_start: usize| {
            let within = |at: usize| at.saturating_sub(part_start).min(part.len());
            part.slice(within(range.start)..within(range.end))
        };
        Self::new(cut(head, 0), cut(&self.body, head.len()), cut(tail, head.len() + self.body.len()))
    }

    pub(super) fn join(self) -> Bytes {
        if self.ends.is_some() { self.parts().concat().into() } else { self.body }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::checkpoint::frame;
    use crate::checkpoint::split_value::SplitValue;

    #[test]
    fn every_piece_is_framed_like_that_of_the_joined_row() {
        let row = SplitRow::new("abc".into(), "defg".into(), "hi".into());
        for end in 0..=row.len() {
            for start in 0..=end {
                let piece = row.slice(start..end);
                let head = frame::head(b"key", 2, &piece.parts());
                let framed = SplitValue::new(head, piece).join();
                let (pieces, payload) = frame::decode(b"key", &framed).unwrap();
                assert_eq!(pieces, 2);
                assert_eq!(payload[..], b"abcdefghi"[start..end]);
            }
        }
    }
}
