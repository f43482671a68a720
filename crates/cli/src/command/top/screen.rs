//! The contents of the screen, and how it is drawn.

use std::cmp::Reverse;

use phalanx_client::QueueStats;
use phalanx_formats::escape::escape_line;
use phalanx_proto::health::HEALTHY;
use ratatui::Frame;
use ratatui::backend::TestBackend;
use ratatui::layout::{Constraint, Layout, Rect};
use ratatui::style::{Modifier, Style};
use ratatui::text::Line;
use ratatui::widgets::{Row, Table};
use serde::Serialize;

use super::sample::Sample;
use crate::args::TopOrder;
use crate::command::cluster::verdict::{CheckLevel, Verdict};
use crate::terminal::output::{duration, millis, thousands};

/// Contents of the screen, and the document of `--once --output json`.
#[derive(Debug, Serialize)]
pub struct Screen {
    cluster_id: Option<String>,
    version: String,
    /// Health of the cluster, as `phalanx check` reports it.
    health: Verdict,
    nodes: Vec<NodeRow>,
    groups: Vec<GroupRow>,
    queues: Vec<QueueRow>,
    queues_total: u64,
    /// Shards whose leader did not respond, so that their queues are missing.
    missing_shards: Vec<u64>,
    /// Messages per second, over all queues.
    sent_per_s: u64,
    acked_per_s: u64,
}

#[derive(Debug, Serialize)]
struct NodeRow {
    node: u64,
    client_address: String,
    zone: String,
    reachable: bool,
    leads: usize,
}

#[derive(Debug, Serialize)]
struct GroupRow {
    group: u64,
    leader_node: Option<u64>,
    term: u64,
    last_index: u64,
    lag: u64,
    state: String,
}

#[derive(Debug, Serialize)]
struct QueueRow {
    name: String,
    shard: u64,
    leader_node: u64,
    ready: u64,
    leased: u64,
    groups: u64,
    oldest_age_ms: Option<u64>,
    sent_per_s: u64,
    delivered_per_s: u64,
    acked_per_s: u64,
    consumers: u32,
}

impl Screen {
    /// Builds the screen from a sample. Rates are computed against the previous sample. A queue that is not
    /// in that sample shows its rates over the last minute.
    pub fn of(before: Option<&Sample>, now: &Sample, order: TopOrder) -> Self {
        let groups: Vec<GroupRow> = now.cluster.groups().into_iter().map(GroupRow::of).collect();
        let lost = now.cluster.lost_nodes();
        let nodes = now.cluster.status.nodes.iter().map(|node| NodeRow {
            node: node.node,
            client_address: node.client_address.clone(),
            zone: node.zone.clone(),
            reachable: !lost.contains(&node.node),
            leads: groups.iter().filter(|group| group.leader_node == Some(node.node)).count(),
        });
        let mut queues: Vec<QueueRow> =
            now.queues.values().map(|queue| QueueRow::of(before, queue, &groups)).collect();
        match order {
            TopOrder::Rate => queues.sort_by_key(|row| Reverse(row.sent_per_s.max(row.acked_per_s))),
            TopOrder::Ready => queues.sort_by_key(|row| Reverse(row.ready)),
            TopOrder::Age => queues.sort_by_key(|row| Reverse(row.oldest_age_ms)),
            TopOrder::Name => queues.sort_by(|one, other| one.name.cmp(&other.name)),
        }
        let total = |of_all: f64, of_minute: fn(&QueueStats) -> f64, of_row: fn(&QueueRow) -> u64| {
            let not_shown = of_all - now.queues.values().map(of_minute).sum::<f64>();
            queues.iter().map(of_row).sum::<u64>() + not_shown.round() as u64
        };
        Self {
            cluster_id: now.cluster.status.cluster_id.map(|id| id.to_string()),
            version: now.cluster.status.version.clone(),
            health: Verdict::of(&now.cluster),
            nodes: nodes.collect(),
            groups,
            sent_per_s: total(
                now.totals.sent_per_second,
                |queue| queue.sent_per_second,
                |row| row.sent_per_s,
            ),
            acked_per_s: total(
                now.totals.acked_per_second,
                |queue| queue.acked_per_second,
                |row| row.acked_per_s,
            ),
            queues,
            queues_total: now.totals.queues,
            missing_shards: now.missing_shards.clone(),
        }
    }

    /// Renders the whole screen as text.
    pub fn text(&self, width: u16) -> String {
        let lines = 7 + self.nodes.len() + self.groups.len() + self.queues.len();
        let height = u16::try_from(lines).unwrap_or(u16::MAX);
        let mut terminal =
            ratatui::Terminal::new(TestBackend::new(width, height)).expect("it writes to memory only");
        terminal.draw(|frame| self.draw(frame, "")).expect("it writes to memory only");
        let buffer = terminal.backend().buffer();
        let row = |y: u16| {
            let cells = (0..width).map(|x| buffer[(x, y)].symbol());
            cells.collect::<String>().trim_end().to_owned()
        };
        (0..height).map(row).collect::<Vec<_>>().join("\n").trim_end().to_owned()
    }

    /// Draws the screen, with a last line for keys or errors.
    pub fn draw(&self, frame: &mut Frame<'_>, footer: &str) {
        let tall = |rows: usize| Constraint::Length(u16::try_from(rows + 2).unwrap_or(u16::MAX));
        let parts = [
            Constraint::Length(1),
            Constraint::Length(1),
            tall(self.nodes.len()),
            tall(self.groups.len()),
            Constraint::Min(2),
            Constraint::Length(u16::from(!footer.is_empty())),
        ];
        let [head, health, nodes, groups, queues, last] = Layout::vertical(parts).areas(frame.area());
        frame.render_widget(line(&self.head()).style(Style::new().add_modifier(Modifier::BOLD)), head);
        frame.render_widget(
            line(&self.health.line()).style(highlight(self.health.status > CheckLevel::Ok)),
            health,
        );
        self.draw_nodes(frame, nodes);
        self.draw_groups(frame, groups);
        self.draw_queues(frame, queues);
        frame.render_widget(line(footer), last);
    }

    fn head(&self) -> String {
        let reached = self.nodes.iter().filter(|node| node.reachable).count();
        let led = self.groups.iter().filter(|group| group.leader_node.is_some()).count();
        let sent = thousands(self.sent_per_s);
        let acked = thousands(self.acked_per_s);
        let missing: Vec<String> = self.missing_shards.iter().map(u64::to_string).collect();
        let missing = if missing.is_empty() {
            String::new()
        } else {
            format!("  WITHOUT SHARD {}", missing.join(", "))
        };
        format!(
            "phalanx {}  {reached} of {} nodes  {led} of {} groups led  {} queues  {sent}/s sent  {acked}/s acked{missing}",
            self.version,
            self.nodes.len(),
            self.groups.len(),
            thousands(self.queues_total),
        )
    }

    fn draw_nodes(&self, frame: &mut Frame<'_>, area: Rect) {
        let row = |node: &NodeRow| {
            vec![
                node.node.to_string(),
                node.client_address.clone(),
                node.zone.clone(),
                if node.reachable { "yes" } else { "NO" }.to_owned(),
                node.leads.to_string(),
            ]
        };
        let head = [("node", 6), ("clients", 30), ("zone", 16), ("reachable", 10), ("leads", 6)];
        table(frame, area, &head, self.nodes.iter().map(|node| (row(node), !node.reachable)));
    }

    fn draw_groups(&self, frame: &mut Frame<'_>, area: Rect) {
        let row = |group: &GroupRow| {
            vec![
                if group.group == 0 { "0 (catalog)".to_owned() } else { group.group.to_string() },
                group.leader_node.map_or("NONE".to_owned(), |node| node.to_string()),
                group.term.to_string(),
                thousands(group.last_index),
                thousands(group.lag),
                group.state.clone(),
            ]
        };
        let head =
            [("group", 12), ("leader", 7), ("term", 6), ("last index", 14), ("lag", 10), ("state", 50)];
        let bad = |group: &GroupRow| group.state != HEALTHY;
        table(frame, area, &head, self.groups.iter().map(|group| (row(group), bad(group))));
    }

    fn draw_queues(&self, frame: &mut Frame<'_>, area: Rect) {
        let row = |queue: &QueueRow| {
            vec![
                queue.name.clone(),
                queue.shard.to_string(),
                queue.leader_node.to_string(),
                thousands(queue.ready),
                thousands(queue.leased),
                thousands(queue.groups),
                queue.oldest_age_ms.map_or(String::new(), duration),
                thousands(queue.sent_per_s),
                thousands(queue.delivered_per_s),
                thousands(queue.acked_per_s),
                queue.consumers.to_string(),
            ]
        };
        let head = [
            ("queue", 24),
            ("shard", 5),
            ("lead", 4),
            ("ready", 11),
            ("leased", 8),
            ("groups", 8),
            ("oldest", 12),
            ("in/s", 8),
            ("out/s", 8),
            ("ack/s", 8),
            ("cons", 4),
        ];
        table(frame, area, &head, self.queues.iter().map(|queue| (row(queue), false)));
    }
}

impl GroupRow {
    fn of(view: phalanx_operator::cluster::GroupView) -> Self {
        let silent = view.silent.iter().map(|node| format!("node {node} is silent"));
        let unhealthy = view.unhealthy.iter().map(|(node, state)| format!("node {node} {state}"));
        let stopped = view.leader_node.is_none().then(|| "not served".to_owned());
        let troubles: Vec<String> = stopped.into_iter().chain(unhealthy).chain(silent).collect();
        let state = if troubles.is_empty() { HEALTHY.to_owned() } else { troubles.join(", ") };
        Self {
            group: view.group,
            leader_node: view.leader_node,
            term: view.term,
            last_index: view.last_index,
            lag: view.lag,
            state,
        }
    }
}

impl QueueRow {
    fn of(before: Option<&Sample>, queue: &QueueStats, groups: &[GroupRow]) -> Self {
        let earlier = before.and_then(|before| before.queues.get(&queue.uid)).and_then(|then| {
            // For a large shard, two samples may come from the same read.
            let passed_ms = millis(queue.read_at?.duration_since(then.read_at?).ok()?);
            (passed_ms > 0).then_some((then, passed_ms))
        });
        let rate = |total: fn(&QueueStats) -> u64, of_minute: f64| match earlier {
            Some((then, passed_ms)) => {
                total(queue).saturating_sub(total(then)).saturating_mul(1_000) / passed_ms
            }
            None => of_minute.round() as u64,
        };
        let shard = groups.iter().find(|group| group.group == queue.shard);
        Self {
            name: queue.name.clone(),
            shard: queue.shard,
            leader_node: shard.and_then(|shard| shard.leader_node).unwrap_or(0),
            ready: queue.waiting + queue.delayed,
            leased: queue.in_flight,
            groups: queue.groups,
            oldest_age_ms: queue.oldest_age.map(millis),
            sent_per_s: rate(|queue| queue.sent_total, queue.sent_per_second),
            delivered_per_s: rate(|queue| queue.delivered_total, queue.delivered_per_second),
            acked_per_s: rate(|queue| queue.acked_total, queue.acked_per_second),
            consumers: queue.consumers,
        }
    }
}

/// Escapes a line. All text of the screen must pass through here, because ratatui writes to the terminal
/// directly.
pub fn line(text: &str) -> Line<'static> {
    Line::raw(escape_line(text))
}

fn highlight(is_bad: bool) -> Style {
    if is_bad { Style::new().add_modifier(Modifier::REVERSED) } else { Style::new() }
}

/// Draws a table from column names with widths, and rows. `true` highlights a row.
fn table(
    frame: &mut Frame<'_>,
    area: Rect,
    head: &[(&'static str, u16)],
    rows: impl Iterator<Item = (Vec<String>, bool)>,
) {
    let bold = Style::new().add_modifier(Modifier::BOLD | Modifier::UNDERLINED);
    let names = Row::new(head.iter().map(|(name, _)| *name)).style(bold);
    let rows = rows.map(|(cells, bad)| Row::new(cells.iter().map(|cell| line(cell))).style(highlight(bad)));
    let widths = head.iter().map(|(_, width)| Constraint::Length(*width));
    frame.render_widget(Table::new(rows, widths).header(names), area);
}

#[cfg(test)]
mod tests {
    use std::time::{Duration, SystemTime};

    use phalanx_client::QueueTotals;

    use super::*;
    use phalanx_operator::cluster::samples::{cluster_view, group, view};

    /// A queue that had 7 messages a second in the last minute.
    fn info(name: &str, uid: u64, waiting: u64, sent_total: u64) -> QueueStats {
        let mut queue = QueueStats::default();
        queue.name = name.into();
        queue.uid = uid;
        queue.shard = 1;
        queue.waiting = waiting;
        queue.in_flight = 2;
        queue.groups = 1;
        queue.sent_total = sent_total;
        queue.delivered_total = sent_total / 2;
        queue.acked_total = sent_total / 2;
        queue.oldest_age = Some(Duration::from_secs(90));
        queue.sent_per_second = 7.0;
        queue
    }

    fn sample(second: u64, mut queues: Vec<QueueStats>) -> Sample {
        let reach = [true, true, false];
        let groups = || vec![group(0, Some(1), 3, 10), group(1, Some(2), 2, 50)];
        let views = vec![view(1, reach, groups()), view(2, reach, groups())];
        let mut totals = QueueTotals::default();
        totals.queues = queues.len() as u64;
        totals.sent_per_second = 7.0 * queues.len() as f64;
        let read_at = Some(SystemTime::UNIX_EPOCH + Duration::from_secs(second));
        queues.iter_mut().for_each(|queue| queue.read_at = read_at);
        let queues = queues.into_iter().map(|queue| (queue.uid, queue)).collect();
        Sample { cluster: cluster_view(views), queues, totals, missing_shards: Vec::new() }
    }

    #[test]
    fn the_head_counts_queues_that_are_not_shown_and_names_shards_that_are_missing() {
        let before = sample(0, vec![info("shown", 1, 0, 0)]);
        let mut now = sample(2, vec![info("shown", 1, 0, 200)]);
        now.totals.queues = 5_000;
        now.totals.sent_per_second = 57.0;
        now.missing_shards = vec![4];
        let head = Screen::of(Some(&before), &now, TopOrder::Rate).head();
        assert!(head.ends_with("5,000 queues  150/s sent  50/s acked  WITHOUT SHARD 4"), "{head}");
    }

    #[test]
    fn a_screen_shows_rates_leaders_depth_and_trouble() {
        let before = sample(0, vec![info("slow", 1, 9, 100), info("busy", 2, 5, 1_000)]);
        let now = sample(2, vec![info("slow", 1, 9, 120), info("busy", 2, 5, 25_000), info("new", 3, 0, 7)]);
        let screen = Screen::of(Some(&before), &now, TopOrder::Rate);
        let text = screen.text(110);
        let lines: Vec<&str> = text.lines().collect();
        assert!(lines[0].starts_with("phalanx 0.1.0  2 of 3 nodes  2 of 2 groups led  3 queues"), "{text}");
        assert!(text.contains("127.0.0.1:7422                 zone-a           NO"), "{text}");
        assert_eq!(lines[1], "health: WARNING: node 3 does not answer");
        assert!(text.contains("node 3 is silent"), "{text}");
        let queues: Vec<Vec<&str>> =
            lines[lines.len() - 3..].iter().map(|line| line.split_whitespace().collect()).collect();
        assert_eq!(
            queues[0],
            ["busy", "1", "2", "5", "2", "1", "1", "min", "30", "s", "12,000", "6,000", "6,000", "0"]
        );
        assert_eq!(queues[1][0], "slow");
        assert_eq!(
            queues[2][10..],
            ["7", "0", "0", "0"],
            "the last minute, for lack of an earlier sample: {text}"
        );
    }

    #[test]
    fn queues_are_ordered_as_asked() {
        let now = sample(0, vec![info("b", 1, 1, 0), info("a", 2, 7, 0), info("c", 3, 3, 0)]);
        let names = |order| {
            let screen = Screen::of(None, &now, order);
            screen.queues.into_iter().map(|row| row.name).collect::<Vec<_>>().concat()
        };
        assert_eq!(names(TopOrder::Ready), "acb");
        assert_eq!(names(TopOrder::Name), "abc");
    }
}
