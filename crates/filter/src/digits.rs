//! Compares numbers exactly when they have more digits than a `Decimal` holds, as very small and very large
//! doubles do.

use std::cmp::Ordering;

/// Compares two numbers of the form `[-]digits[.digits]` or `[-]inf`.
pub(crate) fn compare(left: &str, right: &str) -> Ordering {
    let is_negative = |number: &str| number.starts_with('-') && magnitude(number) != (0, "", "");
    match (is_negative(left), is_negative(right)) {
        (false, false) => magnitude(left).cmp(&magnitude(right)),
        (true, true) => magnitude(right).cmp(&magnitude(left)),
        (true, false) => Ordering::Less,
        (false, true) => Ordering::Greater,
    }
}

/// A key that sorts as the absolute value does.
fn magnitude(number: &str) -> (usize, &str, &str) {
    let unsigned = number.trim_start_matches(['-', '0']);
    let (whole, fraction) = unsigned.split_once('.').unwrap_or((unsigned, ""));
    let length = if whole == "inf" { usize::MAX } else { whole.len() };
    (length, whole, fraction.trim_end_matches('0'))
}
