//! The encoding of a single record. Its integers are zigzag varints, and a length of -1 means null.

use bytes::Bytes;

/// A Kafka record.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Record {
    /// The producer's timestamp, in milliseconds since the Unix epoch. It can be any number.
    pub time_ms: i64,
    /// The key. A null key (`None`) differs from an empty one.
    pub key: Option<Bytes>,
    /// The value. In a compacted topic, a null value (`None`) is a tombstone that deletes the key.
    pub value: Option<Bytes>,
    /// The headers, in order. Names may repeat, and values may be null.
    pub headers: Vec<(Bytes, Option<Bytes>)>,
}

/// A zero-copy view of a record in its batch. It allocates nothing, because every produced record is read
/// once.
pub(crate) struct RecordView<'a> {
    pub(crate) time_delta_ms: i64,
    pub(crate) offset_delta: i64,
    pub(crate) key: Option<&'a [u8]>,
    pub(crate) value: Option<&'a [u8]>,
    pub(crate) header_count: usize,
    /// The encoded headers, including their count.
    pub(crate) headers: &'a [u8],
}

impl<'a> RecordView<'a> {
    /// Reads the next record. Returns `None` if it is malformed.
    pub(crate) fn read(input: &mut &'a [u8]) -> Option<Self> {
        let mut rest = read_bytes(input)??.get(1..)?;
        let time_delta_ms = read_varint(&mut rest)?;
        let offset_delta = read_varint(&mut rest)?;
        let key = read_bytes(&mut rest)?;
        let value = read_bytes(&mut rest)?;
        let headers = rest;
        let mut header_count = 0;
        read_headers(&mut rest, |_, _| header_count += 1)?;
        rest.is_empty().then_some(Self { time_delta_ms, offset_delta, key, value, header_count, headers })
    }

    /// Converts the view to a record that shares the bytes of `source`, which must contain the view.
    pub(crate) fn to_record(&self, source: &Bytes, time_ms: i64) -> Record {
        let share = |bytes| source.slice_ref(bytes);
        let mut headers = Vec::new();
        read_headers(&mut { self.headers }, |name, value| headers.push((share(name), value.map(share))));
        Record { time_ms, key: self.key.map(share), value: self.value.map(share), headers }
    }
}

impl Record {
    /// Encodes the record without its length prefix.
    pub(crate) fn write(&self, time_delta_ms: i64, offset_delta: i64, output: &mut Vec<u8>) {
        output.push(0);
        write_varint(time_delta_ms, output);
        write_varint(offset_delta, output);
        write_bytes(self.key.as_deref(), output);
        write_bytes(self.value.as_deref(), output);
        self.write_headers(output);
    }

    pub(crate) fn write_headers(&self, output: &mut Vec<u8>) {
        write_varint(self.headers.len() as i64, output);
        for (name, value) in &self.headers {
            write_bytes(Some(name), output);
            write_bytes(value.as_deref(), output);
        }
    }
}

pub(crate) fn read_headers<'a>(
    input: &mut &'a [u8],
    mut each: impl FnMut(&'a [u8], Option<&'a [u8]>),
) -> Option<()> {
    for _ in 0..u64::try_from(read_varint(input)?).ok()? {
        each(read_bytes(input)??, read_bytes(input)?);
    }
    Some(())
}

pub(crate) fn read_varint(input: &mut &[u8]) -> Option<i64> {
    let mut zigzag = 0_u64;
    for shift in (0..64).step_by(7) {
        let byte = *input.split_off_first()?;
        zigzag |= u64::from(byte & 0x7f) << shift;
        if byte < 0x80 {
            return Some((zigzag >> 1) as i64 ^ -((zigzag & 1) as i64));
        }
    }
    None
}

/// Reads length-prefixed bytes. `Some(None)` is null, and `None` means that the input is malformed.
pub(crate) fn read_bytes<'a>(input: &mut &'a [u8]) -> Option<Option<&'a [u8]>> {
    match read_varint(input)? {
        -1 => Some(None),
        length => input.split_off(..usize::try_from(length).ok()?).map(Some),
    }
}

pub(crate) fn write_varint(value: i64, output: &mut Vec<u8>) {
    let mut zigzag = ((value << 1) ^ (value >> 63)) as u64;
    while zigzag >= 0x80 {
        output.push(zigzag as u8 | 0x80);
        zigzag >>= 7;
    }
    output.push(zigzag as u8);
}

pub(crate) fn write_bytes(bytes: Option<&[u8]>, output: &mut Vec<u8>) {
    write_varint(bytes.map_or(-1, |bytes| bytes.len() as i64), output);
    output.extend_from_slice(bytes.unwrap_or_default());
}
