//! Draws the medians as a chart: a panel for each figure, a bar for each system, and a line from the lowest
//! to the highest run.

use std::fmt::Write as _;

use super::table::format_figure;
use super::{Record, Summary};
use crate::system::SystemName;
use crate::workload::Workload;

const WIDTH: f64 = 760.0;
/// Widths of the names and of the bars.
const NAMES_WIDTH: f64 = 110.0;
const BARS_WIDTH: f64 = 520.0;
const ROW_HEIGHT: f64 = 22.0;
/// Space above and below the bars of a panel.
const PANEL_TOP_HEIGHT: f64 = 30.0;
const PANEL_BOTTOM_HEIGHT: f64 = 12.0;

/// A panel: its title, its workload, and the figure that it shows.
struct Panel(&'static str, Workload, fn(&Record) -> Option<f64>);

const PANELS: &[Panel] = &[
    Panel("W1: send to confirmation, p50, ms", Workload::W1, |run| Some(run.send_ms?.p50)),
    Panel("W1: send to confirmation, p99, ms", Workload::W1, |run| Some(run.send_ms?.p99)),
    Panel("W2: messages/s in and out", Workload::W2, Record::throughput_per_second),
    Panel("W2: CPU seconds of all nodes per million", Workload::W2, |run| run.cpu_seconds_per_million),
    Panel("W2 with 1 KiB: messages/s in and out", Workload::W2Large, Record::throughput_per_second),
    Panel("W3, 16 queues: messages/s in and out", Workload::W3, Record::throughput_per_second),
    Panel("W4: filled, messages/s", Workload::W4, |run| run.sent_per_second),
    Panel("W4: drained, messages/s", Workload::W4, |run| run.consumed_per_second),
    Panel("W4: peak memory of all nodes, MB", Workload::W4, |run| run.peak_mb),
    Panel("W5: longest gap after the kill, s", Workload::W5, |run| run.gap_seconds),
    Panel("W6: accepted messages/s of three times the capacity", Workload::W6, |run| run.sent_per_second),
    Panel("W7: messages/s beside the connections", Workload::W7, Record::throughput_per_second),
    Panel("idle: % of one core", Workload::Idle, |run| run.idle_core_percent),
];

fn color(system: SystemName) -> &'static str {
    match system {
        SystemName::Phalanx => "#2060c0",
        SystemName::PhalanxAmqp => "#60a0e0",
        SystemName::PhalanxPubsub => "#8060c0",
        SystemName::PhalanxServicebus => "#20a0c0",
        SystemName::Rabbitmq => "#e07020",
        SystemName::RabbitmqAmqp10 => "#e0a040",
        SystemName::Nats | SystemName::NatsBatch => "#20a060",
        SystemName::NatsFsync | SystemName::NatsBatchFsync => "#105030",
        SystemName::Redis => "#c03040",
    }
}

/// A bar: system, median, lowest and highest value.
struct Bar(SystemName, f64, f64, f64);

fn bars(summary: &Summary, panel: &Panel) -> Vec<Bar> {
    let mut bars = Vec::new();
    for (system, runs) in summary.of_workload(panel.1) {
        let Some(median) = summary.median(panel.1, system, panel.2) else { continue };
        let values = runs.iter().filter(|run| run.is_kept).filter_map(panel.2);
        let (least, most) = values
            .fold((median, median), |(least, most), value| (f64::min(least, value), f64::max(most, value)));
        bars.push(Bar(system, median, least, most));
    }
    bars
}

/// Draws the runs that count as SVG.
pub fn chart(summary: &Summary) -> String {
    let (mut body, mut top) = (String::new(), 0.0);
    for panel in PANELS {
        let bars = bars(summary, panel);
        if !bars.is_empty() {
            draw(&mut body, top, panel.0, &bars);
            top += PANEL_TOP_HEIGHT + ROW_HEIGHT * bars.len() as f64 + PANEL_BOTTOM_HEIGHT;
        }
    }
    let height = top + PANEL_BOTTOM_HEIGHT;
    format!(
        "<svg xmlns=\"http://www.w3.org/2000/svg\" viewBox=\"0 0 {WIDTH} {height}\" font-family=\"sans-serif\" font-size=\"12\">\n\
         <rect width=\"100%\" height=\"100%\" fill=\"white\"/>\n{body}</svg>\n"
    )
}

fn draw(body: &mut String, top: f64, title: &str, bars: &[Bar]) {
    let most = bars.iter().map(|bar| bar.3).fold(f64::MIN_POSITIVE, f64::max);
    let x = |value: f64| NAMES_WIDTH + BARS_WIDTH * value / most;
    let _ = writeln!(
        body,
        "<text x=\"10\" y=\"{:.1}\" font-weight=\"bold\">{title}</text>",
        top + PANEL_TOP_HEIGHT - 10.0
    );
    for (index, Bar(system, median, low, high)) in bars.iter().enumerate() {
        let y = top + PANEL_TOP_HEIGHT + ROW_HEIGHT * index as f64;
        let (base, middle) = (y + 12.0, y + 7.5);
        let _ = writeln!(
            body,
            "<text x=\"{:.1}\" y=\"{base:.1}\" text-anchor=\"end\">{}</text>\
             <rect x=\"{NAMES_WIDTH}\" y=\"{y:.1}\" width=\"{:.1}\" height=\"15\" fill=\"{}\"/>\
             <line x1=\"{:.1}\" x2=\"{:.1}\" y1=\"{middle:.1}\" y2=\"{middle:.1}\" stroke=\"black\" stroke-width=\"2\"/>\
             <text x=\"{:.1}\" y=\"{base:.1}\">{}</text>",
            NAMES_WIDTH - 6.0,
            system.text(),
            (x(*median) - NAMES_WIDTH).max(1.0),
            color(*system),
            x(*low),
            x(*high),
            x(*high) + 6.0,
            format_figure(Some(*median)),
        );
    }
}

#[cfg(test)]
mod tests {
    use super::super::summary::tests::run;
    use super::*;

    #[test]
    fn a_chart_has_a_panel_for_each_figure_that_was_measured() {
        let runs = [SystemName::Phalanx, SystemName::Redis].map(|name| run(name, Workload::W3, 5_000.0));
        let svg = chart(&Summary::of(runs));
        assert_eq!(svg.matches("font-weight").count(), 1, "{svg}");
        assert_eq!(svg.matches("<line").count(), 2, "{svg}");
        assert!(svg.starts_with("<svg") && svg.ends_with("</svg>\n") && svg.contains("5.0k"), "{svg}");
    }
}
