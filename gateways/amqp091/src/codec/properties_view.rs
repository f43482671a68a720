//! A zero-copy view of the properties of a publish.
//!
//! Invariant: if a view can be built, [`Properties`](super::Properties) decodes the same input, and encodes
//! it back to the same bytes.

use std::borrow::Cow;

use bytes::Buf as _;

use super::run::{long_bytes, short_bytes, short_text};
use super::table::NESTING_MAX;

/// The properties that a broker looks at.
#[derive(Default)]
pub(crate) struct PropertiesView<'a> {
    /// How many properties are set, including those that are not listed here.
    pub(crate) count: usize,
    pub(crate) content_type: Option<&'a [u8]>,
    pub(crate) delivery_mode: Option<u8>,
    pub(crate) priority: Option<u8>,
    pub(crate) correlation_id: Option<&'a [u8]>,
    pub(crate) reply_to: Option<&'a [u8]>,
    pub(crate) expiration: Option<&'a [u8]>,
    pub(crate) message_id: Option<&'a [u8]>,
    pub(crate) user_id: Option<&'a [u8]>,
}

/// The value of a header as text; `None` for a table, an array and void.
pub(crate) type HeaderText<'a> = Option<Cow<'a, [u8]>>;

impl<'a> PropertiesView<'a> {
    /// Shows each header to `visit`. `None` if that says so, or the properties are malformed or unusual.
    pub(crate) fn read(
        mut input: &'a [u8],
        mut visit: impl FnMut(&'a str, HeaderText<'a>) -> Option<()>,
    ) -> Option<Self> {
        let input = &mut input;
        let mut flags = input.try_get_u16().ok()?;
        let mut view = Self { count: flags.count_ones() as usize, ..Self::default() };
        while let Some(bit) = flags.checked_ilog2() {
            flags ^= 1 << bit;
            match bit {
                15 => view.content_type = Some(short_bytes(input)?),
                13 => {
                    let mut table = long_bytes(input)?;
                    while !table.is_empty() {
                        visit(short_text(&mut table)?, read_value(&mut table, 0)?)?;
                    }
                }
                12 => view.delivery_mode = Some(input.try_get_u8().ok()?),
                11 => view.priority = Some(input.try_get_u8().ok()?),
                10 => view.correlation_id = Some(short_bytes(input)?),
                9 => view.reply_to = Some(short_bytes(input)?),
                8 => view.expiration = Some(short_bytes(input)?),
                7 => view.message_id = Some(short_bytes(input)?),
                6 => _ = input.try_get_u64().ok()?,
                4 => view.user_id = Some(short_bytes(input)?),
                14 | 5 | 3 | 2 => _ = short_bytes(input)?,
                _ => return None,
            }
        }
        input.is_empty().then_some(view)
    }
}

fn read_value<'a>(input: &mut &'a [u8], depth: usize) -> Option<HeaderText<'a>> {
    let text = match input.try_get_u8().ok()? {
        b'S' | b'x' => return Some(Some(long_bytes(input)?.into())),
        b't' => (input.try_get_u8().ok().filter(|byte| *byte <= 1)? == 1).to_string(),
        b'b' => input.try_get_i8().ok()?.to_string(),
        b'B' => input.try_get_u8().ok()?.to_string(),
        b's' => input.try_get_i16().ok()?.to_string(),
        b'u' => input.try_get_u16().ok()?.to_string(),
        b'I' => input.try_get_i32().ok()?.to_string(),
        b'i' => input.try_get_u32().ok()?.to_string(),
        b'l' | b'L' => input.try_get_i64().ok()?.to_string(),
        b'T' => input.try_get_u64().ok()?.to_string(),
        b'f' => input.try_get_f32().ok()?.to_string(),
        b'd' => input.try_get_f64().ok()?.to_string(),
        b'V' => return Some(None),
        kind @ (b'A' | b'F') if depth < NESTING_MAX => {
            let mut inner = long_bytes(input)?;
            while !inner.is_empty() {
                if kind == b'F' {
                    short_text(&mut inner)?;
                }
                read_value(&mut inner, depth + 1)?;
            }
            return Some(None);
        }
        _ => return None,
    };
    Some(Some(text.into_bytes().into()))
}
