//! Tables of medians, one for each workload.

use comfy_table::presets::ASCII_MARKDOWN;
use comfy_table::{CellAlignment, ContentArrangement, Table};

use super::summary::median;
use super::{Record, Summary};
use crate::workload::Workload;

type Figure = fn(&Record) -> Option<f64>;

/// A column: its title, and its text for the runs of one system.
struct Column(&'static str, fn(&[Record]) -> String);

const RATES: [Column; 2] = [
    Column("in/s", |runs| format_figure(median(runs, |run| run.sent_per_second))),
    Column("out/s", |runs| format_figure(median(runs, |run| run.consumed_per_second))),
];
const LATENCIES: [Column; 2] = [
    Column("send ms p50 / p99 / p99.9", |runs| {
        let figures: [Figure; 3] =
            [|run| Some(run.send_ms?.p50), |run| Some(run.send_ms?.p99), |run| Some(run.send_ms?.p999)];
        figures.map(|figure| format_figure(median(runs, figure))).join(" / ")
    }),
    Column("end to end ms p50 / p99", |runs| {
        let figures: [Figure; 2] = [|run| Some(run.end_to_end_ms?.p50), |run| Some(run.end_to_end_ms?.p99)];
        figures.map(|figure| format_figure(median(runs, figure))).join(" / ")
    }),
];
const COSTS: [Column; 3] = [
    Column("CPU s per million", |runs| format_figure(median(runs, |run| run.cpu_seconds_per_million))),
    Column("peak MB", |runs| format_figure(median(runs, |run| run.peak_mb))),
    Column("disk MB", |runs| format_figure(median(runs, |run| run.disk_mb))),
];
const FAILOVER: [Column; 2] = [
    Column("gap s", |runs| format_figure(median(runs, |run| run.gap_seconds))),
    Column("unknown", |runs| format_figure(median(runs, |run| Some(run.unknown as f64)))),
];
const OVERLOAD: [Column; 4] = [
    Column("capacity/s", |runs| format_figure(median(runs, |run| run.capacity_per_second))),
    Column("offered/s", |runs| format_figure(median(runs, |run| run.offered_per_second))),
    Column("p99 ms at capacity", |runs| format_figure(median(runs, |run| run.capacity_p99_ms))),
    Column("refused (without a delay) / held back", |runs| {
        let figures: [Figure; 3] = [
            |run| Some(run.refused as f64),
            |run| Some(run.refused_without_delay as f64),
            |run| Some(run.held_back as f64),
        ];
        let [refused, bare, held_back] = figures.map(|figure| format_figure(median(runs, figure)));
        format!("{refused} ({bare}) / {held_back}")
    }),
];
const CONNECTIONS: [Column; 2] = [
    Column("connections", |runs| format_figure(median(runs, |run| Some(run.connections? as f64)))),
    Column("KiB per connection", |runs| format_figure(median(runs, |run| run.kib_per_connection))),
];
const IDLE: [Column; 2] = [
    Column("% of one core", |runs| format_figure(median(runs, |run| run.idle_core_percent))),
    Column("peak MB", |runs| format_figure(median(runs, |run| run.peak_mb))),
];
const VERDICT: Column = Column("lost / twice / out of order", |runs| {
    let sum = |figure: fn(&Record) -> u64| runs.iter().map(figure).sum::<u64>();
    let (lost, twice) =
        (sum(|run| run.verdict.lost + run.verdict.foreign), sum(|run| run.verdict.duplicated));
    format!("{lost} / {twice} / {}", sum(|run| run.verdict.out_of_order))
});
const RUNS: [Column; 3] = [
    Column("fdatasync ms", |runs| format_figure(median(runs, |run| Some(run.probe.p50_ms)))),
    Column("other work %", |runs| {
        let others = runs.iter().map(|run| run.other_percent);
        let (least, most) =
            others.fold((f64::INFINITY, 0.0_f64), |(least, most), other| (least.min(other), most.max(other)));
        format!("{least:.0}-{most:.0}")
    }),
    Column("runs kept", |runs| {
        format!("{} of {}", runs.iter().filter(|run| run.is_kept).count(), runs.len())
    }),
];

fn columns(workload: Workload) -> Vec<&'static Column> {
    let special: &[Column] = match workload {
        Workload::W5 => &FAILOVER,
        Workload::W6 => &OVERLOAD,
        Workload::W7 => &CONNECTIONS,
        Workload::Idle => return IDLE.iter().chain(&RUNS).collect(),
        _ => &[],
    };
    let all = special.iter().chain(&RATES).chain(&LATENCIES).chain(&COSTS);
    all.chain([&VERDICT]).chain(&RUNS).collect()
}

/// Formats a table for each workload: medians of the runs that count, and the broken guarantees of all runs.
pub fn tables(summary: &Summary) -> String {
    let mut text = String::new();
    for workload in summary.workloads() {
        let columns = columns(workload);
        let mut table = markdown_table();
        table.set_header(std::iter::once(workload.text()).chain(columns.iter().map(|column| column.0)));
        for (system, runs) in summary.of_workload(workload) {
            let cells = columns.iter().map(|column| (column.1)(runs));
            table.add_row(std::iter::once(system.text().to_owned()).chain(cells));
        }
        align_figures(&mut table);
        text += &format!("{table}\n\n");
    }
    text.truncate(text.trim_end().len());
    text
}

/// Creates an empty Markdown table.
pub(super) fn markdown_table() -> Table {
    let mut table = Table::new();
    table.load_style(ASCII_MARKDOWN).set_content_arrangement(ContentArrangement::Disabled);
    table
}

/// Aligns all columns but the first to the right.
pub(super) fn align_figures(table: &mut Table) {
    for column in table.column_iter_mut().skip(1) {
        column.set_cell_alignment(CellAlignment::Right);
    }
}

/// Formats a figure with three significant digits; `-` if it was not measured.
pub(super) fn format_figure(value: Option<f64>) -> String {
    let Some(value) = value else { return "-".to_owned() };
    match value.abs() {
        0.0 => "0".to_owned(),
        0.0..10.0 => format!("{value:.2}"),
        10.0..100.0 => format!("{value:.1}"),
        100.0..1_000.0 => format!("{value:.0}"),
        1_000.0..100_000.0 => format!("{:.1}k", value / 1e3),
        100_000.0..1_000_000.0 => format!("{:.0}k", value / 1e3),
        _ => format!("{:.2}M", value / 1e6),
    }
}

#[cfg(test)]
mod tests {
    use super::super::summary::tests::run;
    use super::*;
    use crate::system::SystemName;

    #[test]
    fn a_table_has_a_row_a_system_and_shows_what_was_dropped() {
        let mut runs: Vec<Record> =
            [48_000.0, 52_000.0].map(|rate| run(SystemName::Phalanx, Workload::W2, rate)).into();
        runs[1].is_kept = false;
        runs[1].other_percent = 31.0;
        runs.push(run(SystemName::Redis, Workload::W2, 58_000.0));
        let text = tables(&Summary::of(runs));
        let rows: Vec<&str> = text.lines().collect();
        assert_eq!(rows.len(), 4, "{text}");
        assert!(rows[0].contains("w2") && rows[0].contains("CPU s per million"), "{text}");
        assert!(rows[2].contains("phalanx") && rows[2].contains("48.0k"), "{text}");
        assert!(rows[2].contains("0-31") && rows[2].contains("1 of 2"), "{text}");
        assert!(rows[3].contains("redis") && rows[3].contains("58.0k"), "{text}");
    }

    #[test]
    fn numbers_have_three_digits_that_matter() {
        let shown =
            [0.0, 0.514, 23.14, 887.2, 11_834.0, 145_000.0, 2_547_000.0].map(|n| format_figure(Some(n)));
        assert_eq!(shown, ["0", "0.51", "23.1", "887", "11.8k", "145k", "2.55M"]);
        assert_eq!(format_figure(None), "-");
    }
}
