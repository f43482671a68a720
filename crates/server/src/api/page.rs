//! Pagination of the calls that list objects.

use prost::Message;

/// Default number of rows on a page.
const PAGE_SIZE_DEFAULT: u32 = 100;
/// Most rows on a page.
const PAGE_SIZE_MAX: u32 = 1_000;
/// Maximum size of the rows on a page, unless its first row is larger, bytes. Clients accept responses of 4
/// MiB.
const PAGE_BYTES_MAX: usize = 2 * 1024 * 1024;

/// Number of rows on a page for a request that asks for `size`; 0: the request names no number.
pub(super) fn page_size(size: u32) -> usize {
    let size = if size == 0 { PAGE_SIZE_DEFAULT } else { size.min(PAGE_SIZE_MAX) };
    size as usize
}

/// Truncates `rows` to a page of at most `size` rows and [`PAGE_BYTES_MAX`]. Pass one row more than `size`,
/// if there is one, to show that another page follows. Returns the page and the next page's token, which is
/// the last name, or empty at the end.
pub(super) fn cut_page<R: Message>(
    mut rows: Vec<R>,
    size: usize,
    name_of: fn(&R) -> &String,
) -> (Vec<R>, String) {
    let mut bytes = 0;
    let fits = rows.iter().take(size).take_while(|row| {
        let is_first = bytes == 0;
        bytes += row.encoded_len();
        is_first || bytes <= PAGE_BYTES_MAX
    });
    let count = fits.count();
    let has_more = rows.len() > count;
    rows.truncate(count);
    let next_page_token = rows.last().filter(|_| has_more).map(name_of).cloned().unwrap_or_default();
    (rows, next_page_token)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_page_has_a_token_only_if_another_one_follows() {
        let rows = |count: usize| (0..count).map(|row| row.to_string()).collect::<Vec<_>>();
        let cut = |count| cut_page(rows(count), 2, |row| row);
        assert_eq!(cut(3), (rows(2), "1".to_owned()));
        assert_eq!(cut(2), (rows(2), String::new()));
        assert_eq!(cut(0), (rows(0), String::new()));
    }

    #[test]
    fn large_rows_make_short_pages_that_are_never_empty() {
        let row = |first: char, bytes: usize| format!("{first}{}", "x".repeat(bytes));
        let cut = |rows: &[String]| cut_page(rows.to_vec(), 9, |row| row).0.len();
        let half = PAGE_BYTES_MAX / 2;
        assert_eq!(cut(&[row('a', half - 99), row('b', half - 99), row('c', 999)]), 2);
        assert_eq!(cut(&[row('a', 2 * half), row('b', 1)]), 1);
    }
}
