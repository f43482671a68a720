//! Finds recently discarded messages, and decides when they warrant a warning.

use std::cmp::Reverse;
use std::time::{Duration, SystemTime};

use phalanx_client::{Admin, Books, BooksPage, BooksQuery, EndCount, EndReason, Error};

use super::ROWS_MAX;

/// How far back discards are reported. The books of a deleted queue are kept equally long.
const DAY: Duration = Duration::from_secs(24 * 60 * 60);

/// The queues and topics of any number of namespaces that have discarded a message within the last day.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct DiscardSurvey {
    /// The books, each with its namespace. The alarming ones come first, then those with the most discards.
    pub rows: Vec<(String, Books)>,
    /// Number of further books that were counted but not read.
    pub omitted: u64,
    /// Whether some books could not be read.
    pub is_partial: bool,
    /// Whether the cluster keeps no books yet, because of its feature level.
    pub is_uncounted: bool,
}

impl DiscardSurvey {
    /// Adds a result of [`discards_of_last_day`].
    pub fn add(&mut self, namespace: &str, page: Result<BooksPage, Error>) {
        match page {
            Ok(page) => {
                self.is_partial |= !page.missing_shards.is_empty();
                self.is_partial |= page.other_namespaces.len() >= ROWS_MAX as usize;
                // Busy queues with expected discards can crowd the one that matters out of the page.
                let listed: u64 = page.books.iter().map(alarming_count).sum();
                self.is_partial |=
                    page.matching > page.books.len() as u64 && alarming_count(&page.totals) > listed;
                self.omitted += page.matching.saturating_sub(page.books.len() as u64);
                self.rows.extend(page.books.into_iter().map(|books| (namespace.to_owned(), books)));
                self.rows
                    .sort_by_key(|(_, books)| Reverse((books.ends.iter().any(is_alarming), books.discarded)));
                self.omitted += (self.rows.len() as u64).saturating_sub(ROWS_MAX.into());
                self.rows.truncate(ROWS_MAX as usize);
            }
            Err(error) if error.needs_feature_level() => self.is_uncounted = true,
            Err(Error::Denied { .. }) => {}
            Err(_) => self.is_partial = true,
        }
    }

    /// Whether any of them [is alarming](is_alarming).
    #[must_use]
    pub fn has_alarm(&self) -> bool {
        self.rows.iter().any(|(_, books)| books.ends.iter().any(is_alarming))
    }

    /// A one-sentence summary without numbers. It claims that there were no discards only if all books were
    /// read.
    #[must_use]
    pub fn headline(&self) -> &'static str {
        if self.has_alarm() {
            "Messages were discarded in the last 10 minutes."
        } else if !self.rows.is_empty() {
            "Messages were discarded in the last day."
        } else if self.is_uncounted {
            "Discards are not counted until the cluster is upgraded."
        } else if self.is_partial {
            "Whether messages were discarded is unknown."
        } else {
            "No discards were counted in the last day."
        }
    }
}

/// Lists the books of the namespace that have a discard within the last day.
///
/// # Errors
/// The errors of [`Admin::list_books`].
pub async fn discards_of_last_day(admin: &Admin) -> Result<BooksPage, Error> {
    list_discards(admin, false).await
}

/// Like [`discards_of_last_day`], but also lists the other namespaces that have such a discard.
///
/// # Errors
/// The errors of [`Admin::list_books`].
pub async fn discards_and_namespaces(admin: &Admin) -> Result<BooksPage, Error> {
    list_discards(admin, true).await
}

async fn list_discards(admin: &Admin, with_other_namespaces: bool) -> Result<BooksPage, Error> {
    let mut query = BooksQuery::default();
    query.discarded_within = Some(DAY);
    query.limit = ROWS_MAX;
    query.with_other_namespaces = with_other_namespaces;
    admin.list_books(&query).await
}

/// Whether messages were discarded recently although their queue does not expect that. The alert
/// `PhalanxMessagesDiscarded` uses the same rule. Older nodes report nothing as expected, not even a purge.
#[must_use]
pub fn is_alarming(end: &EndCount) -> bool {
    use EndReason::{Deleted, Purged, QueueDeleted, Skipped};
    end.recent > end.recent_expected
        && end.reason.is_discard()
        && !matches!(end.reason, Purged | Deleted | QueueDeleted | Skipped)
}

fn alarming_count(books: &Books) -> u64 {
    books.ends.iter().filter(|end| is_alarming(end)).map(|end| end.recent - end.recent_expected).sum()
}

/// When a message was last discarded.
#[must_use]
pub fn last_discard(books: &Books) -> Option<SystemTime> {
    books.ends.iter().filter(|end| end.reason.is_discard()).filter_map(|end| end.last_at).max()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn headline(page: Result<BooksPage, Error>) -> &'static str {
        let mut survey = DiscardSurvey::default();
        survey.add("quiet", Ok(BooksPage::default()));
        survey.add("shop", page);
        survey.headline()
    }

    #[test]
    fn an_unexpected_discard_beyond_the_page_makes_the_survey_partial() {
        for recent_expected in [0, 1] {
            let mut end = EndCount::default();
            (end.reason, end.recent, end.recent_expected) = (EndReason::Expired, 1, recent_expected);
            let mut page = BooksPage::default();
            (page.matching, page.totals.ends) = (1, vec![end]);
            assert_eq!(headline(Ok(page)).contains("unknown"), recent_expected == 0);
        }
    }

    #[test]
    fn discards_are_denied_only_if_all_books_were_read() {
        let mut page = BooksPage::default();
        assert!(headline(Ok(page.clone())).starts_with("No discards"));
        page.missing_shards.push(2);
        assert!(headline(Ok(page)).contains("unknown"));
        assert!(headline(Err(Error::Unavailable { message: String::new() })).contains("unknown"));
        let too_old = Error::Invalid { message: "needs feature level 10".into() };
        assert!(headline(Err(too_old)).contains("not counted"));
    }
}
