//! Columnar compression for rows of numbers (frame-of-reference encoding). Each value is stored as its
//! distance from the lowest value of its column, in as few bits as the highest needs. A column of zeros takes
//! no space.
//!
//! One row can be read without decoding the others. Page indexes store this layout.

use super::seq_map::CHUNK;

/// Numbers in a row. The header has a byte for each.
pub(crate) const COLUMNS: usize = 8;

/// In a byte of the header: the column begins with its lowest value. The other bits are its width.
const HAS_BASE: u8 = 1 << 7;
/// Columns that need more bits are stored as they are.
const NARROW_BITS_MAX: u32 = 56;

/// One row of numbers. Reading is fastest if the columns that are mostly 0 come last.
pub(crate) type Row = [u64; COLUMNS];

/// At most [`CHUNK`] rows. The owner knows how many. By default, all are zeros.
#[derive(Debug, Default)]
pub(crate) struct Columns {
    /// The header, then the base and the distances of each narrow column. Empty if all values are 0.
    narrow: Box<[u64]>,
    /// Columns of whole words, such as hashes. Apart from the others, since 64 words fill a size class of the
    /// allocator exactly, and one more would waste a fifth of the next class.
    wide: Box<[u64]>,
}

/// Words for the distances of a narrow column.
fn words_for(count: usize, width: u32) -> usize {
    (count * width as usize).div_ceil(u64::BITS as usize)
}

/// The word and the bit at which a distance begins.
fn locate(index: usize, width: u32) -> (usize, u32) {
    let bit = index * width as usize;
    (bit / u64::BITS as usize, bit as u32 % u64::BITS)
}

impl Columns {
    pub(crate) fn new(rows: &[Row]) -> Self {
        debug_assert!(rows.len() <= CHUNK as usize);
        let mut header = [0_u8; COLUMNS];
        let mut bases = [0; COLUMNS];
        let mut narrow_words = 0;
        let mut wide_words = 0;
        for column in 0..COLUMNS {
            let values = rows.iter().map(|row| row[column]);
            let (low, high) = values.fold((u64::MAX, 0), |(low, high), one| (low.min(one), high.max(one)));
            let width = u64::BITS - high.saturating_sub(low).leading_zeros();
            if width > NARROW_BITS_MAX {
                header[column] = u64::BITS as u8;
                wide_words += rows.len();
            } else if high != 0 {
                header[column] = width as u8 | if low == 0 { 0 } else { HAS_BASE };
                bases[column] = low;
                narrow_words += usize::from(low != 0) + words_for(rows.len(), width);
            }
        }
        if header == [0; COLUMNS] {
            return Self { narrow: Box::default(), wide: Box::default() };
        }
        // Exact sizes: an allocator may keep the whole block when it is asked to shrink one.
        let mut narrow = Vec::with_capacity(1 + narrow_words);
        let mut wide = Vec::with_capacity(wide_words);
        narrow.push(u64::from_le_bytes(header));
        for column in 0..COLUMNS {
            let values = rows.iter().map(|row| row[column] - bases[column]);
            narrow.extend((header[column] & HAS_BASE != 0).then_some(bases[column]));
            match u32::from(header[column] & !HAS_BASE) {
                0 => {}
                u64::BITS => wide.extend(values),
                width => append_distances(&mut narrow, values, width),
            }
        }
        Self { narrow: narrow.into(), wide: wide.into() }
    }

    /// The stored form: the narrow words, then the wide ones, little-endian.
    pub(crate) fn to_bytes(&self) -> Vec<u8> {
        self.narrow.iter().chain(&self.wide).flat_map(|word| word.to_le_bytes()).collect()
    }

    /// Reads the stored form of `count` rows; `None` if its length does not fit its header.
    pub(crate) fn from_bytes(bytes: &[u8], count: usize) -> Option<Self> {
        let (words, []) = bytes.as_chunks::<8>() else { return None };
        let mut narrow_words = words.len().min(1);
        let mut wide_words = 0;
        for byte in words.first().copied().unwrap_or_default() {
            match u32::from(byte & !HAS_BASE) {
                u64::BITS if byte & HAS_BASE == 0 => wide_words += count,
                width @ ..=NARROW_BITS_MAX => {
                    narrow_words += usize::from(byte & HAS_BASE != 0) + words_for(count, width);
                }
                _ => return None,
            }
        }
        let (narrow, wide) = words.split_at_checked(narrow_words)?;
        let read = |words: &[[u8; 8]]| words.iter().map(|word| u64::from_le_bytes(*word)).collect();
        (wide.len() == wide_words).then(|| Self { narrow: read(narrow), wide: read(wide) })
    }

    fn header(&self) -> [u8; COLUMNS] {
        self.narrow.first().copied().unwrap_or(0).to_le_bytes()
    }

    /// Whether a column takes no room, and so has only zeros.
    pub(crate) fn is_zero(&self, column: usize) -> bool {
        self.header()[column] == 0
    }

    /// Reads all the rows that it was made of, several times as fast as one by one.
    pub(crate) fn read_all(&self, rows: &mut [Row]) {
        rows.fill([0; COLUMNS]);
        let mut narrow = self.narrow.get(1..).unwrap_or_default();
        let mut wide = &self.wide[..];
        for (column, byte) in self.header().into_iter().enumerate().filter(|(_, byte)| *byte != 0) {
            let mut base = 0;
            if byte & HAS_BASE != 0 {
                base = narrow[0];
                narrow = &narrow[1..];
            }
            match u32::from(byte & !HAS_BASE) {
                0 => rows.iter_mut().for_each(|row| row[column] = base),
                u64::BITS => {
                    rows.iter_mut().zip(wide).for_each(|(row, value)| row[column] = *value);
                    wide = &wide[rows.len()..];
                }
                width => {
                    for (index, row) in rows.iter_mut().enumerate() {
                        row[column] = base.wrapping_add(read_distance(narrow, index, width));
                    }
                    narrow = &narrow[words_for(rows.len(), width)..];
                }
            }
        }
    }

    /// The row at `index`, of the `count` that it was made of.
    pub(crate) fn row(&self, index: usize, count: usize) -> Row {
        let mut row = [0; COLUMNS];
        let mut header = self.narrow.first().copied().unwrap_or(0);
        let mut narrow_at = 1;
        let mut wide_at = 0;
        for value in &mut row {
            if header == 0 {
                break;
            }
            if header as u8 & HAS_BASE != 0 {
                *value = self.narrow[narrow_at];
                narrow_at += 1;
            }
            match u32::from(header as u8 & !HAS_BASE) {
                0 => {}
                u64::BITS => {
                    *value = self.wide[wide_at + index];
                    wide_at += count;
                }
                width => {
                    *value = value.wrapping_add(read_distance(&self.narrow[narrow_at..], index, width));
                    narrow_at += words_for(count, width);
                }
            }
            header >>= u8::BITS;
        }
        row
    }
}

fn append_distances(words: &mut Vec<u64>, distances: impl ExactSizeIterator<Item = u64>, width: u32) {
    let start = words.len();
    words.resize(start + words_for(distances.len(), width), 0);
    for (index, distance) in distances.enumerate() {
        let (word, shift) = locate(index, width);
        words[start + word] |= distance << shift;
        if shift + width > u64::BITS {
            words[start + word + 1] |= distance >> (u64::BITS - shift);
        }
    }
}

fn read_distance(words: &[u64], index: usize, width: u32) -> u64 {
    let (word, shift) = locate(index, width);
    let rest = if shift + width > u64::BITS { words[word + 1] << (u64::BITS - shift) } else { 0 };
    (words[word] >> shift | rest) & ((1 << width) - 1)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn rows_read_back_whatever_the_base_and_width_of_their_columns() {
        let base = prop_oneof![Just(0), any::<u64>(), Just(u64::MAX)];
        let shapes = prop::array::uniform8((base, prop_oneof![Just(0_u32), 0..=64_u32]));
        proptest!(|(shapes in shapes, noise in prop::collection::vec(any::<Row>(), 1..=CHUNK as usize))| {
            let shaped = |noise: &Row| std::array::from_fn(|column| {
                let (base, width) = shapes[column];
                base.saturating_add(noise[column].checked_shr(64 - width).unwrap_or(0))
            });
            let rows: Vec<Row> = noise.iter().map(shaped).collect();
            let columns = Columns::new(&rows);
            for (index, row) in rows.iter().enumerate() {
                prop_assert_eq!(&columns.row(index, rows.len()), row);
            }
            let mut all = noise;
            Columns::from_bytes(&columns.to_bytes(), rows.len()).unwrap().read_all(&mut all);
            prop_assert_eq!(all, rows);
        });
    }

    #[test]
    fn zeros_take_no_room_and_equal_values_one_word() {
        let words = |row: Row| {
            let columns = Columns::new(&[row; CHUNK as usize]);
            columns.narrow.len() + columns.wide.len()
        };
        assert_eq!(words([0; COLUMNS]), 0);
        assert_eq!(words([0, u64::MAX, 0, 0, 0, 0, 0, 0]), 2, "the header and the value");
    }
}
