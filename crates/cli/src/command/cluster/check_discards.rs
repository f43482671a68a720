//! What `phalanx check` says about discarded messages.

use phalanx_client::{Books, EndCount, EndReason};
use phalanx_formats::escape::escape_line;
use phalanx_operator::books::{DiscardSurvey, discard_reasons, is_alarming, shown_name};

use super::check::Finding;
use super::verdict::CheckLevel;

/// Maximum number of queues and topics that the output names. Further ones are only counted.
const NAMED_MAX: usize = 5;

/// Adds a warning for alarming discards, unless their reason is `expected`, and a note for the others.
pub(super) fn add_discards(finding: &mut Finding, discards: &DiscardSurvey, expected: &[EndReason]) {
    let warns = |end: &EndCount| is_alarming(end) && !expected.contains(&end.reason);
    let mut rows: Vec<&Books> = discards.rows.iter().map(|(_, books)| books).collect();
    rows.sort_by_key(|books| !books.ends.iter().any(warns));
    for books in rows.iter().take(NAMED_MAX) {
        let text = format!("{} has discarded messages: {}", shown_name(&books.name), discard_reasons(books));
        // In plugin output, `|` would start the performance data.
        let text = escape_line(&text).replace('|', "\\x7c");
        if books.ends.iter().any(warns) {
            finding.add(CheckLevel::Warning, text);
        } else {
            finding.note(text);
        }
    }
    if rows.len() > NAMED_MAX {
        finding.note(format!("{} more have discarded messages", rows.len() - NAMED_MAX));
    }
    if discards.omitted > 0 {
        finding.note(format!("{} more with discards were not checked", discards.omitted));
    }
    if discards.is_uncounted {
        finding.note("discards are not counted below feature level 10".to_owned());
    }
    if discards.is_partial {
        finding.add(CheckLevel::Warning, "not all discards could be checked".to_owned());
    }
}
