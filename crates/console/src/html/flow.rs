//! Renders message routes as a tree of boxes and labelled arrows.
//!
//! Each arrow has its own row, so labels of any length never overlap. A box that several arrows reach is
//! repeated but expanded only once, which also terminates cycles. The markup is nested lists, which screen
//! readers and keyboards can navigate.

use maud::{Html, html};
use phalanx_gateway::objects::{Edge, Stored, Value};

use super::text::{Visible, counted};
use super::value::cell;
use super::widgets::{Tone, state};

/// Arrows of a picture. It also bounds the depth of the recursion.
const EDGES_SHOWN: usize = 100;

pub fn render(namespace: &str, edges: &[Edge]) -> Html {
    let mut left: Vec<&Edge> = edges.iter().collect();
    // The way that a message takes is never what is cut off.
    left.sort_by_key(|edge| edge.is_taken != Some(true));
    left.truncate(EDGES_SHOWN);
    let omitted = (edges.len() - left.len()) as u64;
    html! {
        div.scroll.picture {
            ul.flow {
                @while let Some(source) = next_source(&left) { li { (branch(namespace, source, &mut left)) } }
            }
            @if omitted > 0 { p.quiet { "Not shown: " (counted(omitted, "more arrow")) "." } }
        }
    }
}

/// A box that no arrow reaches, or else any of a cycle.
fn next_source<'a>(edges: &[&'a Edge]) -> Option<&'a Value> {
    let unreached = edges.iter().find(|edge| edges.iter().all(|other| other.to != edge.from));
    unreached.or(edges.first()).map(|edge| &edge.from)
}

fn branch(namespace: &str, node: &Value, left: &mut Vec<&Edge>) -> Html {
    let own: Vec<&Edge> = left.extract_if(.., |edge| edge.from == *node).collect();
    let kind = match node {
        Value::Object(id) => &id.kind,
        Value::Stored(Stored::Queue(_)) => "queue",
        Value::Stored(Stored::Topic(_)) => "topic",
        Value::Stored(Stored::Subscription(_)) => "subscription",
        _ => "",
    };
    html! {
        div.box { (cell(namespace, node)) " " small { (Visible(kind)) } }
        @if !own.is_empty() {
            ul {
                @for edge in own {
                    li.taken[edge.is_taken == Some(true)].missed[edge.is_taken == Some(false)] {
                        div.arrow {
                            span.name { (Visible(&edge.label)) } " "
                            @match edge.is_taken {
                                Some(true) => (state(Tone::Well, "taken")),
                                Some(false) => small { "not taken" },
                                None => {}
                            }
                        }
                        (branch(namespace, &edge.to, left))
                    }
                }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_arrow_of_a_cycle_is_drawn_once() {
        let edges =
            [("a", "b"), ("b", "a"), ("b", "b"), ("c", "b")].map(|(from, to)| Edge::new(from, to, ""));
        assert_eq!(render("", &edges).into_string().matches(r#"class="arrow""#).count(), edges.len());
    }

    #[test]
    fn a_picture_that_is_cut_says_so_and_keeps_the_way_that_is_taken() {
        let edge = |number| Edge::new("x", format!("q{number}"), "").with_taken(number == EDGES_SHOWN);
        let picture = render("", &(0..=EDGES_SHOWN).map(edge).collect::<Vec<_>>()).into_string();
        assert!(picture.contains(&format!("q{EDGES_SHOWN}")) && picture.contains("1 more arrow."));
    }
}
