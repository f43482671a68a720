//! Pages that change something. Each change has two functions with the same URL: `GET` previews the effect
//! and shows the equivalent command, and `POST` applies it.
//!
//! The query string identifies the target of the change. The form holds the operator's input, and the uid or
//! version that the operator saw.

pub mod access;
pub mod cluster;
pub mod messages;
pub mod object;
pub mod policy;
pub mod queue;
pub mod queue_settings;
pub mod queues;
pub mod removal;
pub mod schedule;
pub mod send;
mod settings_form;
pub mod subscription;

use futures::future::BoxFuture;
use http::StatusCode;
use maud::{Html, html};

use crate::html::command::ShellCommand;
use crate::html::text::Visible;
use crate::html::widgets::{Tone, banner, name, refused_button};
use crate::web::error::{PageError, PageResult, sentence};
use crate::web::link::Link;
use crate::web::permissions::MissingRight;
use crate::web::reply::{Page, Reply};
use crate::web::request::{PageRequest, part};

/// A page on which nothing has happened yet.
pub struct Confirmation {
    pub section: &'static str,
    pub title: String,
    /// What will happen, and the fields of the form.
    pub content: Html,
    pub command: ShellCommand,
    pub button: String,
    /// Whether the change cannot be undone.
    pub is_destructive: bool,
    pub missing: MissingRight,
    /// Where one comes from, and where one can see whether it has happened.
    pub back: Link,
}

/// What a change has done, and the page to go on with.
pub struct Done {
    /// `None`: the line of a job says it.
    pub notice: Option<Html>,
    pub next: Link,
}

impl Done {
    pub fn new(notice: Html, next: Link) -> Self {
        Self { notice: Some(notice), next }
    }
}

pub async fn ask(request: &PageRequest, confirmation: BoxFuture<'_, PageResult<Confirmation>>) -> PageResult {
    Ok(render(request, confirmation.await?, None).into())
}

pub async fn run(
    request: &PageRequest,
    confirmation: BoxFuture<'_, PageResult<Confirmation>>,
    change: BoxFuture<'_, PageResult<Done>>,
) -> PageResult {
    // The script of the page asks which command the fields stand for.
    if request.params.get("preview").is_some() {
        return ask(request, confirmation).await;
    }
    let outcome = change.await;
    request.viewer.forget_reads().await;
    let error = match outcome {
        Ok(Done { notice, next }) => {
            let notice =
                notice.map(|text| html! { div role="status" { (banner(Tone::Well, text, html! {})) } });
            let id = notice.map(|notice| request.console.notices.add(notice));
            return Ok(Reply::Redirect(next.with("notice", id.unwrap_or_default())));
        }
        Err(error) => error,
    };
    let confirmation = part(confirmation).await;
    match (error.unknown_outcome(), confirmation) {
        (Some(cause), confirmation) => {
            let back =
                confirmation.map_or_else(|_| request.link("activity"), |confirmation| confirmation.back);
            Ok(unknown_outcome(&cause, &back).into())
        }
        // The form comes back with what was typed.
        (None, Ok(confirmation)) => Ok(render(request, confirmation, Some(&error)).into()),
        (None, Err(_)) => Err(error),
    }
}

/// The page for an unknown outcome: neither an error nor a success, and without a button to retry.
fn unknown_outcome(cause: &str, back: &Link) -> Page {
    let look = html! { a.button.primary href=(back) { "Look" } };
    let content = html! {
        h1 { "It may have happened" }
        (banner(
            Tone::Warning,
            html! { "The answer of the cluster was lost. Look before you repeat it." },
            look,
        ))
        p.quiet { (Visible(&sentence(cause))) }
    };
    Page { status: StatusCode::GATEWAY_TIMEOUT, ..Page::new("", "It may have happened", content) }
}

fn render(request: &PageRequest, confirmation: Confirmation, error: Option<&PageError>) -> Page {
    let Confirmation { section, title, content, command, button, is_destructive, missing, back } =
        confirmation;
    let content = html! {
        h1 { (Visible(&title)) }
        @if let Some(error) = error { div role="alert" { (error.banner()) } }
        form #change.card.form method="post" action=(request.here()) autocomplete="off" {
            (content)
            (command)
            div.row {
                @if error.is_some_and(PageError::is_stale) {
                    a.button.primary href=(request.here()) { "Start again with how it is now" }
                } @else if let Some(right) = missing { (refused_button(&button, right)) } @else {
                    button class=(if is_destructive { "danger" } else { "primary" }) { (button) }
                }
                a.button href=(back) { "Cancel" }
            }
        }
    };
    Page { status: error.map_or(StatusCode::OK, PageError::status), ..Page::new(section, title, content) }
}

/// A field with what was typed into it, or else with `initial`.
fn text_field(request: &PageRequest, field: &str, label: &str, initial: &str, hint: &str) -> Html {
    html! {
        label {
            (label)
            input name=(field) value=(request.params.get(field).unwrap_or(initial)) autocapitalize="none"
                spellcheck="false";
            @if !hint.is_empty() { small { (hint) } }
        }
    }
}

/// A field for several lines. HTML drops the first line break of it.
fn text_area(request: &PageRequest, field: &str, label: &str, initial: &str, rows: usize) -> Html {
    let text = request.params.get(field).unwrap_or(initial);
    html! { label { (label) textarea name=(field) rows=(rows) spellcheck="false" { "\n" (text) } } }
}

/// Carries what the operator saw, such as a uid, through the form and its resubmissions.
fn seen_field(request: &PageRequest, field: &str, current: u64) -> Html {
    html! { input type="hidden" name=(field) value=(request.params.seen(field).unwrap_or(current)); }
}

/// Asks for the name of what will be lost.
fn name_field(expected: &str) -> Html {
    html! {
        label {
            span { "Type " (name(expected)) " to confirm" }
            input name="confirm" required autocapitalize="none" spellcheck="false";
        }
    }
}

/// A name with hidden characters can be typed as the page shows it.
fn check_name_field(request: &PageRequest, expected: &str) -> PageResult<()> {
    let shown = crate::html::text::escape(expected.as_bytes(), false);
    if [expected.trim(), shown.trim()].contains(&request.params.typed("confirm")) {
        return Ok(());
    }
    Err(PageError::Input(format!("Nothing was changed. Type {expected} to confirm.")))
}
