//! Lists of gateways' objects: those of a section, those of one kind, and the index of kinds.

use maud::{Html, html};
use phalanx_gateway::Protocol;
use phalanx_gateway::objects::{Edge, Kind, ObjectId, PAGE_OBJECTS_MAX, Query, Section, Stored, Value};

use crate::html::flow;
use crate::html::object_table::{self, RowExtras};
use crate::html::text::thousands;
use crate::html::widgets::{card, empty, name, pager, search_form, tabs};
use crate::objects::{self, Listing, objects_of, section_page};
use crate::web::error::PageResult;
use crate::web::reply::Page;
use crate::web::request::PageRequest;

/// Rows of each kind on the page of a section.
pub const SECTION_ROWS: usize = 50;
/// Rows on the page of one kind.
const KIND_ROWS: usize = 100;
/// Objects whose arrows are in the picture of a section. Each costs a question.
const PICTURED_MAX: usize = 24;

pub async fn show_section(request: &PageRequest, section: Section) -> PageResult {
    let query = read_query(request).with_limit(SECTION_ROWS);
    let is_wanted = |_: &Protocol, kind: &Kind| kind.section == section;
    let (mut listings, served) =
        tokio::join!(objects::list(request, &is_wanted, &query), objects::served(request));
    let mut gaps = object_table::gap_texts(&listings);
    if gaps.is_empty() {
        gaps.extend(served.into_iter().flat_map(|served| served.gaps));
    }
    let picture = if section == Section::Routing {
        picture(request, &listings).await
    } else {
        html! {}
    };
    if section == Section::Routing && query.search.is_empty() {
        // What stands under another object, as a binding does, is an arrow of the picture.
        for listing in &mut listings {
            listing.page.objects.retain(|object| object.parent.is_none());
        }
    }
    let (page, title) = section_page(section);
    let content = html! {
        (head(request, title, &query))
        div #list.stack data-live {
            (object_table::gap_banner(&gaps))
            (picture)
            (object_table::cards(request, &listings, RowExtras::default()))
            (nothing(&title.to_lowercase(), &query, &listings))
        }
    };
    Ok(Page::new(page, title, content).live().into())
}

pub async fn show(request: &PageRequest) -> PageResult {
    let params = &request.params;
    if params.typed("kind").is_empty() {
        return Ok(index(request).await.into());
    }
    let (protocol, kind) = objects::requested_kind(request)?;
    let order = params.text("order");
    let mut query = read_query(request);
    kind.name.clone_into(&mut query.kind);
    // Gateways list by name, so another order needs all that one answer can have.
    query.limit = if order.is_empty() { KIND_ROWS } else { PAGE_OBJECTS_MAX };
    query.after = params.get("after").map(str::to_owned);
    let parent = |kind| ObjectId::new(protocol.name, kind, request.namespace(), params.text("parent"));
    query.parent = params.get("parent-kind").map(parent);
    let mut page = request.objects().list(protocol.name, &query).await?;
    let read_count = page.objects.len();
    page.objects.sort_by(|one, other| object_table::largest_first(&one.fields, &other.fields, order));
    page.objects.truncate(KIND_ROWS);
    let next = page.next.as_ref().map(|after| request.here().with("after", after));
    let position = html! {
        @if read_count > KIND_ROWS { "The largest " (KIND_ROWS) " of " }
        (thousands(read_count as u64)) @if next.is_some() { ", and more follow by name" } ". "
        @if query.after.is_some() { a href=(request.here().without(&["after"])) { "To the beginning" } }
    };
    let listings = [Listing { protocol, kind, query, page }];
    let [listing] = &listings;
    let content = html! {
        (head(request, &listing.title(), &listing.query))
        div #list.stack data-live {
            (object_table::gaps(&listings))
            @if read_count > 0 {
                section.card {
                    (object_table::objects(request, listing, RowExtras::default()))
                    (pager(position, None, next))
                }
            }
            (nothing(kind.plural, &listing.query, &listings))
        }
    };
    Ok(Page::new(section_page(kind.section).0, listing.title(), content).live().into())
}

fn read_query(request: &PageRequest) -> Query {
    let params = &request.params;
    let mut query = if params.text("in") == "all" { Query::new("") } else { objects::query(request) };
    let named = |parameter| params.get(parameter).map(str::to_owned);
    query.stored = (named("queue").map(Stored::Queue))
        .or(named("topic").map(Stored::Topic))
        .or(named("subscription").map(Stored::Subscription));
    query.with_search(params.typed("q"))
}

fn head(request: &PageRequest, title: &str, query: &Query) -> Html {
    let first_page = request.here().without(&["after"]);
    let scopes = [("This namespace", ""), ("All namespaces", "all")].map(|(label, scope)| {
        (
            label.to_owned(),
            first_page.clone().with("in", scope),
            scope.is_empty() == query.namespace.is_some(),
        )
    });
    let owner = query.parent.as_ref().map(|parent| &*parent.name).or(query.stored.as_ref().map(Stored::name));
    html! {
        div.head {
            h1 { (title) @if let Some(owner) = owner { " of " (name(owner)) } }
            (search_form(&first_page, &query.search))
        }
        (tabs("Namespaces", scopes))
    }
}

/// Says why a page has no rows, unless a gap does.
fn nothing(plural: &str, query: &Query, listings: &[Listing]) -> Html {
    if listings.iter().any(|listing| !listing.page.objects.is_empty() || !listing.page.gaps.is_empty()) {
        return html! {};
    }
    let text = if listings.is_empty() {
        format!("No gateway that has {plural} answers you. It may be off, or its nodes may be down.")
    } else if !query.search.is_empty() {
        format!("None of the {plural} fits.")
    } else {
        format!("There are no {plural} here that you may see.")
    };
    html! { section.card { (empty(&text, None)) } }
}

/// The arrows of the first objects of the namespace, in one picture.
async fn picture(request: &PageRequest, listings: &[Listing]) -> Html {
    let mut sources: Vec<&ObjectId> = objects_of(listings)
        .filter(|object| object.parent.is_none() && object.id.namespace == request.namespace())
        .map(|object| &object.id)
        .collect();
    let mut is_whole = sources.len() <= PICTURED_MAX;
    sources.truncate(PICTURED_MAX);
    let mut edges: Vec<Edge> = Vec::new();
    for detail in objects::describe_all(request, &sources).await {
        is_whole &= detail.is_ok();
        let Ok(detail) = detail else { continue };
        let source = Value::Object(detail.object.id);
        // An arrow between two of these objects is in the details of both.
        let is_own = |edge: &Edge| match &edge.from {
            Value::Object(from) if sources.contains(&from) => edge.from == source,
            _ => edge.to == source,
        };
        edges.extend(detail.edges.into_iter().filter(is_own));
    }
    let note = html! { @if !is_whole { span.quiet { "Only a part: search for the others" } } };
    html! {
        @if !edges.is_empty() { (card("Where messages go", note, flow::render(request.namespace(), &edges))) }
    }
}

async fn index(request: &PageRequest) -> Page {
    let kinds = objects::served_kinds(request).await;
    let list = html! {
        @if kinds.is_empty() { (empty("No gateway runs on the nodes that answer.", None)) }
        dl.facts.wide {
            @for own in kinds.chunk_by(|one, other| one.0.name == other.0.name) {
                dt { (own[0].0.system) }
                dd.row {
                    @for (protocol, kind) in own {
                        @let full_kind = format!("{}.{}", protocol.name, kind.name);
                        a href=(request.link("objects").with("kind", full_kind)) { (kind.plural) }
                    }
                }
            }
        }
    };
    let content = html! { h1 { "Gateways" } (card("What their clients made", html! {}, list)) };
    Page::new("objects", "Gateways", content)
}
