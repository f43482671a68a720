//! Selects the queues that a query asks for.

use crate::v1::{ListQueueStatsRequest, QueueCondition, QueueFilter, QueueStats};

/// Longest name or pattern of a query, bytes.
const TEXT_BYTES_MAX: usize = 1_024;

/// The name, pattern and filter of a query, prepared for many queues.
#[derive(Debug)]
pub struct QueueSelector<'a> {
    /// The lower-case glob for the whole name. If empty, all names match.
    glob: Vec<char>,
    /// The dot-separated words of the pattern. If empty, all names match.
    pattern: Vec<&'a str>,
    filter: QueueFilter,
    query: &'a ListQueueStatsRequest,
}

impl<'a> QueueSelector<'a> {
    /// Prepares a query.
    ///
    /// # Errors
    /// The invalid field, and the reason. An unknown filter or order is rejected, not treated as the default.
    pub fn new(query: &'a ListQueueStatsRequest) -> Result<Self, (&'static str, String)> {
        for (field, text) in [
            ("name", &query.name),
            ("pattern", &query.pattern),
            ("hidden_prefix", &query.hidden_prefix),
            ("internal_prefix", &query.internal_prefix),
        ] {
            if text.len() > TEXT_BYTES_MAX {
                return Err((
                    field,
                    format!("has {} bytes: at most {TEXT_BYTES_MAX} are allowed", text.len()),
                ));
            }
        }
        let filter = QueueFilter::try_from(query.filter).map_err(|why| ("filter", why.to_string()))?;
        crate::v1::QueueOrder::try_from(query.order).map_err(|why| ("order", why.to_string()))?;
        let mut glob: Vec<char> = query.name.chars().map(lower_case).collect();
        if !glob.is_empty() && !glob.contains(&'*') {
            glob = [&['*'], glob.as_slice(), &['*']].concat();
        }
        let pattern = if query.pattern.is_empty() { Vec::new() } else { query.pattern.split('.').collect() };
        Ok(Self { glob, pattern, filter, query })
    }

    /// Whether the query asks for this queue.
    #[must_use]
    pub fn selects(&self, queue: &QueueStats) -> bool {
        let passes_filter = match self.filter {
            QueueFilter::All => true,
            QueueFilter::InTrouble => queue.is_in_trouble(),
            QueueFilter::NoConsumer => queue.lacks_consumer,
            QueueFilter::Parked => queue.parked > queue.deferred,
            QueueFilter::NearlyFull => queue.condition() == QueueCondition::NearlyFull,
            QueueFilter::DeadLetters => queue.is_dead_letter_target,
            QueueFilter::Scheduled => queue.schedules > 0,
        };
        passes_filter && !self.query.omits_as_internal(queue) && self.selects_name(&queue.name)
    }

    /// Whether a name fits the name and the pattern of the query.
    #[must_use]
    pub fn selects_name(&self, name: &str) -> bool {
        let is_same_word = |wanted, word| wanted == "*" || wanted == word;
        (self.glob.is_empty()
            || fits(&self.glob, '*', name.chars().map(lower_case), |one, other| one == other))
            && (self.pattern.is_empty() || fits(&self.pattern, "#", name.split('.'), is_same_word))
    }
}

fn lower_case(letter: char) -> char {
    if letter.is_ascii() {
        letter.to_ascii_lowercase()
    } else {
        letter.to_lowercase().next().unwrap_or(letter)
    }
}

/// Whether all of `items` fit `pattern`, in which `any` stands for any number of them. Only the last `any`
/// ever has to take more, so this needs no memory, and at most pattern × items steps.
fn fits<T: Copy + PartialEq>(
    pattern: &[T],
    any: T,
    mut items: impl Iterator<Item = T> + Clone,
    is_same: impl Fn(T, T) -> bool,
) -> bool {
    let mut at = 0;
    let mut behind_any = None;
    loop {
        if pattern.get(at) == Some(&any) {
            at += 1;
            if at == pattern.len() {
                return true;
            }
            behind_any = Some((at, items.clone()));
            continue;
        }
        match (pattern.get(at), items.next(), &mut behind_any) {
            (wanted, None, _) => return wanted.is_none(),
            (Some(wanted), Some(item), _) if is_same(*wanted, item) => at += 1,
            (_, Some(_), Some((again_at, rest))) => {
                rest.next();
                at = *again_at;
                items = rest.clone();
            }
            (_, Some(_), None) => return false,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const NAMES: [&str; 6] =
        ["orders", "orders.eu", "orders.new.eu", "Old-Orders", "events/billing", "Ärger"];

    fn found(name: &str, pattern: &str) -> Vec<&'static str> {
        let query =
            ListQueueStatsRequest { name: name.into(), pattern: pattern.into(), ..Default::default() };
        let selector = QueueSelector::new(&query).unwrap();
        NAMES.into_iter().filter(|name| selector.selects_name(name)).collect()
    }

    #[test]
    fn a_name_is_a_part_in_any_case_unless_it_has_a_star() {
        assert_eq!(found("", ""), NAMES);
        assert_eq!(found("ORDERS", ""), NAMES[..4]);
        assert_eq!(found("är", ""), ["Ärger"]);
        assert_eq!(found("orders*", ""), NAMES[..3]);
        assert_eq!(found("*ers", ""), ["orders", "Old-Orders"]);
        assert_eq!(found("o*e**u", ""), ["orders.eu", "orders.new.eu"]);
        assert_eq!(found("orders*x", ""), [""; 0]);
    }

    #[test]
    fn a_pattern_is_about_words_as_that_of_a_policy() {
        assert_eq!(found("", "orders"), ["orders"]);
        assert_eq!(found("", "orders.*"), ["orders.eu"]);
        assert_eq!(found("", "orders.#"), NAMES[..3]);
        assert_eq!(found("", "#.eu"), ["orders.eu", "orders.new.eu"]);
        assert_eq!(found("", "#.#.*.*.#"), ["orders.eu", "orders.new.eu"]);
        assert_eq!(found("", "ord*"), [""; 0]);
        assert_eq!(found("new", "orders.#"), ["orders.new.eu"]);
    }

    #[test]
    fn what_a_later_version_may_ask_for_is_refused() {
        let refused = |query| QueueSelector::new(&query).unwrap_err().0;
        assert_eq!(refused(ListQueueStatsRequest { filter: 99, ..Default::default() }), "filter");
        assert_eq!(refused(ListQueueStatsRequest { order: 99, ..Default::default() }), "order");
        assert_eq!(refused(ListQueueStatsRequest { name: "n".repeat(1_025), ..Default::default() }), "name");
    }
}
