//! The selection of messages that a page acts on. The list, the confirmation of a job and the job itself
//! parse it from the same parameters, so they cannot disagree.

use std::time::{Duration, SystemTime};

use maud::{Html, html};
use phalanx_client::{MessageState, Peek, Selection};
use phalanx_formats::parse;

use crate::html::command::ShellCommand;
use crate::html::text::{Visible, minute};
use crate::web::error::{PageError, PageResult};
use crate::web::link::Link;
use crate::web::params::{Choice, Params};

/// The first column is also the value of `--state`.
pub const STATES: [Choice<Option<MessageState>>; 5] = [
    ("all", "All", None),
    ("ready", "Waiting", Some(MessageState::Ready)),
    ("delayed", "Delayed", Some(MessageState::Delayed)),
    ("leased", "In flight", Some(MessageState::Leased)),
    ("parked", "Parked", Some(MessageState::Parked)),
];

/// The conditions of a search, as they were typed.
pub struct MessageSearch {
    pub state: &'static Choice<Option<MessageState>>,
    pub filter: String,
    pub body: String,
    pub key: String,
    /// How long ago at most, such as `1h`.
    pub newer: String,
    sent_from: Option<SystemTime>,
}

/// The messages that were ticked.
pub fn sequences(params: &Params) -> PageResult<Vec<u64>> {
    let sequences = params.all("seq").map(parse::count).collect::<Result<_, _>>();
    sequences.map_err(|why| PageError::Input(format!("seq: {why}.")))
}

impl MessageSearch {
    /// `newer` counts back from `now`.
    pub fn of(params: &Params, now: SystemTime) -> PageResult<Self> {
        let age = params.parsed("newer", "Time", parse::duration_ms)?.map(Duration::from_millis);
        Ok(Self {
            state: params.choice("state", &STATES)?,
            filter: params.typed("filter").to_owned(),
            body: params.text("body").to_owned(),
            key: params.text("key").to_owned(),
            newer: params.typed("newer").to_owned(),
            sent_from: age.map(|age| now.checked_sub(age).unwrap_or(SystemTime::UNIX_EPOCH)),
        })
    }

    /// Whether it has conditions for which messages must be read. The number in a state is known without
    /// that.
    pub fn has_conditions(&self) -> bool {
        [&self.filter, &self.body, &self.key, &self.newer].iter().any(|text| !text.is_empty())
    }

    pub fn selection(&self) -> Selection {
        // Every version of the nodes knows `parked`.
        let is_parked = self.state.2 == Some(MessageState::Parked);
        Selection {
            filter: self.filter.clone(),
            body_contains: self.body.clone().into(),
            group: self.key.clone().into(),
            sent_from: self.sent_from,
            parked: is_parked,
            state: self.state.2.filter(|_| !is_parked),
            ..Selection::default()
        }
    }

    pub fn peek(&self) -> Peek {
        let Selection { filter, body_contains, group, sent_from, parked, state, .. } = self.selection();
        Peek { filter, body_contains, group, sent_from, parked, state, ..Peek::default() }
    }

    pub fn add_to_link(&self, link: Link) -> Link {
        let link = link.with("state", self.state_word()).with("filter", &self.filter);
        link.with("body", &self.body).with("key", &self.key).with("newer", &self.newer)
    }

    pub fn add_to_command(&self, command: ShellCommand) -> ShellCommand {
        let command = command.option("state", self.state_word()).option("filter", &self.filter);
        command.option("body-contains", &self.body).option("group", &self.key).option("newer", &self.newer)
    }

    /// The conditions as a list, for somebody who is about to act on them.
    pub fn describe(&self) -> Html {
        html! {
            @if self.state.2.is_some() { li { "State: " (self.state.1.to_lowercase()) } }
            @for (label, text) in
                [("Filter", &self.filter), ("Body contains", &self.body), ("Ordering key", &self.key)] {
                @if !text.is_empty() { li { (label) ": " code { (Visible(text)) } } }
            }
            @if let Some(from) = self.sent_from { li { "Sent since " (minute(from)) } }
        }
    }

    fn state_word(&self) -> &'static str {
        if self.state.2.is_some() { self.state.0 } else { "" }
    }
}
