//! The diagram of topics and their targets: sources on the left, and an arrow for each subscription and
//! binding.

use std::collections::BTreeMap;

use maud::{Html, html};

use super::text::{Visible, excerpt, thousands};
use super::widgets::Tone;
use crate::web::request::PageRequest;

/// Sizes in pixels.
const BOX_WIDTH: usize = 200;
const BOX_HEIGHT: usize = 44;
const COLUMN_WIDTH: usize = 330;
const ROW_HEIGHT: usize = 56;
/// Characters of a name that fit into a box.
const NAME_CHARS_MAX: usize = 22;

/// What a box stands for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TargetKind {
    Topic,
    Subscription,
    Queue,
}

impl TargetKind {
    pub fn word(self) -> &'static str {
        match self {
            Self::Topic => "topic",
            Self::Subscription => "subscription",
            Self::Queue => "queue",
        }
    }

    pub fn page(self) -> &'static str {
        if self == Self::Topic { "topic" } else { "queue" }
    }
}

/// The way from a topic to a subscription, or through a binding to a queue or topic.
#[derive(Clone, Debug)]
pub struct TopicEdge {
    pub target: String,
    pub kind: TargetKind,
    /// Messages that wait in the subscription or the binding.
    pub waiting: u64,
    pub tone: Tone,
    /// What is wrong, or `well`.
    pub state: Html,
}

/// Topics by name, each with what it feeds. The catalog refuses cycles.
pub type TopicGraph = BTreeMap<String, Vec<TopicEdge>>;

/// Column and row of each box.
type Layout<'a> = BTreeMap<&'a str, (usize, usize)>;

pub fn render(request: &PageRequest, graph: &TopicGraph) -> Html {
    let places = layout(graph);
    let corner = |name: &str| (places[name].0 * COLUMN_WIDTH + 1, places[name].1 * ROW_HEIGHT + 1);
    let width = places.values().map(|place| place.0).max().unwrap_or(0) * COLUMN_WIDTH + BOX_WIDTH + 2;
    let height = places.values().map(|place| place.1).max().unwrap_or(0) * ROW_HEIGHT + BOX_HEIGHT + 2;
    let edges = || graph.iter().flat_map(|(topic, edges)| edges.iter().map(move |edge| (topic, edge)));
    let mut kinds: BTreeMap<&str, TargetKind> = edges().map(|(_, edge)| (&*edge.target, edge.kind)).collect();
    kinds.extend(graph.keys().map(|topic| (&**topic, TargetKind::Topic)));
    html! {
        // The list below the picture has the same for screen readers and keyboards.
        svg.graph width=(width) height=(height) aria-hidden="true" {
            @for (topic, edge) in edges() {
                @let shares_target = edges().filter(|(_, other)| other.target == edge.target).count() > 1;
                (arrow(corner(topic), corner(&edge.target), edge, shares_target))
            }
            @for (name, kind) in kinds {
                @let (x, y) = corner(name);
                a href=(request.link_to(kind.page(), name)) tabindex="-1" class=(kind.word()) {
                    title { (Visible(name)) }
                    rect x=(x) y=(y) width=(BOX_WIDTH) height=(BOX_HEIGHT) rx="6" {}
                    text.name x=(x + 12) y=(y + 19) { (excerpt(name.as_bytes(), NAME_CHARS_MAX)) }
                    text.kind x=(x + 12) y=(y + 35) { (kind.word()) }
                }
            }
        }
    }
}

fn arrow(from: (usize, usize), to: (usize, usize), edge: &TopicEdge, shares_target: bool) -> Html {
    let x1 = from.0 + BOX_WIDTH;
    let y1 = from.1 + BOX_HEIGHT / 2;
    let x2 = to.0;
    let y2 = to.1 + BOX_HEIGHT / 2;
    // The bend lies in the gap before the target, and leaves room for the label.
    let start = x2.saturating_sub(COLUMN_WIDTH - BOX_WIDTH).max(x1);
    let end = x2.saturating_sub(60);
    let middle = start.midpoint(end);
    let (label_x, label_y) = if shares_target && y1 != y2 {
        (middle + 24, y1.midpoint(y2))
    } else {
        (x2.saturating_sub(12), y2 - 6)
    };
    html! {
        g class=(edge.tone.class()) {
            path d=(format!("M{x1} {y1}H{start}C{middle} {y1} {middle} {y2} {end} {y2}H{x2}m-6 -4l6 4l-6 4"))
                {}
            text x=(label_x) y=(label_y) { (thousands(edge.waiting)) }
        }
    }
}

/// A box's column is the longest way to it from a source. Its row is that of the first box that it feeds.
fn layout(graph: &TopicGraph) -> Layout<'_> {
    let mut columns: BTreeMap<&str, usize> = graph.keys().map(|topic| (&**topic, 0)).collect();
    // Bindings that were read one after the other can still show a cycle, so the rounds are counted.
    for _ in 0..graph.len() {
        for (topic, edges) in graph {
            let next = columns[&**topic] + 1;
            for edge in edges {
                columns.entry(&edge.target).and_modify(|column| *column = next.max(*column)).or_insert(next);
            }
        }
    }
    let mut sources: Vec<&str> = graph.keys().map(|topic| &**topic).collect();
    sources.sort_by_key(|topic| std::cmp::Reverse((columns[topic], *topic)));
    let mut places = Layout::new();
    let mut row = 0;
    let mut stack = sources;
    while let Some(name) = stack.pop() {
        if places.contains_key(name) {
            continue;
        }
        places.insert(name, (columns[name], row));
        let targets = graph.get(name).into_iter().flatten().rev().map(|edge| &*edge.target);
        let before = stack.len();
        stack.extend(targets.filter(|target| !places.contains_key(target)));
        row += usize::from(stack.len() == before);
    }
    places
}

#[cfg(test)]
mod tests {
    use super::*;

    fn graph(topics: &[(&str, &[&str])]) -> TopicGraph {
        let edge = |target: &&str| TopicEdge {
            target: (*target).to_owned(),
            kind: TargetKind::Queue,
            waiting: 0,
            tone: Tone::Well,
            state: html! {},
        };
        topics
            .iter()
            .map(|(topic, targets)| ((*topic).to_owned(), targets.iter().map(edge).collect()))
            .collect()
    }

    #[test]
    fn arrows_point_right_and_no_two_boxes_share_a_place() {
        let graph = graph(&[("eu", &["all"]), ("events", &["all", "eu", "events/audit"]), ("idle", &[])]);
        let expected =
            [("all", (2, 0)), ("eu", (1, 1)), ("events", (0, 0)), ("events/audit", (1, 2)), ("idle", (0, 3))];
        assert_eq!(layout(&graph), Layout::from(expected));
    }

    #[test]
    fn a_cycle_is_still_drawn() {
        assert_eq!(layout(&graph(&[("a", &["b"]), ("b", &["a"])])).len(), 2);
    }
}
