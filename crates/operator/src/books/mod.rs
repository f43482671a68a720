//! Message accounting (the books), as the console and the command line show it.

mod discards;
mod words;

use phalanx_client::{Admin, Books, BooksQuery, EndReason, Error, LogBounds};
use phalanx_gateway::PART_MARK;
use phalanx_gateway::publish::UNROUTED_TOPIC;
use phalanx_objects::{Object, Section, Stored};

pub use discards::{DiscardSurvey, discards_and_namespaces, discards_of_last_day, is_alarming, last_discard};
pub use words::{UPPER_BOUND_NOTE, discard_reasons, explanation, label, shown_name};

/// Maximum number of rows in one call.
const ROWS_MAX: u32 = 1_000;
/// Maximum number of names in one call. The remaining rows are reserved for deleted predecessors with the
/// same names.
const NAMES_MAX: usize = 250;
/// The fewest offsets that a restore or a promotion skips.
const SKIPPED_OFFSETS_MIN: u64 = 1 << 30;

/// The number of records in a log that is not compacted, by its offsets. `None` if there are so many that
/// some may have been skipped. Only [`Books::here`] can tell then.
#[must_use]
pub fn records_by_offsets(bounds: LogBounds) -> Option<u64> {
    Some(bounds.end_offset.saturating_sub(bounds.first_offset)).filter(|count| *count < SKIPPED_OFFSETS_MIN)
}

/// The books of something that users know by one name. It may be stored in several parts, and may have been
/// deleted.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct ObjectBooks {
    /// The sum over the parts that exist; `None` if none does.
    pub current: Option<Books>,
    /// The sum over the parts with the same names that were deleted within the last day.
    pub deleted: Option<Books>,
    /// Whether counts may be missing, usually because a shard did not respond.
    pub is_partial: bool,
}

impl ObjectBooks {
    /// Reads the books of a queue, subscription or topic, which may have been deleted.
    ///
    /// # Errors
    /// The errors of [`Admin::books`].
    pub async fn of_name(admin: &Admin, name: &str) -> Result<Self, Error> {
        let mut names = vec![name.to_owned()];
        let missing = match admin.books(name).await {
            Ok(current) => {
                // These counts are complete, even if another shard does not respond.
                let deleted = Self::of_stored(admin, &names).await.ok().and_then(|listed| listed.deleted);
                return Ok(Self { current: Some(current), deleted, is_partial: false });
            }
            Err(error) if error.is_queue_missing() => error,
            Err(error) => return Err(error),
        };
        // The partition count of a deleted topic is not stored, so try the first partition numbers.
        names.extend((0..ROWS_MAX - 1).map(|partition| format!("{name}{PART_MARK}{partition}")));
        match Self::of_stored(admin, &names).await {
            Ok(listed) if listed.deleted.is_some() => {
                Ok(Self { current: listed.current.filter(|current| current.accepted > 0), ..listed })
            }
            _ => Err(missing),
        }
    }

    /// Reads the books of a gateway's object, which are counted under its [`stored_names`].
    ///
    /// # Errors
    /// The errors of [`Admin::list_books`].
    pub async fn of_object(admin: &Admin, section: Section, object: &Object) -> Result<Self, Error> {
        let names = stored_names(section, object);
        let mut all = Self::of_stored(admin, &names).await?;
        // Lists have no examples, so they take a call of their own.
        if let (Some(current), [name]) = (&mut all.current, &names[..])
            && current.count(EndReason::NoRoute) > 0
        {
            match admin.books(name).await {
                Ok(books) => current.unrouted = books.unrouted,
                Err(_) => all.is_partial = true,
            }
            current.unrouted.retain(|source| section != Section::Routing || source.name == object.id.name);
        }
        Ok(all)
    }

    /// Sums the books of the queues, subscriptions or topics with these names.
    ///
    /// # Errors
    /// The errors of [`Admin::list_books`].
    pub async fn of_stored(admin: &Admin, names: &[String]) -> Result<Self, Error> {
        let mut all = Self { current: Some(Books::default()), ..Self::default() };
        for batch in names.chunks(NAMES_MAX) {
            let mut query = BooksQuery::default();
            query.names = batch.to_vec();
            query.limit = ROWS_MAX;
            let page = admin.list_books(&query).await?;
            all.is_partial |= !page.missing_shards.is_empty() || page.matching > page.books.len() as u64;
            for books in &page.books {
                let sum = if books.deleted_at.is_some() { &mut all.deleted } else { &mut all.current };
                add(sum.get_or_insert_default(), books);
            }
        }
        Ok(all)
    }
}

/// The names under which the messages of a gateway's object are counted. Empty: it has no books.
#[must_use]
pub fn stored_names(section: Section, object: &Object) -> Vec<String> {
    let names = object.stored.iter().map(Stored::name).map(str::to_owned);
    match section {
        // Any further names are the targets of a subscription.
        Section::Queues | Section::Subscriptions => names.take(1).collect(),
        Section::Topics | Section::ConsumerGroups => names.collect(),
        Section::Routing if object.id.kind == "exchange" => vec![UNROUTED_TOPIC.to_owned()],
        _ => Vec::new(),
    }
}

/// An explanatory sentence for objects whose [`stored_names`] count more than their own messages.
#[must_use]
pub fn scope(section: Section) -> Option<&'static str> {
    match section {
        Section::ConsumerGroups => {
            Some("These are the partitions that it reads. A record is unread if any group has missed it.")
        }
        Section::Routing => {
            Some("An exchange has no books. The sum is that of all unrouted messages of its namespace.")
        }
        _ => None,
    }
}

fn add(sum: &mut Books, books: &Books) {
    sum.is_topic = books.is_topic;
    sum.accepted += books.accepted;
    sum.settled += books.settled;
    sum.here += books.here;
    sum.unread += books.unread;
    sum.discarded += books.discarded;
    sum.since = sum.since.max(books.since);
    sum.is_upper_bound |= books.is_upper_bound;
    sum.deleted_at = sum.deleted_at.max(books.deleted_at);
    for end in &books.ends {
        match sum.ends.binary_search_by_key(&end.reason, |known| known.reason) {
            Ok(index) => {
                let known = &mut sum.ends[index];
                known.count += end.count;
                known.recent += end.recent;
                known.recent_expected += end.recent_expected;
                known.per_second += end.per_second;
                known.last_at = known.last_at.max(end.last_at);
            }
            Err(index) => sum.ends.insert(index, *end),
        }
    }
}
