//! One object of a gateway: its problems, statistics, diagram, tables, child objects and actions.

use maud::{Html, html};
use phalanx_gateway::Protocol;
use phalanx_gateway::objects::{Action, Detail, Field, Kind, Object, Outcome, Query, Section, Stored, Value};
use phalanx_operator::books::{ObjectBooks, scope, stored_names};

use super::diagnosis;
use crate::html::object_table::{self, RowExtras};
use crate::html::value::{amount, cell, heading, object_name, shown_name};
use crate::html::widgets::{banner, button, card, figures, hidden_fields, name};
use crate::html::{chart, object_detail};
use crate::objects::{self, Listing, kind_title, object_link, section_page, stored_link};
use crate::web::error::PageResult;
use crate::web::reply::{Page, Reply};
use crate::web::request::{PageRequest, part};

pub async fn show(request: &PageRequest) -> PageResult {
    let (id, kind) = objects::requested_id(request)?;
    let detail = request.objects().describe(&id).await?;
    let object = &detail.object;
    if let (Section::Queues, Some(queue @ Stored::Queue(_))) = (kind.section, object.stored.first()) {
        let notice = request.params.text("notice");
        return Ok(Reply::Redirect(stored_link(&id.namespace, queue).with("notice", notice)));
    }
    let questions = || detail.actions.iter().filter(|action| !action.is_change);
    let asked = questions().find(|action| action.name == request.params.text("do"));
    let counted = stored_names(kind.section, object);
    let is_routing = kind.section == Section::Routing;
    let books = part(Box::pin(ObjectBooks::of_object(&request.admin, kind.section, object)));
    let (books, mut related, groups, answer) =
        tokio::join!(books, children(request, kind, &detail), groups(request, kind, object), async {
            let inputs = object_detail::typed_inputs(request, asked?);
            Some(part(request.objects().act(&id, &asked?.name, &inputs, true)).await)
        });
    related.extend(groups);
    let answer_has_picture = matches!(&answer, Some(Ok(outcome)) if !outcome.edges.is_empty());
    let is_fact = |field: &&Field| !is_figure(field) && !matches!(field.value, Value::Trend(_));
    let facts: Vec<&Field> = object.fields.iter().filter(is_fact).collect();
    let content = html! {
        (head(request, kind, &detail))
        div #health data-live {
            @if let Some(finding) = diagnosis::of_object(request, object) {
                (banner(finding.tone, finding.details, html! {}))
            }
            @if scope(kind.section).is_none() { (super::books::warning(&books).unwrap_or_default()) }
        }
        (numbers(object))
        @for action in questions() {
            (question(request, object, action, answer.as_ref().filter(|_| asked == Some(action))))
        }
        @if !counted.is_empty() && !is_routing { (crate::html::books::cards(&books, scope(kind.section))) }
        div #detail.stack data-live {
            @for field in &object.fields {
                @if let Value::Trend(samples) = &field.value { (chart::trend(&heading(field), samples)) }
            }
            @if !answer_has_picture { (object_detail::picture(&detail)) }
            (object_table::gaps(&related))
            (object_table::cards(request, &related, RowExtras::default()))
            (object_detail::tables(request, &detail))
            (object_detail::facts("Details", html! {}, &detail, &facts))
        }
        @if !counted.is_empty() && is_routing { (crate::html::books::unrouted(&books)) }
        (request.command("object info").argument(objects::full_kind(&id)).argument(&id.name))
    };
    Ok(Page::new(section_page(kind.section).0, shown_name(&id), content).live().into())
}

/// What stands under the object, unless it has a table of that already.
async fn children(request: &PageRequest, own: &Kind, detail: &Detail) -> Vec<Listing> {
    let id = &detail.object.id;
    let is_wanted = |protocol: &Protocol, kind: &Kind| {
        let may_be_child = matches!(
            (own.section, kind.section),
            (Section::Topics, Section::Subscriptions | Section::Other)
                | (Section::Subscriptions, Section::Sessions)
                | (Section::Routing, Section::Routing)
                | (Section::Connections, Section::Connections)
        );
        let has_table = detail.tables.iter().any(|table| table.title.eq_ignore_ascii_case(kind.plural));
        protocol.name == id.protocol && kind != own && may_be_child && !has_table
    };
    // A subscription may be in another namespace than its topic.
    let query = if own.section == Section::Topics { Query::new("") } else { objects::query(request) };
    objects::list(request, &is_wanted, &query.with_parent(id.clone())).await
}

/// The consumer groups that read a topic.
async fn groups(request: &PageRequest, own: &Kind, topic: &Object) -> Vec<Listing> {
    let (Section::Topics, Some(stored)) = (own.section, topic.stored.first()) else { return Vec::new() };
    let query = objects::query(request).with_stored(stored.clone());
    let is_wanted = |protocol: &Protocol, kind: &Kind| {
        protocol.name == topic.id.protocol && kind.section == Section::ConsumerGroups
    };
    objects::list(request, &is_wanted, &query).await
}

fn head(request: &PageRequest, kind: &Kind, detail: &Detail) -> Html {
    let Object { id, parent, stored, .. } = &detail.object;
    let (list_page, list_label) = section_page(kind.section);
    let messages = match kind.section {
        Section::Topics => Some("Log"),
        Section::Subscriptions | Section::Sessions => Some("Open its queue"),
        _ => None,
    };
    let mut changes: Vec<&Action> = detail.actions.iter().filter(|action| action.is_change).collect();
    // The dangerous button is the last one, as on the page of a queue.
    changes.sort_by_key(|action| action.name == objects::DELETE);
    html! {
        div #head.head data-live {
            div {
                h1 { (name(shown_name(id))) }
                p.quiet {
                    a href=(request.link(list_page)) { (list_label) } " › " (kind_title(request, id))
                    @if let Some(parent) = parent { " of " (object_name(parent)) }
                }
            }
            @if let (Section::Topics, Some(Stored::Topic(_))) = (kind.section, stored.first()) {
                @let records = request.link_to("records", &id.name).with("protocol", &id.protocol);
                (button("Search messages", &records.with("kind", &id.kind), "primary", None))
            }
            @if let Some((label, stored)) = messages.zip(stored.first()) {
                (button(label, &stored_link(&id.namespace, stored), "", None))
            }
            @for action in changes { (object_detail::change_button(id, action)) }
        }
    }
}

fn is_figure(field: &Field) -> bool {
    /// Longest word, such as a state or a type, that fits next to the numbers, bytes.
    const WORD_BYTES_MAX: usize = 12;
    match &field.value {
        Value::Text(text) => text.len() <= WORD_BYTES_MAX,
        other => *other == Value::Unknown || amount(other).is_some(),
    }
}

fn numbers(object: &Object) -> Html {
    let fields = object.fields.iter().filter(|field| is_figure(field));
    let labelled: Vec<_> = fields.map(|field| (heading(field), &field.value)).collect();
    let cells: Vec<_> =
        labelled.iter().map(|(label, value)| (&**label, cell(&object.id.namespace, value), "")).collect();
    figures(&cells)
}

/// The form of an action that changes nothing, with its result once it was submitted.
fn question(
    request: &PageRequest,
    object: &Object,
    action: &Action,
    answer: Option<&PageResult<Outcome>>,
) -> Html {
    let content = html! {
        form.question.search action="object" {
            (hidden_fields(&object_link(&object.id).with("do", &action.name)))
            (object_detail::input_fields(action, &object_detail::typed_inputs(request, action), false))
            button.primary { "Show" }
        }
        @if let Some(answer) = answer {
            div #answer data-live {
                @match answer {
                    Ok(outcome) => (object_detail::outcome(request, outcome)),
                    Err(error) => (error.banner()),
                }
            }
        }
    };
    card(&action.title, html! {}, content)
}
