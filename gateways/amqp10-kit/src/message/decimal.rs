//! Exact decimal strings for numbers that a `double` would round.

/// A tick has 100 ns: the fourth decimal place of a millisecond.
const TICK_PLACES: usize = 4;
/// The layout of decimal128 in the binary encoding of IEEE 754: sign, exponent, coefficient.
const SIGN_BIT: u128 = 1 << 127;
const COEFFICIENT_BITS: u32 = 113;
const EXPONENT_BIAS: usize = 6176;
/// The AMQP library of .NET shifts the exponent wrongly when it writes, and reads the standard form.
const DOTNET_EXPONENT_BIAS: usize = 1568;
/// Most decimal places: as many as a decimal128 has digits.
const PLACES_MAX: usize = 34;

pub(super) fn ticks_as_ms(ticks: i64) -> String {
    let text = with_point(ticks < 0, ticks.unsigned_abs().into(), TICK_PLACES);
    text.trim_end_matches('0').trim_end_matches('.').to_owned()
}

pub(super) fn ms_as_ticks(text: &str) -> Option<i64> {
    let (whole, fraction) = text.split_once('.').unwrap_or((text, ""));
    format!("{whole}{fraction:0<TICK_PLACES$.TICK_PLACES$}").parse().ok()
}

/// `None` for what needs an exponent, and for what is no number.
pub(super) fn decimal128_text(bits: [u8; 16]) -> Option<String> {
    let bits = u128::from_be_bytes(bits);
    let exponent = ((bits & !SIGN_BIT) >> COEFFICIENT_BITS) as usize;
    let bias = if exponent <= DOTNET_EXPONENT_BIAS { DOTNET_EXPONENT_BIAS } else { EXPONENT_BIAS };
    let places = bias.checked_sub(exponent).filter(|places| *places <= PLACES_MAX)?;
    Some(with_point(bits & SIGN_BIT != 0, bits & ((1 << COEFFICIENT_BITS) - 1), places))
}

pub(super) fn parse_decimal128(text: &str) -> Option<[u8; 16]> {
    let (sign, digits) = text.strip_prefix('-').map_or((0, text), |digits| (SIGN_BIT, digits));
    let (whole, fraction) = digits.split_once('.').unwrap_or((digits, ""));
    let coefficient: u128 = format!("{whole}{fraction}").parse().ok()?;
    let exponent = EXPONENT_BIAS.checked_sub(fraction.len())? as u128;
    (coefficient >> COEFFICIENT_BITS == 0)
        .then(|| (sign | exponent << COEFFICIENT_BITS | coefficient).to_be_bytes())
}

fn with_point(is_negative: bool, digits: u128, places: usize) -> String {
    let sign = if is_negative { "-" } else { "" };
    let mut text = format!("{sign}{digits:0width$}", width = places + 1);
    if places > 0 {
        text.insert(text.len() - places, '.');
    }
    text
}
