//! Charts, as SVG. Labels are placed in percent and lines are stretched, so a chart fills any width without
//! a script, and its text keeps its size.

use std::fmt::Write as _;
use std::time::{Duration, SystemTime};

use maud::{Html, html};
use phalanx_client::{History, HistorySample};
use phalanx_gateway::objects::TREND_INTERVAL;

use super::text::{NO_VALUE, minute, rate, rfc3339, since, span, thousands};
use super::widgets::{card, columns, table};
use crate::web::error::PageResult;

/// Width and height of the space in which lines are drawn.
const EXTENT: f64 = 1_000.0;
/// A history that is shorter than this says since when it knows.
const WHOLE_HISTORY: Duration = Duration::from_secs(58 * 60);
/// Rows of the table of a chart's numbers.
const TABLE_ROWS_MAX: usize = 12;
/// Least distance between the labels at the ends of two lines, percent of the height.
const LABEL_DISTANCE: f64 = 12.0;

/// A line: its name, and its value in a sample.
type Series = (&'static str, fn(&HistorySample) -> f64);

/// The two charts of the last hour: rates, and the backlog.
pub fn history(history: &PageResult<History>) -> Html {
    let rates: [Series; 2] = [("sent", |s| s.sent_per_second), ("acked", |s| s.acked_per_second)];
    let backlog: [Series; 1] = [("waiting", |s| s.waiting as f64)];
    html! {
        div #charts.pair data-live {
            @match history {
                // A sum that lacks shards would look like a drop to 0.
                Ok(history) if !history.missing_shards.is_empty() => {
                    p.card.empty { "The last hour is unknown until all shards answer." }
                }
                Ok(history) => {
                    (chart("Messages a second", &history.samples, &rates))
                    (chart("Messages that wait", &history.samples, &backlog))
                }
                Err(error) => (error.banner()),
            }
        }
    }
}

fn chart(title: &str, samples: &[HistorySample], lines: &[Series]) -> Html {
    let [first, .., last] = samples else {
        return card(title, html! {}, html! { p.empty { "The first numbers come within a minute." } });
    };
    let length = since(first.at, last.at).max(Duration::from_secs(1));
    let highest = lines.iter().flat_map(|line| samples.iter().map(line.1)).fold(0.0, f64::max);
    let (step, steps) = axis(highest);
    let top = step * f64::from(steps);
    let x = |at: SystemTime| since(first.at, at).as_secs_f64() / length.as_secs_f64() * EXTENT;
    let now = lines.iter().map(|line| format!("{} {}", rate(line.1(last)), line.0)).collect::<Vec<_>>();
    let label = format!("{title}: now {}; at most {} in {}.", now.join(", "), rate(highest), span(length));
    let period = html! {
        span.quiet { @if length >= WHOLE_HISTORY { "last hour" } @else { "since " (minute(first.at)) } }
    };
    let ends = end_labels(lines.iter().map(|line| 100.0 - line.1(last) / top * 100.0).collect());
    let picture = html! {
        div.chart { svg role="img" aria-label=(label) {
            (grid(step, steps))
            @for third in 0..=3 {
                @let at = rfc3339(first.at + length * third / 3);
                @let has_seconds = length < Duration::from_secs(6 * 60);
                text.x.minute[!has_seconds] x={ (third * 100 / 3) "%" } y="100%" dy="20" data-time=(at) {
                    (at[11..if has_seconds { 19 } else { 16 }])
                }
            }
            svg viewBox="0 0 1000 1000" preserveAspectRatio="none" aria-hidden="true" {
                @for (index, line) in lines.iter().enumerate() {
                    @let path = path(samples.iter().map(|s| (x(s.at), EXTENT - line.1(s) / top * EXTENT)));
                    @if lines.len() == 1 { path.area d={ (path) "V1000H0Z" } {} }
                    path.second[index > 0] d=(path) {}
                }
            }
            @for (index, (line, y)) in lines.iter().zip(ends).enumerate() {
                text.end.second[index > 0] x="100%" dx="6" y=(format!("{y:.1}%")) dy="4" {
                    @if lines.len() == 1 { (rate(line.1(last))) } @else { (line.0) }
                }
            }
        } }
        (numbers(title, samples, lines))
    };
    card(title, period, picture)
}

/// A chart of samples at even intervals, the last one now. Nothing until there are two.
pub fn trend(title: &str, samples: &[Option<u64>]) -> Html {
    let known: Vec<u64> = samples.iter().flatten().copied().collect();
    let [first, .., last] = known[..] else { return html! {} };
    let (step, steps) = axis(known.iter().copied().max().unwrap_or(0) as f64);
    let change = if known.iter().all(|sample| *sample == last) {
        format!("steady at {}", thousands(last))
    } else {
        format!("from {} to {}", thousands(first), thousands(last))
    };
    let length = span(TREND_INTERVAL * (samples.len() - 1) as u32);
    let picture = html! {
        div.chart { svg role="img" aria-label={ (title) ": " (change) } {
            (grid(step, steps))
            text.x.minute x="0" y="100%" dy="20" { (length) " ago" }
            text.x.minute x="100%" y="100%" dy="20" { "now" }
            svg viewBox="0 0 1000 1000" preserveAspectRatio="none" aria-hidden="true" {
                path d=(path_with_gaps(samples, step * f64::from(steps))) {}
            }
        } }
    };
    card(title, html! { span.quiet { (change) } }, picture)
}

/// A chart of samples at even intervals that is small enough for a table row.
pub fn sparkline_with_gaps(samples: &[Option<u64>]) -> Html {
    let highest = samples.iter().flatten().copied().max().unwrap_or(0).max(1);
    html! {
        @if samples.iter().flatten().count() < 2 { span.quiet { (NO_VALUE) } } @else {
            svg.spark viewBox="0 0 1000 1000" preserveAspectRatio="none" aria-hidden="true" {
                path d=(path_with_gaps(samples, highest as f64)) {}
            }
        }
    }
}

/// The line is broken where nothing was measured.
fn path_with_gaps(samples: &[Option<u64>], top: f64) -> String {
    let last = samples.len().saturating_sub(1).max(1) as f64;
    let point = |(index, sample): (usize, &Option<u64>)| {
        sample.map(|value| (index as f64 / last * EXTENT, EXTENT - value as f64 / top * EXTENT))
    };
    let points: Vec<_> = samples.iter().enumerate().map(point).collect();
    points.split(Option::is_none).map(|run| path(run.iter().flatten().copied())).collect()
}

fn grid(step: f64, steps: u32) -> Html {
    html! {
        @for index in 0..=steps {
            @let y = format!("{:.1}%", 100.0 - f64::from(index) / f64::from(steps) * 100.0);
            line x2="100%" y1=(y) y2=(y) {}
            text.y x="-8" y=(y) dy="4" { (short_number(step * f64::from(index))) }
        }
    }
}

/// The numbers of a chart, for those who do not see it.
fn numbers(title: &str, samples: &[HistorySample], lines: &[Series]) -> Html {
    let labels: Vec<&str> = ["Time"].into_iter().chain(lines.iter().map(|line| line.0)).collect();
    let rows = html! {
        @for sample in samples.iter().rev().step_by(samples.len().div_ceil(TABLE_ROWS_MAX)) {
            tr { td { (minute(sample.at)) } @for line in lines { td { (rate(line.1(sample))) } } }
        }
    };
    html! { details.numbers { summary { "Numbers" } (table(title, "n2", columns(&labels), rows)) } }
}

/// The backlog of a queue, small enough for a row.
pub fn sparkline(values: &[u64]) -> Html {
    let highest = values.iter().copied().max().unwrap_or(0).max(1) as f64;
    let last = values.len().saturating_sub(1) as f64;
    // One digit for each height keeps a page of 100 queues small.
    let point =
        |(index, value): (usize, &u64)| (index as f64 / last * 23.0, 9.0 - *value as f64 / highest * 9.0);
    let path = match values {
        [] | [_] => String::new(),
        _ => path(values.iter().enumerate().map(point)),
    };
    html! { svg viewBox="0 0 23 9" preserveAspectRatio="none" aria-hidden="true" { path d=(path) {} } }
}

/// A path through the points. Of a level stretch only the ends are written.
fn path(points: impl Iterator<Item = (f64, f64)>) -> String {
    let points: Vec<(i32, i32)> = points.map(|(x, y)| (x.round() as i32, y.round() as i32)).collect();
    let mut path = String::new();
    for (index, (x, y)) in points.iter().enumerate() {
        let is_level = |other: Option<usize>| other.and_then(|at| points.get(at)).is_some_and(|p| p.1 == *y);
        if !(is_level(index.checked_sub(1)) && is_level(Some(index + 1))) {
            let _ = write!(path, "{}{x} {y}", if index == 0 { 'M' } else { ' ' });
        }
    }
    path
}

/// A round step, and how many of them reach `highest`: at most five.
fn axis(highest: f64) -> (f64, u32) {
    let highest = highest.max(1.0);
    let power = 10_f64.powf((highest / 5.0).log10().floor()).max(1.0);
    let steps = [1.0, 2.0, 5.0, 10.0].map(|factor| factor * power);
    let step = steps.into_iter().find(|step| highest / step <= 5.0).unwrap_or(10.0 * power);
    (step, (highest / step).ceil() as u32)
}

/// Moves the labels of two lines apart if they end at nearly the same height.
fn end_labels(mut heights: Vec<f64>) -> Vec<f64> {
    if let [first, second] = &mut heights[..]
        && (*first - *second).abs() < LABEL_DISTANCE
    {
        let middle = f64::midpoint(*first, *second).min(100.0 - LABEL_DISTANCE / 2.0);
        *first = middle - LABEL_DISTANCE / 2.0;
        *second = middle + LABEL_DISTANCE / 2.0;
    }
    heights
}

fn short_number(value: f64) -> String {
    match [(1e9, " G"), (1e6, " M"), (1e3, " k")].into_iter().find(|(unit, _)| value >= *unit) {
        Some((unit, name)) => format!("{}{name}", value / unit),
        None => value.to_string(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_was_not_measured_is_not_drawn_as_zero() {
        let samples = [Some(5), Some(10), None, Some(10), Some(5)];
        assert_eq!(path_with_gaps(&samples, 10.0), "M0 500 250 0M750 0 1000 500");
    }

    #[test]
    fn an_axis_has_round_steps_and_reaches_the_highest_value() {
        assert_eq!(axis(0.0), (1.0, 1));
        assert_eq!(axis(2_080.0), (500.0, 5));
        assert_eq!(axis(758_943.0), (200_000.0, 4));
    }

    #[test]
    fn a_level_line_costs_two_points() {
        assert!(sparkline(&[0; 24]).into_string().contains(r#"d="M0 9 23 9""#));
    }
}
