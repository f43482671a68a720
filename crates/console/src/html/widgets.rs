//! Small components that many pages share.

use maud::{Html, html};

use super::command::ShellCommand;
use super::text::Visible;
use crate::web::link::Link;
use crate::web::params::Choice;
use crate::web::permissions::MissingRight;
use crate::web::request::PageRequest;

/// How urgent something is. Each tone has a shape of its own, so that a colour never stands alone.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Tone {
    Well,
    Warning,
    Bad,
}

impl Tone {
    pub fn class(self) -> &'static str {
        match self {
            Self::Well => "well",
            Self::Warning => "warning",
            Self::Bad => "bad",
        }
    }
}

/// A word with the shape and the colour of its tone.
pub fn state(tone: Tone, word: &str) -> Html {
    html! { b class=(tone.class()) { (word) } }
}

/// A sentence that needs attention, with the button that helps.
pub fn banner(tone: Tone, text: Html, button: Html) -> Html {
    html! { div class={ "banner " (tone.class()) } { p { (text) } (button) } }
}

/// A link that looks like a button. Without the permission it is greyed out, and says which one is missing.
pub fn button(label: &str, link: &Link, style: &str, missing: MissingRight) -> Html {
    html! {
        @if let Some(right) = missing { (refused_button(label, right)) } @else {
            a class={ "button " (style) } href=(link) { (label) }
        }
    }
}

pub fn refused_button(label: &str, right: &str) -> Html {
    html! { button type="button" disabled { (label) " " small { "needs " (right) } } }
}

/// The name of a queue or subscription, which leads to its page.
pub fn queue_link(request: &PageRequest, name: &str) -> Html {
    html! { a.name href=(request.link_to("queue", name)) { (Visible(name)) } }
}

pub fn name(text: &str) -> Html {
    html! { span.name { (Visible(text)) } }
}

/// A box with a heading. `aside` stands at the end of the heading's line.
pub fn card(title: &str, aside: Html, content: Html) -> Html {
    html! { section.card { header { h2 { (Visible(title)) } (aside) } (content) } }
}

/// A table that scrolls sideways where the screen is too narrow. `classes` are those of the style sheet that
/// say how each column is aligned, and which ones a telephone leaves out.
pub fn table(caption: &str, classes: &str, head: Html, rows: Html) -> Html {
    html! {
        div.scroll {
            table class=(classes) { caption { (Visible(caption)) } thead { tr { (head) } } tbody { (rows) } }
        }
    }
}

pub fn columns(labels: &[&str]) -> Html {
    html! { @for label in labels { th { (label) } } }
}

/// Large numbers in a row: label, value and unit.
pub fn figures(figures: &[(&str, Html, &str)]) -> Html {
    html! {
        dl #figures.card.figures data-live {
            @for (label, value, unit) in figures {
                div { dt { (label) } dd { (value) " " small { (unit) } } }
            }
        }
    }
}

/// Says what would be here, and the command that brings it about.
pub fn empty(text: &str, command: Option<ShellCommand>) -> Html {
    html! { div.empty { p { (text) } @if let Some(command) = command { (command) } } }
}

/// Links to the variants of a page: label, address, and whether it is the one that is shown.
pub fn tabs(label: &str, tabs: impl IntoIterator<Item = (String, Link, bool)>) -> Html {
    html! {
        nav.tabs aria-label=(label) {
            @for (label, link, is_current) in tabs {
                a href=(link) aria-current=[is_current.then_some("true")] { (label) }
            }
        }
    }
}

/// The parameters of `link` as fields, for a form with the method `GET`: browsers drop the query of its
/// action.
pub fn hidden_fields(link: &Link) -> Html {
    html! { @for (name, value) in link.query() { input type="hidden" name=(name) value=(value); } }
}

/// A form that narrows the list at `link` to the names that contain a string.
pub fn search_form(link: &Link, text: &str) -> Html {
    html! {
        form.row action=(link.page()) {
            (hidden_fields(&link.clone().without(&["q"])))
            input type="search" name="q" value=(text) aria-label="Name" placeholder="A part of the name"
                autocapitalize="none";
            button { "Find" }
        }
    }
}

/// Leads to the same list with what Phalanx keeps for itself, or without.
pub fn internal_switch(request: &PageRequest) -> Html {
    let (label, value) =
        if request.shows_internal() { ("Hide internal", "") } else { ("Show internal", "1") };
    html! { a href=(request.here().without(&["offset"]).with("internal", value)) { (label) } }
}

pub fn options<T>(choices: &[Choice<T>], chosen: &str) -> Html {
    html! {
        @for (value, label, _) in choices { option value=(value) selected[*value == chosen] { (label) } }
    }
}

/// The foot of a list that has pages.
pub fn pager(text: Html, previous: Option<Link>, next: Option<Link>) -> Html {
    html! {
        footer {
            p.quiet { (text) }
            @if let Some(link) = previous { a.button href=(link) rel="prev" { "Previous" } }
            @if let Some(link) = next { a.button href=(link) rel="next" { "Next" } }
        }
    }
}

/// The links of [`pager`] for a list of `total` rows, of which `per_page` from `offset` on are shown.
/// `parameter` has the offset in the address.
pub fn offset_links(
    here: &Link,
    parameter: &str,
    offset: u64,
    per_page: u64,
    total: u64,
) -> (Option<Link>, Option<Link>) {
    let at = |offset: u64| here.clone().with(parameter, offset);
    let next = offset.saturating_add(per_page);
    ((offset > 0).then(|| at(offset.saturating_sub(per_page))), (next < total).then(|| at(next)))
}
