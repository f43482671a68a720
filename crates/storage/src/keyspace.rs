//! The keys of the checkpoint store.
//!
//! ```text
//! 'M' replica:u64be                                              the manifest of a replica
//! 'D' replica:u64be                                              a destroyed replica that still has rows
//! 'R' replica:u64be generation:u32be escaped(key) piece:u16be    a row, or a piece of a long one
//! 'S' replica:u64be generation:u32be length:u8 start end         the summary of the rows start..end
//! 'V'                                                            the next file of the value log
//! ```
//! `escaped` keeps the order of keys and marks their end: a zero byte becomes `00 FF`, and `00 01` follows
//! the key. So rows sort by replica, generation, key and piece, whatever bytes a key contains.

const DESTROYED: u8 = b'D';
const MANIFEST: u8 = b'M';
const ROW: u8 = b'R';
const SUMMARY: u8 = b'S';
const ESCAPE: u8 = 0x00;
const ESCAPED_ZERO: u8 = 0xFF;
const END: u8 = 0x01;
/// Bytes before the escaped key.
const PREFIX_BYTES: usize = 1 + 8 + 4;

/// Start and end of all keys. Keys below the start belong to the engine.
pub(crate) const ALL_KEYS: (&[u8], &[u8]) = (&[1], &[0xFF]);
/// Start and end of all manifests.
pub(crate) const MANIFESTS: (&[u8], &[u8]) = (&[MANIFEST], &[MANIFEST + 1]);
/// Start and end of the tombstones of destroyed replicas.
pub(crate) const DESTROYED_MARKS: (&[u8], &[u8]) = (&[DESTROYED], &[DESTROYED + 1]);
/// Start and end of all summaries.
pub(crate) const SUMMARIES: (&[u8], &[u8]) = (&[SUMMARY], &[SUMMARY + 1]);
/// The key of the next file number of the value log, which is above those of all its files. It is first
/// written together with the first summary.
pub(crate) const NEXT_VALUE_FILE: &[u8] = b"V";

/// The key of a summary.
pub(crate) struct SummaryKey<'a> {
    pub(crate) replica: u64,
    pub(crate) generation: u32,
    /// The first row key that the summary covers, of at most 255 bytes.
    pub(crate) start: &'a [u8],
    /// The exclusive end of the row keys that the summary covers.
    pub(crate) end: &'a [u8],
}

impl<'a> SummaryKey<'a> {
    /// Start and end of all summaries of a replica.
    pub(crate) fn all_of(replica: u64) -> (Vec<u8>, Vec<u8>) {
        let end = replica.checked_add(1).map_or(SUMMARIES.1.to_vec(), |next| replica_key(SUMMARY, next));
        (replica_key(SUMMARY, replica), end)
    }

    pub(crate) fn encode(&self) -> Vec<u8> {
        let prefix = replica_key(SUMMARY, self.replica);
        [&prefix[..], &self.generation.to_be_bytes(), &[self.start.len() as u8], self.start, self.end]
            .concat()
    }

    /// Parses a stored key. Returns `None` if it is not the key of a summary.
    pub(crate) fn parse(stored: &'a [u8]) -> Option<Self> {
        let (replica, rest) = stored.strip_prefix(&[SUMMARY])?.split_first_chunk()?;
        let (generation, rest) = rest.split_first_chunk()?;
        let (length, rest) = rest.split_first()?;
        let (start, end) = rest.split_at_checked(usize::from(*length))?;
        let replica = u64::from_be_bytes(*replica);
        (start < end).then_some(Self { replica, generation: u32::from_be_bytes(*generation), start, end })
    }

    /// Start and end of the stored keys that the summary covers.
    pub(crate) fn covered(&self) -> (Vec<u8>, Vec<u8>) {
        let stored = |key| row_start(self.replica, self.generation, key);
        (stored(self.start), stored(self.end))
    }
}

fn replica_key(kind: u8, replica: u64) -> Vec<u8> {
    let mut key = vec![kind];
    key.extend_from_slice(&replica.to_be_bytes());
    key
}

/// Key of a replica's manifest.
pub(crate) fn manifest(replica: u64) -> Vec<u8> {
    replica_key(MANIFEST, replica)
}

/// Key of the tombstone of a destroyed replica.
pub(crate) fn destroyed_mark(replica: u64) -> Vec<u8> {
    replica_key(DESTROYED, replica)
}

/// Parses the replica id from the key of a manifest or a tombstone.
pub(crate) fn parse_replica(stored: &[u8]) -> Option<u64> {
    let (kind, replica) = stored.split_first()?;
    let known = *kind == MANIFEST || *kind == DESTROYED;
    known.then(|| replica.try_into().ok().map(u64::from_be_bytes)).flatten()
}

/// Start of the rows of a replica's generation; the start of the next generation is its end.
pub(crate) fn generation_start(replica: u64, generation: u32) -> Vec<u8> {
    let mut key = vec![ROW];
    key.extend_from_slice(&replica.to_be_bytes());
    key.extend_from_slice(&generation.to_be_bytes());
    key
}

/// End, exclusive, of the rows of a replica's generation.
pub(crate) fn generation_end(replica: u64, generation: u32) -> Vec<u8> {
    match generation.checked_add(1) {
        Some(next) => generation_start(replica, next),
        None => replica_end(replica),
    }
}

/// End, exclusive, of all rows of a replica.
pub(crate) fn replica_end(replica: u64) -> Vec<u8> {
    match replica.checked_add(1) {
        Some(next) => generation_start(next, 0),
        None => vec![ROW + 1],
    }
}

/// Start of the pieces of the row `key`; the rows with higher keys follow them.
pub(crate) fn row_start(replica: u64, generation: u32, key: &[u8]) -> Vec<u8> {
    let mut full = generation_start(replica, generation);
    for byte in key {
        full.push(*byte);
        if *byte == ESCAPE {
            full.push(ESCAPED_ZERO);
        }
    }
    full.extend_from_slice(&[ESCAPE, END]);
    full
}

/// Key of one piece of a row.
pub(crate) fn row(replica: u64, generation: u32, key: &[u8], piece: u16) -> Vec<u8> {
    let mut full = row_start(replica, generation, key);
    full.extend_from_slice(&piece.to_be_bytes());
    full
}

/// End, exclusive, of the pieces of the row `key`.
pub(crate) fn row_end(replica: u64, generation: u32, key: &[u8]) -> Vec<u8> {
    let mut full = row_start(replica, generation, key);
    // Piece numbers take two bytes, so three bytes of 0xFF sort after all of them.
    full.extend_from_slice(&[0xFF; 3]);
    full
}

/// The key of the row that a stored key belongs to, whatever its replica is.
pub(crate) fn row_key(stored: &[u8]) -> Option<Vec<u8>> {
    let replica = u64::from_be_bytes(*stored.get(1..)?.first_chunk()?);
    parse_row(replica, stored).map(|(_, key, _)| key)
}

/// Generation, key and piece number of a row's stored key; `None` if it is no row of `replica`.
pub(crate) fn parse_row(replica: u64, stored: &[u8]) -> Option<(u32, Vec<u8>, u16)> {
    let (prefix, rest) = stored.split_at_checked(PREFIX_BYTES)?;
    if prefix[0] != ROW || prefix[1..9] != replica.to_be_bytes() {
        return None;
    }
    let generation = u32::from_be_bytes(prefix[9..].try_into().ok()?);
    let (escaped, chunk) = rest.split_at_checked(rest.len().checked_sub(2)?)?;
    let piece = u16::from_be_bytes(chunk.try_into().ok()?);
    let mut key = Vec::with_capacity(escaped.len());
    let mut bytes = escaped.iter();
    loop {
        match *bytes.next()? {
            ESCAPE => match *bytes.next()? {
                ESCAPED_ZERO => key.push(ESCAPE),
                END => break,
                _ => return None,
            },
            byte => key.push(byte),
        }
    }
    bytes.next().is_none().then_some((generation, key, piece))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_come_back_and_keep_their_order() {
        let keys: [&[u8]; 8] = [b"", b"\0", b"\0\0", b"\0\x01", b"\x01", b"a", b"a\0", b"ab"];
        let mut last = Vec::new();
        for key in keys {
            for chunk in [0, 1, u16::MAX] {
                let stored = row(7, 3, key, chunk);
                assert_eq!(parse_row(7, &stored), Some((3, key.to_vec(), chunk)));
                assert!(stored > last, "{key:?} {chunk}");
                assert!(stored >= row_start(7, 3, key) && stored < row_end(7, 3, key));
                assert!(stored >= generation_start(7, 3) && stored < generation_end(7, 3));
                last = stored;
            }
        }
    }

    #[test]
    fn what_is_not_a_row_is_refused() {
        let stored = row(7, 3, b"key", 0);
        assert_eq!(parse_row(8, &stored), None);
        for cut in 0..stored.len() {
            // A prefix would parse only if the end marker stood earlier, and escaping rules that out.
            assert_eq!(parse_row(7, &stored[..cut]), None);
        }
        assert_eq!(parse_row(7, b"R1234567812345\0\x02ab"), None);
    }

    #[test]
    fn replicas_and_generations_do_not_overlap() {
        assert!(generation_end(1, u32::MAX) <= generation_start(2, 0));
        assert_eq!(replica_end(1), generation_start(2, 0));
        assert!(row(u64::MAX, u32::MAX, b"x", 0) < replica_end(u64::MAX));
        assert!(manifest(u64::MAX) < generation_start(0, 0));
        assert!(destroyed_mark(u64::MAX) < manifest(0));
        assert_eq!([manifest(7), destroyed_mark(8)].map(|key| parse_replica(&key)), [Some(7), Some(8)]);
        assert_eq!(parse_replica(&generation_start(7, 0)), None);
        let all = [destroyed_mark(0), replica_end(u64::MAX)];
        assert!(all.iter().all(|key| ALL_KEYS.0 < &key[..] && &key[..] < ALL_KEYS.1));
    }
}
