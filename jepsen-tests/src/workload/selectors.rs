//! Consumers with disjoint selectors on one queue.

use super::consume::{self, ConsumerBehaviour};
use super::produce::{self, MessageKind};
use super::{Actor, Clients};
use crate::history::{Facts, Function, Kind};

const QUEUE: &str = "selectors";
/// Colours and their selectors. Nobody selects the third colour, so its messages stay in the way of the
/// others, and each backup and the standby must have them.
const SELECTORS: [(&str, &str); 2] = [("red", "colour = 'red'"), ("blue", "colour = 'blue'")];

pub(super) fn start(clients: &mut Clients) -> Result<(), String> {
    clients.add(QUEUE, |actor| produce::by_stream(actor, MessageKind::Coloured))?;
    clients.add(QUEUE, |actor| produce::by_calls(actor, MessageKind::Coloured))?;
    for (colour, selector) in SELECTORS {
        let habits = ConsumerBehaviour { nacks: 5, drops: 1, selector, ..ConsumerBehaviour::default() };
        clients.add(QUEUE, move |actor| consume::by_stream(note_selection(actor, colour), habits))?;
        clients.add(QUEUE, move |actor| consume::by_calls(note_selection(actor, colour), habits))?;
    }
    Ok(())
}

fn note_selection(actor: Actor, colour: &str) -> Actor {
    let facts =
        Facts { holder: Some(actor.calls.holder), note: Some(colour.to_owned()), ..actor.calls.facts() };
    actor.shared.recorder.note(Function::Selection, Kind::Info, facts);
    actor
}
