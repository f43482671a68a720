//! The table of queues, with one row of statistics for each.

use maud::{Html, html};
use phalanx_client::{QueueCondition, QueueOrder, QueueStats, QueueStatsPage};

use super::chart::sparkline;
use super::text::{Visible, listed, percent, rate, span_or_none, thousands};
use super::widgets::{Tone, banner, empty, state, table};
use crate::web::params::Choice;
use crate::web::request::PageRequest;

/// The columns that the rows can be ordered by. The trend stands after the third.
pub const ORDERS: [Choice<QueueOrder>; 10] = [
    ("name", "Name", QueueOrder::Name),
    ("state", "State", QueueOrder::Condition),
    ("waiting", "Waiting", QueueOrder::Waiting),
    ("oldest", "Oldest", QueueOrder::OldestAge),
    ("in-flight", "In flight", QueueOrder::InFlight),
    ("parked", "Parked", QueueOrder::Parked),
    ("sent", "Sent/s", QueueOrder::SentRate),
    ("acked", "Acked/s", QueueOrder::AckedRate),
    ("consumers", "Consumers", QueueOrder::Consumers),
    ("full", "Full", QueueOrder::Fullness),
];

/// `heading` renders the head of a column. With `is_list`, rows can be selected, and a refresh changes the
/// numbers of each where it stands.
pub fn render(
    request: &PageRequest,
    queues: &[QueueStats],
    is_list: bool,
    heading: impl Fn(&Choice<QueueOrder>) -> Html,
) -> Html {
    let head = html! {
        @for (index, column) in ORDERS.iter().enumerate() {
            (heading(column)) @if index == 2 { th { "Last hour" } }
        }
    };
    let rows = html! {
        @for queue in queues {
            tr id=[is_list.then(|| format!("q{}", queue.uid))] data-live[is_list] {
                td {
                    @if is_list {
                        input type="checkbox" name="queue" value=(queue.name)
                            aria-label=(Visible(&queue.name));
                    }
                    @let label = request.console.queue_labels.of(queue);
                    a href=(request.link_to("queue", &queue.name)) { (Visible(&label.name)) }
                    @if !label.owner.is_empty() { br; small { (Visible(&label.owner)) } }
                }
                td { (condition(queue)) }
                td { (thousands(queue.waiting)) }
                td { (sparkline(&queue.trend)) }
                td { (span_or_none(queue.oldest_age)) }
                td { (thousands(queue.in_flight)) }
                td { (thousands(queue.parked)) }
                td { (rate(queue.sent_per_second)) }
                td { (rate(queue.acked_per_second)) }
                td { (queue.consumers) }
                td { (percent(queue.fullness)) }
            }
        }
    };
    table("Queues", "queues n3", head, rows)
}

pub fn condition(queue: &QueueStats) -> Html {
    let word = match queue.condition {
        QueueCondition::Well => "well",
        QueueCondition::DeadLetters => "dead letters",
        QueueCondition::Parked => "parked",
        QueueCondition::FallingBehind => "falling behind",
        QueueCondition::Stalled => "stalled",
        QueueCondition::NoConsumer => "no consumer",
        QueueCondition::NearlyFull if queue.fullness >= 1.0 => "full",
        QueueCondition::NearlyFull => "nearly full",
        _ => "in trouble",
    };
    state(tone(queue.condition), word)
}

pub fn tone(condition: QueueCondition) -> Tone {
    match condition {
        QueueCondition::Well => Tone::Well,
        QueueCondition::Stalled | QueueCondition::FallingBehind | QueueCondition::NearlyFull => Tone::Bad,
        _ => Tone::Warning,
    }
}

/// Says why a page has no rows.
pub fn nothing(request: &PageRequest, page: &QueueStatsPage) -> Html {
    if !page.missing_shards.is_empty() {
        empty("The queues are unknown until their shards answer.", None)
    } else if page.totals.queues == 0 {
        let command = request.command("queue create").argument("orders");
        empty("This namespace has no queues that you may see.", Some(command))
    } else {
        empty(&format!("None of the {} queues fits.", thousands(page.totals.queues)), None)
    }
}

/// Says so if the numbers are not those of all queues.
pub fn gaps(page: &QueueStatsPage) -> Html {
    html! {
        div #gaps data-live {
            @if !page.missing_shards.is_empty() {
                @let shards = if page.missing_shards.len() == 1 { "shard" } else { "shards" };
                @let text = html! {
                    "The queues of " (shards) " " (listed(&page.missing_shards))
                    " are missing here: no leader answered for them."
                };
                (banner(Tone::Warning, text, html! {}))
            }
            @if page.is_estimate {
                p.quiet {
                    "A node runs an older version. Until it is upgraded, only 500 queues have numbers, and "
                    "rates "
                    "begin when a page is opened."
                }
            }
        }
    }
}
