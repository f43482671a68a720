//! The diagram of where messages went: the accepted messages split into one band for each outcome.

use maud::{Html, html};
use phalanx_client::{Books, EndCount, EndReason, UnroutedSource};
use phalanx_operator::books::{
    ObjectBooks, UPPER_BOUND_NOTE, discard_reasons, explanation, label, last_discard,
};

use super::text::{NO_VALUE, minute, rate, thousands, time};
use super::widgets::{Tone, banner, card, columns, empty, name, state, table};
use crate::web::error::{PageError, PageResult};

const TITLE: &str = "Where the messages went";
/// Height of a row in SVG units. The style sheet stretches the diagram to match the list next to it.
const ROW_HEIGHT: f64 = 52.0;
/// The thickness of all bands together.
const TRUNK_HEIGHT: f64 = 44.0;
/// One message in a million must still be seen.
const BAND_HEIGHT_MIN: f64 = 1.5;

/// One band, and the row at its end.
struct FateRow {
    /// The row's CSS class.
    class: &'static str,
    label: &'static str,
    explanation: &'static str,
    count: u64,
    end: Option<EndCount>,
}

/// `scope` says whose messages these are, if not those of the page's object alone.
pub fn cards(read: &PageResult<ObjectBooks>, scope: Option<&str>) -> Html {
    html! {
        div #books.stack data-live {
            @match read {
                Ok(all) => {
                    @if all.is_partial {
                        (banner(Tone::Warning, html! { "Some counts could not be read." }, html! {}))
                    }
                    @if let Some(books) = &all.current {
                        (picture(TITLE, books, scope))
                        @if !books.unrouted.is_empty() {
                            (card("The last messages without a route", html! {}, examples(&books.unrouted)))
                        }
                    }
                    @if let Some(books) = &all.deleted { (picture("Before it was deleted", books, None)) }
                }
                Err(error) => (card(TITLE, html! {}, failure(error))),
            }
        }
    }
}

/// Renders the unroutable messages for the page of an exchange. A diagram would suggest that the exchange had
/// lost everything it accepted.
pub fn unrouted(read: &PageResult<ObjectBooks>) -> Html {
    let content = match read {
        Ok(all) => html! {
            @if let Some(books) = all.current.as_ref().filter(|books| books.discarded > 0) {
                @if books.unrouted.is_empty() {
                    (empty("No example names this exchange.", None))
                } @else { (examples(&books.unrouted)) }
                footer { p.quiet {
                    "In the whole namespace: " strong { (discard_reasons(books)) }
                    @if let Some(last) = last_discard(books) { ", the last at " (minute(last)) }
                    "."
                } }
            } @else if all.is_partial {
                (empty("The count could not be read.", None))
            } @else {
                (empty("None were counted.", None))
            }
        },
        Err(error) => failure(error),
    };
    html! { div #books data-live { (card("Unrouted messages", html! {}, content)) } }
}

/// A row for each example, with the name and count of its source in the first.
fn examples(sources: &[UnroutedSource]) -> Html {
    let or_no_value = |text: &str| html! { @if text.is_empty() { (NO_VALUE) } @else { (name(text)) } };
    let rows = html! {
        @for source in sources {
            @let head = html! {
                td { @if source.name.is_empty() { "this topic" } @else { (name(&source.name)) } }
                td { (thousands(source.count)) }
            };
            @if source.examples.is_empty() {
                tr { (&head) td.quiet colspan="3" { "Examples need the permission to browse." } }
            }
            @for (index, example) in source.examples.iter().enumerate() {
                tr {
                    @if index == 0 { (&head) } @else { td {} td {} }
                    td { (or_no_value(&example.routing_key)) }
                    td { (or_no_value(&example.sender)) }
                    td { (time(example.sent_at)) }
                }
            }
        }
    };
    let head = columns(&["Sent to", "Messages", "Routing key", "Sender", "Last sent"]);
    table("Messages without a route", "", head, rows)
}

/// Why there are no books.
fn failure(error: &PageError) -> Html {
    match error {
        PageError::Cluster(cause) if cause.needs_feature_level() => {
            empty("This is counted once the cluster is upgraded to feature level 10.", None)
        }
        _ => error.banner(),
    }
}

fn picture(title: &str, books: &Books, scope: Option<&str>) -> Html {
    let rows = fates(books);
    let verdict = html! {
        @if let Some(at) = books.deleted_at { span.quiet { "deleted " (minute(at)) } }
        @if books.discarded > 0 {
            (state(Tone::Warning, &format!("{} discarded", thousands(books.discarded))))
        }
    };
    let content = html! {
        @if books.accepted == 0 { (empty("None were counted.", None)) } @else {
            div.books {
                p { strong { (thousands(books.accepted)) } " accepted" }
                div { (bands(&rows, books.accepted)) }
                ul { @for row in &rows { (list_item(row, books.accepted)) } }
            }
        }
        @if scope.is_some() || books.since.is_some() || books.is_upper_bound {
            footer { p.quiet {
                (scope.unwrap_or_default())
                @if books.is_upper_bound { " " (UPPER_BOUND_NOTE) }
                @if let Some(since) = books.since {
                    " What ended without an acknowledgement before " (minute(since)) " is in no count."
                }
            } }
        }
    };
    card(title, verdict, content)
}

/// The settled ones, those that are here, then the unread ones. Together they are all that were accepted.
fn fates(books: &Books) -> Vec<FateRow> {
    let of_end = |end: &EndCount| FateRow {
        class: match end.reason {
            reason if reason.is_discard() => "warning",
            // A dead letter is not lost, but it has not gone well either.
            reason if reason.is_unread() || reason == EndReason::DeadLettered => "withdrawn",
            _ => "well",
        },
        label: label(end.reason),
        explanation: explanation(end.reason),
        count: end.count,
        end: Some(*end),
    };
    let mut rows: Vec<FateRow> =
        books.ends.iter().filter(|end| !end.reason.is_unread()).map(of_end).collect();
    rows.push(FateRow {
        class: "here",
        label: "still here",
        explanation: if books.is_topic { "in the log" } else { "waiting, in flight or set aside" },
        count: books.here,
        end: None,
    });
    rows.extend(books.ends.iter().filter(|end| end.reason.is_unread()).map(of_end));
    let named: u64 = rows.iter().map(|row| row.count).sum();
    rows.push(FateRow {
        class: "withdrawn",
        label: "other",
        explanation: "for reasons that this console does not know",
        count: books.accepted.saturating_sub(named),
        end: None,
    });
    rows.retain(|row| row.count > 0);
    rows
}

fn bands(rows: &[FateRow], accepted: u64) -> Html {
    let height = ROW_HEIGHT * rows.len() as f64;
    let thickness = |row: &FateRow| (TRUNK_HEIGHT * row.count as f64 / accepted as f64).max(BAND_HEIGHT_MIN);
    let mut left_top = (height - rows.iter().map(thickness).sum::<f64>()) / 2.0;
    let mut paths = Vec::new();
    for (index, row) in rows.iter().enumerate() {
        let right_top = ROW_HEIGHT * (index as f64 + 0.5) - thickness(row) / 2.0;
        let left_bottom = left_top + thickness(row);
        let right_bottom = right_top + thickness(row);
        let outline = format!(
            "M0 {left_top:.1}C55 {left_top:.1} 45 {right_top:.1} 100 {right_top:.1}\
             V{right_bottom:.1}C45 {right_bottom:.1} 55 {left_bottom:.1} 0 {left_bottom:.1}Z"
        );
        paths.push(html! { path class=(row.class) d=(outline) {} });
        left_top = left_bottom;
    }
    html! {
        svg viewBox=(format!("0 0 100 {height}")) preserveAspectRatio="none" aria-hidden="true" {
            @for path in paths { (path) }
        }
    }
}

fn list_item(row: &FateRow, accepted: u64) -> Html {
    html! {
        li class=(row.class) {
            strong { (thousands(row.count)) " " small { (share(row.count, accepted)) } } " "
            span {
                @if row.class == "warning" { (state(Tone::Warning, row.label)) } @else { (row.label) }
                " " small { (row.explanation) }
            }
            @if let Some(end) = &row.end {
                @if let Some(last) = end.last_at {
                    " "
                    span.pace {
                        @if end.recent > 0 { (pace(end.per_second)) " on average " }
                        small { "last " (minute(last)) }
                    }
                }
            }
        }
    }
}

/// A rate in a unit in which it is not zero.
pub fn pace(per_second: f64) -> String {
    if per_second >= 1.0 {
        format!("{}/s", rate(per_second))
    } else {
        format!("{}/min", rate(per_second * 60.0))
    }
}

/// Some are never rounded to none, nor most to all.
fn share(count: u64, all: u64) -> String {
    match (count as f64 * 100.0 / all as f64).round() as u64 {
        0 => "<\u{a0}1\u{a0}%".to_owned(),
        100 if count < all => ">\u{a0}99\u{a0}%".to_owned(),
        percent => format!("{percent}\u{a0}%"),
    }
}
